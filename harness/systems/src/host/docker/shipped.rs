//! Runs the containers of a [`Project`]: combines their settings with those of their images, and
//! orders their first start.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bollard::models::{ContainerCreateBody, HealthConfig, HostConfig};
use nix::sys::signal::Signal;

use super::{DATA, Docker, docker_error, idle, in_words, volumes};
use crate::host::docker::inspect_image;
use crate::host::machine::blocking;
use crate::host::project::{Condition, Container, Project, Role, Source};
use crate::host::unprivileged::NOBODY;
use crate::host::{HostError, NodeSpec, RunAs, UnitId, log, register};

/// The data directory in a Compose project. Many images have a `/data` of their own.
const COMPOSE_DATA: &str = "/.fencepost-data";
const DEPENDENCY_TIMEOUT: Duration = Duration::from_secs(120);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(200);

/// What a container gets from its own settings and from its image.
#[derive(Default)]
pub(super) struct Resolved {
    /// The command of the health check. It is empty if there is none.
    pub health_check: Vec<String>,
    pub data_volumes: BTreeSet<PathBuf>,
    pub stop_signal: Option<Signal>,
}

/// Why a container does not meet a condition.
enum Unmet {
    NotYet(String),
    Never(String),
}

/// Reads a signal as Docker does: `SIGINT`, `int` or `2`.
fn signal_named(name: &str) -> Option<Signal> {
    if let Ok(number) = name.parse::<i32>() {
        return Signal::try_from(number).ok();
    }
    let name = name.to_uppercase();
    format!("SIG{}", name.trim_start_matches("SIG"))
        .parse()
        .ok()
}

impl Docker {
    pub(super) fn shipped(&self, id: UnitId) -> Option<(&Project, &Container)> {
        let (UnitId::Node(index), Some(project)) = (id, self.project.get()) else {
            return None;
        };
        Some((project, project.containers.get(index)?))
    }

