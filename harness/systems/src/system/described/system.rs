//! Turns a system file (a lock service defined in TOML) into a [`System`], so that a run can start
//! and use it like a built-in service.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use fencepost_workloads::locks;
use serde_json::Value;

use super::command::excerpt;
use super::definition::{Definition, User};
use super::fill::Known;
use super::{containers, hooks, params, promises, ready};
use crate::host::{
    Host, HostError, HostKind, NodeSpec, OwnImage, Prepare, RunAs, Running, Site, Unit,
};
use crate::system::api::{unknown_maintenance, wrong_params};
use crate::system::operator::{Intervention, Operator};
use crate::system::ports::Ports;
use crate::system::{
    Endpoint, Facts, LeaderAccess, Params, ServerInfo, Service, System, SystemConf, SystemError,
    addr, client_params, files, until_ready,
};

pub(crate) struct Described {
    known: Known,
    client: Params,
    is_set_up: AtomicBool,
}

/// The parameter that sets the size of a cluster.
const NODES: &str = "nodes";

/// A function that opens a system by name.
type Open = fn(&str, Params) -> Result<Box<dyn System>, SystemError>;

/// Opens the system that a definition describes, with the parameters from `--param`.
///
/// # Errors
/// If neither the definition nor its client knows a parameter.
pub(crate) fn open(
    d: &Arc<Definition>,
    mut given: Params,
    by_name: Open,
) -> Result<Box<dyn System>, SystemError> {
    let all = Params::from_iter(d.params.clone().into_iter().chain(given.clone()));
    let mut params = all.clone();
    params.retain(|name, _| d.params.contains_key(name));
    let mut made = Described {
        is_set_up: AtomicBool::new(false),
        known: Known {
            definition: d.clone(),
            size: d.size(),
            params,
            like: None,
        },
        client: Params::new(),
    };
    if !d.worker.is_empty() || d.lacks_client() {
        // A user's worker gets all parameters, because only it knows which it accepts.
        made.client = all.clone();
        for (name, value) in &mut made.client {
            // `--param` keeps 0.50 as text, but the default shows that the worker expects a number.
            if d.params.get(name).is_some_and(Value::is_number)
                && let Some(number) = value.as_str().and_then(|text| text.parse().ok())
            {
                *value = Value::Number(number);
            }
        }
        given = Params::new();
    }
    given.retain(|name, _| !params::is_used_by_file(d, name) || of_client(&d.client, name));
    given.remove(NODES);
    if !d.client.is_empty() {
        made.client = client_params(&mut given, &d.client);
        crate::quantities::convert(&mut made.client);
    }
    if !d.like.is_empty() {
        let like = by_name(&d.like, Params::new())?;
        given.extend(params::inherited(d, &*like, all.clone()));
        made.take_after(std::mem::take(&mut given), by_name)?;
    }
    let size = made.known.size;
    let declared = Vec::from_iter(d.params.keys().map(String::as_str)).join(", ");
    let reason = match given.keys().next() {
        Some(name) if d.params.contains_key(name) => format!("nothing uses `params.{name}`"),
        Some(name) => format!("unknown parameter `{name}`; `params` declares [{declared}]"),
        None if all.get(NODES).is_none_or(|nodes| *nodes == size) => return Ok(Box::new(made)),
        None => format!("its file fixes the number of servers at {size}; remove --param nodes"),
    };
    Err(made.wrong(reason))
}

fn of_client(client: &str, name: &str) -> bool {
    locks::params_of(client).any(|p| p == name)
}

impl Described {
    /// Whether the file is embedded in the program, and so has no folder.
    fn is_built_in(&self) -> bool {
        self.known.definition.here.as_os_str().is_empty()
    }

    fn wrong(&self, reason: String) -> SystemError {
        wrong_params(&self.known.definition.name, reason)
    }

