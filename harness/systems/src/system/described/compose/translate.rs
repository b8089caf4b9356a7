//! Translates the services of a Compose project into containers. A setting that a disposable copy
//! cannot honour is refused by name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bollard::models::{HostConfig, ResourcesUlimits};
use serde_json::Value;

use super::config::{Config, MOST_REPLICAS, Mount, Service};
use super::select::Selection;
use super::survey::{self, Settings};
use super::{addresses, dropped};
use crate::host::project::{Container, Project, Role, Source, Volume};

/// The settings that a copy does not need. It publishes no port, and only a fault restarts a
/// server.
const UNUSED: &str = "annotations attach develop expose init labels logging mem_reservation \
    platform ports profiles pull_policy restart stdin_open stop_grace_period tty";

/// The selected part of a project, and what it says about the lock servers.
pub(super) fn project(
    config: &Config,
    selection: &Selection,
) -> Result<(Project, Settings), String> {
    let servers = selection.servers(config)?;
    let settings = survey::check(config, &servers, selection.like, selection.sentinels)?;
    let others = selection.others(config, &servers)?;
    let order: Vec<&String> = servers.iter().chain(&others).collect();

    let (mut containers, mut builds) = (Vec::new(), BTreeMap::new());
    for name in &order {
        let service = &config.services[*name];
        let mut container = config.container(name, &order).map_err(|setting| {
            let advice = if servers.contains(name) {
                "remove it, or attach to the running project"
            } else {
                "leave the service out by listing only the needed ones in `companions`"
            };
            format!("service `{name}` uses {setting}, which a disposable copy cannot honour; {advice} (see `fencepost explain docker`)")
        })?;
        if !servers.contains(name) {
            container.role = if config.is_one_shot(name) {
                Role::OneShot
            } else {
                Role::Companion
            };
        }
        if service.build.is_some() {
            let built = service.replica_of.as_ref().unwrap_or(name);
            builds.insert(container.image.clone(), built.clone());
        }
        containers.push(container);
    }

    let mut remarks = addresses::check(config, &containers)?;
    let left_out = config.services.keys().filter(|name| !order.contains(name));
    let left_out = Vec::from_iter(left_out.map(String::as_str));
    if !left_out.is_empty() {
        remarks.push(format!(
            "these services are left out: {}",
            left_out.join(", ")
        ));
    }
    let project = Project {
        containers,
        builds: builds.into_values().collect(),
        unused: dropped::settings(config, &order),
        remarks,
        files: Vec::new(),
    };
    Ok((project, settings))
}

impl Config {
    /// Translates one service. An error names the setting that cannot be honoured.
    fn container(&self, name: &str, order: &[&String]) -> Result<Container, String> {
        let service = &self.services[name];
        let is_harmless =
            |key: &str| key.starts_with("x-") || UNUSED.split(' ').any(|known| known == key);
        if let Some(key) = service.others.keys().find(|key| !is_harmless(key)) {
            return Err(format!("`{key}`"));
        }
        let replicas = service.deploy["replicas"].as_u64().or(service.scale);
        if replicas.is_some_and(|count| count != 1) {
            return Err(format!("`deploy.replicas` outside 1 to {MOST_REPLICAS}"));
        }
        // A dependency is absent if it is optional, or if `companions` leaves it out.
        let depends_on = service.depends_on.iter().filter_map(|(other, wait)| {
            Some((
                order.iter().position(|name| *name == other)?,
                wait.condition,
            ))
        });
        let variables = service.environment.clone().into_iter();
        let attachments = service.networks.values().flatten();
        let no_check = service.healthcheck.disable.then(Vec::new);
        Ok(Container {
            name: name.into(),
            image: service
                .image
                .clone()
                .unwrap_or(format!("{}-{name}", self.name)),
            role: Role::Server,
            env: variables
                .filter_map(|(name, value)| Some((name, value?)))
                .collect(),
            entrypoint: service.entrypoint.clone(),
            command: service.command.clone(),
            user: service.user.clone(),
            working_dir: service.working_dir.clone(),
            health_check: no_check.or(service.healthcheck.test.clone()),
            stop_signal: service.stop_signal.clone(),
            hostname: service.hostname.clone(),
            aliases: self.aliases(name),
            fixed_addresses: attachments
                .filter_map(|own| own.ipv4_address.clone())
                .collect(),
            volumes: self.volumes(service)?,
            depends_on: depends_on.collect(),
            settings: HostConfig {
                security_opt: self.security_options(service)?,
                ..settings(service)
            },
        })
    }