    /// The path of a node's data directory in its container.
    pub(super) fn data_dir(&self) -> &'static str {
        match self.project.get() {
            Some(project) if !project.files.is_empty() => COMPOSE_DATA,
            _ => DATA,
        }
    }

    pub(super) fn role(&self, id: UnitId) -> Role {
        self.shipped(id).map_or(Role::Server, |(_, own)| own.role)
    }

    /// The user who must be able to write to `{data}`. The volumes of a Compose project keep their
    /// owners. `init` is the container's first process, which runs as the container's user.
    pub(super) fn owner(&self, init: i32, spec: &NodeSpec) -> Option<(u32, u32)> {
        if spec.run_as == RunAs::Unprivileged {
            return Some((NOBODY, NOBODY));
        }
        self.project
            .get()
            .filter(|project| project.files.is_empty())?;
        let status = procfs::process::Process::new(init).ok()?.status().ok()?;
        (status.euid != 0).then_some((status.euid, status.egid))
    }

    /// The writable volumes of a server that are not on its data disk. A volume that several
    /// servers share is listed for the first of them.
    pub(super) fn other_volumes(&self, index: usize) -> Vec<&str> {
        let Some((project, own)) = self.shipped(UnitId::Node(index)) else {
            return Vec::new();
        };
        let mut volumes = Vec::from_iter(&own.volumes);
        volumes.retain(|volume| !volume.read_only && !project.is_data(volume));
        for earlier in project.containers[..index].iter().flat_map(|c| &c.volumes) {
            volumes.retain(|own| own.source == Source::Tmpfs || own.source != earlier.source);
        }
        volumes.iter().map(|volume| &*volume.target).collect()
    }

    /// The paths at which Docker has mounted a tmpfs for a node of a project.
    pub(super) fn tmpfs_mounts(&self, index: usize) -> Vec<&str> {
        let Some((_, own)) = self.shipped(UnitId::Node(index)) else {
            return Vec::new();
        };
        let mut paths = own.tmpfs_mounts();
        let shared_memory = Path::new("/dev/shm");
        let mut volumes = own.volumes.iter();
        if !volumes.any(|volume| shared_memory.starts_with(&volume.target)) {
            paths.extend(shared_memory.to_str());
        }
        paths
    }

    /// The files that a node of a project has written outside its volumes.
    pub(super) async fn written_to_layer(&self, index: usize) -> Option<Vec<PathBuf>> {
        let (_, own) = self.shipped(UnitId::Node(index))?;
        let nodes = self.nodes.lock().await;
        let node = nodes.get(&index)?;
        let (container, init) = (node.container.clone(), node.volumes.init);
        drop(nodes);

        // Docker also lists the mount points that it has created. A copy of a mounted file is new,
        // although the server has not written it.
        let is_written = |path: &String| {
            let is_mounted = own.volumes.iter().any(|volume| volume.target == *path);
            let file = fs::symlink_metadata(format!("/proc/{init}/root{path}"));
            let since = self.machine.since.cast_signed();
            path != idle::INSIDE
                && !is_mounted
                && file.is_ok_and(|file| file.is_file() && file.len() > 0 && file.mtime() >= since)
        };
        let changes = self.engine.container_changes(&container).await.ok()??;
        let paths = changes.into_iter().map(|change| change.path);
        Some(paths.filter(is_written).map(PathBuf::from).collect())
    }

    fn bind_copies(&self) -> PathBuf {
        self.machine.scratch().join("binds")
    }

    /// Each name in the project, with the address of its container.
    fn names(&self, project: &Project) -> Vec<(String, std::net::Ipv4Addr)> {
        let mut names = Vec::new();
        for (index, container) in project.containers.iter().enumerate() {
            let addr = self.machine.site.node_addr(index);
            names.extend(container.aliases.iter().map(|name| (name.clone(), addr)));
        }
        names
    }

    /// Replaces each fixed address in `texts` with the address of that container in this copy.
    fn readdress<'a>(&self, project: &Project, texts: impl IntoIterator<Item = &'a mut String>) {
        let is_separator = |c: char| !c.is_ascii_digit() && c != '.';
        let replaced = |part: &str| {
            let word = part.trim_end_matches(is_separator);
            let mut containers = project.containers.iter();
            match containers.position(|own| own.fixed_addresses.iter().any(|fixed| fixed == word)) {
                Some(index) => part.replace(word, &self.machine.site.node_addr(index).to_string()),
                None => part.to_owned(),
            }
        };
        for text in texts {
            *text = text.split_inclusive(is_separator).map(replaced).collect();
        }
    }

    /// Copies the bind mounts, and makes the services' names resolve for the workers.
    pub(super) async fn prepare_project(&self, project: Arc<Project>) -> Result<(), HostError> {
        let project = Arc::clone(self.project.get_or_init(|| project));
        let names = self.names(&project).into_iter();
        let mut hosts: String = names
            .map(|(name, addr)| format!("{addr} {name}\n"))
            .collect();
        hosts.push_str(&fs::read_to_string("/etc/hosts").unwrap_or_default());
        let (path, copies) = (
            register::hosts_file(&self.machine.options.run_id),
            self.bind_copies(),
        );
        blocking(move || {
            fs::write(&path, hosts).map_err(HostError::io(path.display()))?;
            let private = fs::DirBuilder::new().mode(0o700).create(&copies);
            private.map_err(HostError::io(copies.display()))?;
            volumes::copy_binds(&project, &copies)
        })
        .await
    }

    /// Adds a container's own settings to the request that creates it.
    pub(super) fn customize(&self, id: UnitId, body: &mut ContainerCreateBody) {
        let Some((project, own)) = self.shipped(id) else {
            return;
        };
        body.user.clone_from(&own.user);
        body.working_dir.clone_from(&own.working_dir);
        body.hostname = own.hostname.clone().or(body.hostname.take());
        // Fencepost runs the check itself, without waiting for its interval.
        body.healthcheck = Some(HealthConfig {
            test: Some(vec!["NONE".into()]),
            ..HealthConfig::default()
        });
        let usual = body.host_config.take().unwrap_or_default();
        let mut config = HostConfig {
            binds: usual.binds,
            mounts: usual.mounts,
            network_mode: usual.network_mode,
            ..own.settings.clone()
        };
        config
            .tmpfs
            .get_or_insert_default()
            .extend(usual.tmpfs.into_iter().flatten());
        config
            .security_opt
            .get_or_insert_default()
            .extend(usual.security_opt.into_iter().flatten());
        self.readdress(project, config.extra_hosts.iter_mut().flatten());
        for (name, addr) in self.names(project) {
            config
                .extra_hosts
                .get_or_insert_default()
                .push(format!("{name}:{addr}"));
        }
        let (run_id, copies) = (&self.machine.options.run_id, self.bind_copies());
        for volume in &own.volumes {
            config
                .mounts
                .get_or_insert_default()
                .push(volumes::disposable(volume, project, run_id, &copies));
        }
        body.host_config = Some(config);
    }

    /// If `spec` has no program, gives it the command that `docker run` would start.
    pub(super) async fn resolve(
        &self,
        id: UnitId,
        image: &str,
        spec: &mut NodeSpec,
    ) -> Result<Resolved, HostError> {
        let Some((project, own)) = self.shipped(id).filter(|_| spec.program.is_empty()) else {
            return Ok(Resolved::default());
        };
        let found = inspect_image(&self.engine, image).await;
        let config = found
            .map_err(|e| docker_error(image, &e))?
            .config
            .unwrap_or_default();
        let mut words = own
            .entrypoint
            .clone()
            .or(config.entrypoint)
            .unwrap_or_default();
        // `entrypoint: [""]` removes the entrypoint of the image.
        if words == [""] {
            words.clear();
        }
        if own.entrypoint.is_none() && own.command.is_none() && spec.args.is_empty() {
            words.extend(config.cmd.unwrap_or_default());
        }
        words.append(&mut spec.args);
        if words.is_empty() {
            let reason = format!("the image {image} has no entrypoint or command; name one");
            return Err(HostError::Start { id, reason });
        }
        spec.program = words.remove(0);
        spec.args = words;

        let test = own
            .health_check
            .clone()
            .or(config.healthcheck.and_then(|check| check.test));
        let mut health_check = match test.unwrap_or_default().split_first() {
            Some((kind, words)) if kind == "CMD" => words.to_vec(),
            Some((kind, words)) if kind == "CMD-SHELL" => {
                vec!["/bin/sh".into(), "-c".into(), words.join(" ")]
            }
            _ => Vec::new(),
        };
        self.readdress(
            project,
            spec.args
                .iter_mut()
                .chain(spec.env.values_mut())
                .chain(&mut health_check),
        );
        let mut data_volumes: BTreeSet<PathBuf> = config
            .volumes
            .into_iter()
            .flatten()
            .map(PathBuf::from)
            .collect();
        for volume in &own.volumes {
            if project.is_data(volume) {
                data_volumes.insert(volume.target.clone().into());
            } else {
                data_volumes.remove(Path::new(&volume.target));
            }
        }
        for path in own.tmpfs_mounts() {
            data_volumes.remove(Path::new(path));
        }
        data_volumes.retain(|path| own.role == Role::Server && !path.starts_with(self.data_dir()));

        let name = own.stop_signal.clone().or(config.stop_signal);
        let name = name.filter(|name| !name.is_empty());
        let name = name.as_deref().unwrap_or("SIGTERM");
        let stop_signal = signal_named(name);
        if stop_signal.is_none() && own.role == Role::Server {
            tracing::warn!(
                "{} gets SIGTERM instead of its stop signal {name}",
                own.name
            );
        }
        Ok(Resolved {
            health_check,
            data_volumes,
            stop_signal,
        })
    }

    /// Waits until the containers on which this one depends meet their conditions.
    pub(super) async fn await_dependencies(&self, id: UnitId) -> Result<(), HostError> {
        for (index, condition) in self.shipped(id).iter().flat_map(|(_, own)| &own.depends_on) {
            self.await_condition(*index, *condition).await?;
        }
        Ok(())
    }

    pub(super) async fn await_condition(
        &self,
        index: usize,
        condition: Condition,
    ) -> Result<(), HostError> {
        let id = UnitId::Node(index);
        let name = self.shipped(id).map_or("", |(_, own)| &own.name);
        let deadline = Instant::now() + DEPENDENCY_TIMEOUT;
        loop {
            match self.check_condition(index, condition).await {
                Ok(()) => return Ok(()),
                Err(Unmet::NotYet(why)) if Instant::now() < deadline => {
                    self.machine
                        .options
                        .say
                        .line(&format!("waiting for service {name}, which {why}"));
                    tokio::time::sleep(POLL).await;
                }
                Err(Unmet::NotYet(why) | Unmet::Never(why)) => {
                    // The last output of a program can arrive after its exit.
                    tokio::time::sleep(POLL).await;
                    let log = log::excerpt(&self.machine.log_path(id));
                    let reason = format!("service {name} {why}; {log}");
                    return Err(HostError::Start { id, reason });
                }
            }
        }
    }

    pub(super) async fn warn_of_failed_companion(&self, node: &super::Node) {
        if self.role(node.unit.id()) == Role::Companion
            && let Some(started) = node.exec.lock().await.as_ref()
            && let Some(code @ 1..) = self.exec(node).exit_code(started).await
        {
            tracing::warn!("service {} exited ({})", node.spec.name, in_words(code));
        }
    }

    pub(super) async fn health(&self, index: usize) -> Result<(), String> {
        let Some((_, own)) = self.shipped(UnitId::Node(index)) else {
            return Ok(());
        };
        let checked = self.check_condition(index, Condition::Healthy).await;
        checked.map_err(|(Unmet::NotYet(why) | Unmet::Never(why))| format!("{} {why}", own.name))
    }

    async fn check_condition(&self, index: usize, condition: Condition) -> Result<(), Unmet> {
        let nodes = self.nodes.lock().await;
        let node = nodes
            .get(&index)
            .ok_or(Unmet::NotYet("has not started".into()))?;
        let started = node.exec.lock().await.clone().unwrap_or_default();
        match (condition, self.exec(node).exit_code(&started).await) {
            (Condition::Started, _) | (Condition::Completed, Some(0)) => return Ok(()),
            (_, Some(code)) => return Err(Unmet::Never(format!("exited ({})", in_words(code)))),
            (Condition::Completed, None) => return Err(Unmet::NotYet("has not finished".into())),
            (Condition::Healthy, None) if node.health_check.is_empty() => return Ok(()),
            (Condition::Healthy, None) => {}
        }
        // The check may wait for a node that cannot start while the table is locked.
        let (container, spec, check) = (
            node.container.clone(),
            node.spec.clone(),
            node.health_check.clone(),
        );
        drop(nodes);
        let exec = self.exec_in(UnitId::Node(index), &container, &spec);
        let why = match exec.ran(&check, HEALTH_TIMEOUT).await {
            Ok(ran) if ran.ok => return Ok(()),
            Ok(ran) => format!(
                "{}: {}",
                ran.how,
                ran.output.trim().lines().last().unwrap_or("no output")
            ),
            Err(e) => e.to_string(),
        };
        Err(Unmet::NotYet(format!("fails its health check ({why})")))
    }
}