    /// Opens the system that `like` names, with the number of servers that this one needs.
    fn take_after(&mut self, mut given: Params, by_name: Open) -> Result<(), SystemError> {
        let d = self.known.definition.clone();
        let count = |s: &dyn System| s.nodes(&Site::planned(HostKind::Local)).len();
        let has_own_ports = d.has_own_servers() && d.endpoints.is_empty();
        let fitted = files::find(&d.like)
            .and_then(Result::ok)
            .filter(|_| has_own_ports);
        let fitted = fitted.and_then(|file| file.fitted_to(&d));
        let mut ports = Params::new();
        Ports((0..d.size()).map(|node| d.port(node)).collect()).put_into(&mut ports);
        // A system that cannot use other ports refuses them.
        if has_own_ports
            && files::find(&d.like).is_none()
            && let Ok(like) = by_name(&d.like, ports.clone())
        {
            given.extend(ports);
            if like.parameters().contains(&NODES.into()) {
                given.insert(NODES.into(), d.size().into());
            }
        }

        let mut like = match fitted {
            Some(fitted) => open(&Arc::new(fitted), given.clone(), by_name)?,
            None => by_name(&d.like, given.clone())?,
        };
        let is_stated = !d.nodes.is_unset() || d.has_own_servers();
        let wanted = if is_stated { d.size() } else { count(&*like) };
        if count(like.as_ref()) != wanted {
            let why = format!("`{}` cannot run with {wanted} servers", d.like);
            let usual = format!("{why}; choose {} in `nodes` or `services`", count(&*like));
            let file = files::find(&d.like).and_then(Result::ok);
            let can_differ = file.is_some() && (d.has_own_servers() || wanted > count(&*like));
            like = match file.and_then(|file| file.resized(wanted)) {
                Some(resized) => open(&Arc::new(resized), given, by_name)?,
                None if can_differ => like,
                None => {
                    given.insert(NODES.into(), wanted.into());
                    let is_resizable = like.parameters().iter().any(|name| name == NODES);
                    by_name(&d.like, given).map_err(|e| {
                        if is_resizable {
                            self.wrong(format!("{why}: {e}"))
                        } else {
                            self.wrong(usual)
                        }
                    })?
                }
            };
            let lacks_program = |node| d.program.is_empty() && d.node(node).program.is_empty();
            if !d.has_own_servers() && (count(like.as_ref())..wanted).any(lacks_program) {
                let advice = "remove `nodes`, or give each additional node a `program`";
                return Err(self.wrong(format!("{why}, because its servers differ; {advice}")));
            }
        }
        self.known.size = wanted;
        self.known.like = Some(like.into());
        let is_unused = |port: &u16| (0..wanted).all(|node| self.port(node) != Some(*port));
        let stated = (0..wanted).filter_map(|node| d.port(node));
        if let Some(port) = stated.filter(|_| d.endpoints.is_empty()).find(is_unused) {
            return Err(self.wrong(format!(
                "the system named in `like` does not listen on port {port}; remove `port`"
            )));
        }
        Ok(())
    }

    /// Describes how to start server `index`: the inherited specification `like`, if there is one,
    /// with the definition's own keys applied.
    fn spec(&self, site: &Site, index: usize, like: Option<NodeSpec>) -> NodeSpec {
        let (d, own) = (&self.known.definition, self.known.definition.node(index));
        let filler = self.known.filler(site, index);
        let mut spec = like.unwrap_or_else(|| NodeSpec::new(d.node_name(index), &d.name, ""));
        for program in [&d.program, &own.program] {
            if !program.is_empty() {
                spec.program = filler.fill(program);
            }
        }
        spec = spec.args(filler.all(&d.args)).args(filler.all(&own.args));
        if !own.role.is_empty() {
            spec.role = own.role;
        }
        let (image, packages) = if own.image.is_empty() && own.packages.is_empty() {
            (&d.image, &d.packages)
        } else {
            (&own.image, &own.packages)
        };
        if !image.is_empty() {
            spec.image = Some(OwnImage::Named(image.clone()));
        } else if !packages.is_empty() {
            let debian = if d.debian.is_empty() {
                "trixie"
            } else {
                &d.debian
            };
            spec.image = Some(OwnImage::Packages {
                debian: debian.into(),
                packages: packages.clone(),
            });
        }
        let env = d.env.iter().map(|(k, v)| (k.clone(), filler.fill(v)));
        spec.env.extend(env);
        for (path, contents) in &d.files {
            spec = spec.file(path, filler.fill(contents));
        }
        if d.user == User::Nobody {
            spec.run_as = RunAs::Unprivileged;
        } else if d.numeric_user().is_some() {
            spec.run_as = RunAs::Same;
        }
        if let Some(first) = &d.first {
            let mut words = filler.all(&first.run).into_iter();
            spec.prepare = words.next().map(|program| Prepare {
                program,
                args: words.collect(),
                unless: first.unless.clone().into(),
            });
        }
        spec
    }

    async fn set_up(&self, host: &Arc<dyn Host>, within: Duration) -> Result<(), SystemError> {
        let (system, hooks) = (&self.known.definition.name, &self.known.definition.hooks);
        let on = |node| self.known.filler(host.site(), node);
        if let Some(setup) = &hooks.setup
            && !self.is_set_up.swap(true, Ordering::Relaxed)
            && let Err(reason) = on(0).run(host, "setup", setup).await
        {
            let (system, within) = (system.clone(), Duration::ZERO);
            return Err(SystemError::NotReady {
                system,
                within,
                reason,
            });
        }
        for (node, serves) in (0..self.known.size).zip(hooks.serves.iter().cycle()) {
            until_ready(system, within, || on(node).run(host, "serves", serves)).await?;
        }
        Ok(())
    }