    /// The engine expects the contents of a seccomp profile, where Compose has its path.
    fn security_options(&self, service: &Service) -> Result<Option<Vec<String>>, String> {
        let mut options = service.security_opt.clone();
        for option in options.iter_mut().flatten() {
            if let Some(("seccomp", file)) = option.split_once(['=', ':'])
                && !["unconfined", "builtin"].contains(&file)
            {
                let profile = std::fs::read_to_string(self.folder.join(file))
                    .map_err(|e| format!("the unreadable seccomp profile {file} ({e})"))?;
                *option = format!("seccomp={profile}");
            }
        }
        Ok(options)
    }

    pub(super) fn aliases(&self, name: &str) -> Vec<String> {
        let service = &self.services[name];
        let mut aliases = BTreeSet::from([name.to_owned()]);
        aliases.extend(
            service
                .hostname
                .iter()
                .chain(&service.container_name)
                .cloned(),
        );
        for attachment in service.networks.values().flatten() {
            aliases.extend(attachment.aliases.clone());
        }
        for link in self.services.values().flat_map(|other| &other.links) {
            aliases.extend(link.strip_prefix(&format!("{name}:")).map(String::from));
        }
        aliases.into_iter().collect()
    }

    pub(super) fn volumes(&self, service: &Service) -> Result<Vec<Volume>, String> {
        let mut volumes = Vec::new();
        for mount in &service.volumes {
            volumes.push(Volume {
                source: self.source(mount)?,
                target: mount.target.clone(),
                read_only: mount.read_only,
            });
        }
        for (mounts, declared, folder) in [
            (&service.secrets, &self.secrets, "/run/secrets"),
            (&service.configs, &self.configs, "/"),
        ] {
            for Mount { source, target, .. } in mounts {
                let file = declared[source]["file"].as_str();
                let file =
                    file.ok_or(format!("the secret or config `{source}` without a `file`"))?;
                let name = if target.is_empty() { source } else { target };
                volumes.push(Volume {
                    source: Source::Bind(file.into()),
                    target: Path::new(folder).join(name).display().to_string(),
                    read_only: true,
                });
            }
        }
        Ok(volumes)
    }

    fn source(&self, mount: &Mount) -> Result<Source, String> {
        let (name, path) = (&mount.source, Path::new(&mount.source));
        let declared = &self.volumes[name];
        // The local driver can back a volume with a folder of the host.
        let device = Path::new(
            declared["driver_opts"]["device"]
                .as_str()
                .unwrap_or_default(),
        );
        match mount.kind.as_str() {
            "tmpfs" => Ok(Source::Tmpfs),
            "bind" if path.exists() && !path.is_file() && !path.is_dir() => {
                Err(format!("a bind mount of the socket or device {name}"))
            }
            "bind" => Ok(Source::Bind(path.into())),
            "volume" if name.is_empty() => Ok(Source::Anonymous),
            "volume" if declared["external"] == true => {
                Err(format!("the `external` volume `{name}`"))
            }
            "volume" if !mount.volume["subpath"].is_null() => {
                Err(format!("a `subpath` of the volume `{name}`"))
            }
            "volume" if declared["driver_opts"]["type"] == "tmpfs" => Ok(Source::Tmpfs),
            "volume" if device.is_absolute() && device.is_dir() => Ok(Source::Bind(device.into())),
            "volume" => Ok(Source::Named(name.clone())),
            other => Err(format!("a volume of the type `{other}`")),
        }
    }
}

/// Compose prints some numbers as strings.
fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

fn settings(service: &Service) -> HostConfig {
    let limits = &service.deploy["resources"]["limits"];
    let memory = number(&service.mem_limit).or(number(&limits["memory"]));
    let cpus = number(&service.cpus).or(number(&limits["cpus"]));
    let ulimits = service
        .ulimits
        .iter()
        .map(|(name, limit)| ResourcesUlimits {
            name: Some(name.clone()),
            soft: limit.as_i64().or(limit["soft"].as_i64()),
            hard: limit.as_i64().or(limit["hard"].as_i64()),
        });
    let tmpfs = service.tmpfs.iter().map(|mount| {
        let (path, options) = mount.split_once(':').unwrap_or((mount, ""));
        (path.to_owned(), options.to_owned())
    });
    let hosts = service
        .extra_hosts
        .iter()
        .map(|host| host.replacen('=', ":", 1));
    HostConfig {
        dns: service.dns.clone(),
        dns_search: service.dns_search.clone(),
        cap_add: service.cap_add.clone(),
        cap_drop: service.cap_drop.clone(),
        sysctls: service.sysctls.clone(),
        readonly_rootfs: service.read_only,
        memory: memory.map(|bytes| bytes as i64),
        shm_size: number(&service.shm_size).map(|bytes| bytes as i64),
        nano_cpus: cpus.map(|cpus| (cpus * 1e9) as i64),
        ulimits: Some(ulimits.collect()),
        tmpfs: Some(tmpfs.collect()),
        extra_hosts: Some(hosts.collect()),
        ..HostConfig::default()
    }
}