    fn worker_params(&self, site: &Site) -> Params {
        let mut params = Params::new();
        for (index, node) in self.known.definition.node_tables().iter().enumerate() {
            let filler = self.known.filler(site, index);
            for (name, text) in &node.worker_params {
                params.insert(name.clone(), filler.fill(text).into());
            }
        }
        params
    }

    async fn version(&self, host: &Arc<dyn Host>) -> Result<String, String> {
        let Some(command) = &self.known.definition.version else {
            return Ok(String::new());
        };
        let filler = self.known.filler(host.site(), 0);
        let said = filler.run(host, "version", command).await?;
        version_in(&said)
            .ok_or_else(|| format!("cannot find a version in the output {:?}", excerpt(&said)))
    }
}

#[async_trait]
impl System for Described {
    fn facts(&self) -> Facts {
        let d = &self.known.definition;
        let base = match &self.known.like {
            Some(like) => Facts {
                name: d.name.clone(),
                ..like.facts()
            },
            None => promises::least(&d.name, self.known.size),
        };
        d.promises.over(base)
    }

    fn nodes(&self, site: &Site) -> Vec<NodeSpec> {
        let d = &self.known.definition;
        if d.running().is_some() {
            let named = |i| NodeSpec {
                port: self.port(i),
                ..NodeSpec::new(d.node_name(i), &d.name, "")
            };
            return (0..self.known.size).map(named).collect();
        }
        let like = self.known.like.iter();
        let mut inherited = Vec::from_iter(like.flat_map(|like| like.nodes(site)));
        if let Some(project) = d.project() {
            let mut own = Vec::from_iter(project.containers.iter().map(containers::spec));
            for (own, like) in own.iter_mut().zip(inherited) {
                own.role = like.role;
            }
            inherited = own;
        }
        let mut like = inherited.into_iter();
        (0..self.known.size)
            .map(|i| self.spec(site, i, like.next()))
            .collect()
    }

    async fn start_servers(
        &self,
        host: &Arc<dyn Host>,
        nodes: Vec<NodeSpec>,
    ) -> Result<Vec<Arc<Unit>>, HostError> {
        containers::start(&self.known, host, nodes).await
    }

    fn prefers_docker(&self) -> bool {
        let d = &self.known.definition;
        // The programs of a built-in file can be installed.
        d.requires_docker() || (!self.is_built_in() && d.names_only_an_image())
    }

    fn running(&self) -> Option<Running> {
        self.known.definition.running()
    }

    fn client(&self, site: &Site) -> SystemConf {
        let d = &self.known.definition;
        let endpoint = |i| {
            let port = self.port(i).filter(|_| !self.server_info(i).internal)?;
            Some(Endpoint {
                name: d.node_name(i),
                addr: addr(site, i, port).to_string(),
            })
        };
        let like = self.known.like.as_ref().map(|like| like.client(site));
        let mut params = Params::new();
        match like {
            Some(mut like) if d.client.is_empty() && d.worker.is_empty() => {
                like.params.extend(self.worker_params(site));
                if d.has_own_servers() && files::find(&d.like).is_some() {
                    like.endpoints = (0..self.known.size).filter_map(endpoint).collect();
                }
                return like;
            }
            // A worker that replaces the worker of a system file needs the same parameters.
            Some(like) if d.client.is_empty() && files::find(&d.like).is_some() => {
                params = like.params
            }
            _ => {}
        }
        params.extend(self.worker_params(site));
        params.extend(self.client.clone());
        SystemConf {
            name: if d.client.is_empty() {
                &d.name
            } else {
                &d.client
            }
            .clone(),
            endpoints: (0..self.known.size).filter_map(endpoint).collect(),
            params,
        }
    }

    fn port(&self, node: usize) -> Option<u16> {
        self.known.port(node)
    }

    fn server_info(&self, node: usize) -> ServerInfo {
        self.known.server_info(node)
    }

    fn parameters(&self) -> Vec<String> {
        let inherited = self.known.like.iter().flat_map(|like| like.parameters());
        let d = &self.known.definition;
        let is_used = |name: &&String| !d.worker.is_empty() || params::is_used_by_file(d, name);
        let own = d.params.keys().filter(is_used);
        inherited.chain(own.cloned()).collect()
    }

    fn server_test_params(&self) -> Params {
        let d = &self.known.definition;
        let like = self.known.like.iter().filter(|_| !d.has_own_servers());
        let is_stated =
            |name: &str| d.params.contains_key(name) || name == NODES && !d.nodes.is_unset();
        like.flat_map(|like| like.server_test_params())
            .filter(|(name, _)| !is_stated(name))
            .collect()
    }

    fn leads(&self) -> bool {
        let like = self.known.like.as_ref().is_none_or(|like| like.leads());
        let said = self.known.definition.promises.leaderless;
        said.map_or(like, |leaderless| !leaderless)
    }

    fn leader_access(&self) -> LeaderAccess {
        let hooks = &self.known.definition.hooks;
        let inherited = self.known.like.as_ref().map(|like| like.leader_access());
        let mut access = inherited.unwrap_or_default();
        access.is_reported |= hooks.leader.is_some();
        access.is_changeable |= hooks.transfer.is_some() || hooks.promote.is_some();
        access
    }

    fn recovery(&self) -> Option<Duration> {
        let stated = self.known.definition.ready_checks().map(|r| r.recovery);
        let inherited = || self.known.like.as_ref()?.recovery();
        stated.max().flatten().or_else(inherited)
    }

    fn worker(&self, dir: &Path) -> std::io::Result<Option<String>> {
        let d = &self.known.definition;
        if d.worker.is_empty() {
            let like = self.known.like.as_ref().filter(|_| d.client.is_empty());
            return like.map_or(Ok(None), |like| like.worker(dir));
        }
        let mut here = d.here.clone();
        if self.is_built_in() {
            here = std::path::absolute(dir)?;
            files::write_workers(&here)?;
        }
        Ok(Some(params::worker_line(d, &self.known.params, &here)))
    }

    fn maintenance(&self) -> Vec<String> {
        let inherited = self.known.like.iter().flat_map(|like| like.maintenance());
        let own = self.known.definition.maintenance.keys().cloned();
        Vec::from_iter(BTreeSet::from_iter(inherited.chain(own)))
    }

    async fn maintain(&self, host: &Arc<dyn Host>, name: &str, node: usize) -> Result<(), String> {
        let own = self.known.definition.maintenance.get(name);
        match (own, &self.known.like) {
            (Some(hook), _) => {
                let filler = self.known.filler(host.site(), node);
                filler.run(host, name, hook).await.map(drop)
            }
            (None, Some(like)) => like.maintain(host, name, node).await,
            (None, None) => Err(unknown_maintenance(name)),
        }
    }

    fn operator(&self) -> Operator {
        let hooks = &self.known.definition.hooks;
        let inherited = self.known.like.as_ref().map(|like| like.operator());
        let mut operator = inherited.unwrap_or_default();
        operator.protocol = hooks.operator.or(operator.protocol);
        operator.has_delete_hook = hooks.delete.is_some();
        operator.has_revoke_hook = hooks.revoke.is_some();
        operator.has_built_in_hooks = self.is_built_in();
        operator
    }

    async fn intervene(
        &self,
        host: &Arc<dyn Host>,
        intervention: Intervention,
        lock: &str,
    ) -> Result<String, String> {
        let hooks = &self.known.definition.hooks;
        let (key, hook) = match intervention {
            Intervention::Delete => ("delete", &hooks.delete),
            Intervention::Revoke => ("revoke", &hooks.revoke),
        };
        let Some(hook) = hook else {
            let service = self.client(host.site());
            return self
                .operator()
                .intervene(&service, intervention, lock)
                .await;
        };

        let scripts;
        let mut filler = self.known.filler(host.site(), 0);
        filler.lock = Some(lock);
        if self.is_built_in() {
            scripts = files::scripts().map_err(|e| format!("cannot write its script: {e}"))?;
            filler.here = scripts.path();
        }

        filler.run(host, key, hook).await?;
        Ok(format!("what the hook `{key}` names"))
    }

    async fn join(&self, host: &Arc<dyn Host>, within: Duration) -> Result<Service, SystemError> {
        let name = &self.known.definition.name;
        // The error for a server on another port than that of `like` must name the port.
        if self.known.definition.project().is_some() {
            until_ready(name, within, || ready::listens(&self.known, host, 0)).await?;
        }
        let mut service = match &self.known.like {
            Some(like) => like.join(host, within).await?,
            None => Service::default(),
        };
        for node in 0..self.known.size {
            until_ready(name, within, || ready::serves(&self.known, host, node)).await?;
        }
        self.set_up(host, within).await?;
        let version = until_ready(name, within, || self.version(host)).await?;
        if !version.is_empty() {
            service.version = version;
        }
        // Membership changes are disabled. They set up new members with the built-in arguments and
        // files, which a system file may have changed.
        service.membership = None;
        service.admin = None;
        hooks::add(&self.known, host, &mut service);
        Ok(service)
    }
}

/// Finds the first number with a dot in `text`, such as `3.5.16`.
fn version_in(text: &str) -> Option<String> {
    let words = text.split(|c: char| !c.is_ascii_digit() && c != '.');
    let mut versions = words
        .map(|w| w.trim_matches('.'))
        .filter(|w| w.contains('.'));
    versions.next().map(Into::into)
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
