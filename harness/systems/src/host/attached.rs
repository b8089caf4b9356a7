//! A host whose nodes are the user's existing containers. Workers are connected to their network.
//!
//! The containers are faulted and restored, but never removed. They are recorded on disk
//! (`register.rs`), so the next run can restore them if the controller is killed.

use std::collections::HashMap;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bollard::Docker as Engine;
use bollard::container::LogOutput;
use bollard::models::ContainerInspectResponse;
use bollard::query_parameters::{
    InspectContainerOptions, InspectNetworkOptions, KillContainerOptionsBuilder,
    ListContainersOptionsBuilder, LogsOptionsBuilder, StartContainerOptions,
};
use fencepost_nemesis::Stat;
use futures_util::StreamExt;

use super::command::Where;
use super::docker::{self, Exec, Seats, docker_error};
use super::images::Image;
use super::machine::Machine;
use super::register::Registration;
use super::running::{self, Containers, Network};
use super::{
    DataFate, Host, HostError, HostKind, HostOptions, NetMode, NodeSpec, Process, ProcessSpec, Ran,
    Site, Unit, UnitId, log_pipe, proc,
};

pub(crate) struct Attached {
    engine: Engine,
    machine: Machine,
    nodes: Vec<Node>,
    network: String,
}

struct Node {
    container: String,
    image: Image,
    unit: Arc<Unit>,
}

impl Attached {
    /// Attaches to the user's containers.
    ///
    /// # Errors
    /// If a container is missing or not running, or the containers share no network.
    pub(crate) async fn open(options: HostOptions, wanted: &Containers) -> Result<Self, HostError> {
        let engine = docker::supported_engine().await?;
        docker::can_plug()?;
        let mut found = Vec::new();
        for name in names(&engine, wanted).await? {
            let seen = engine
                .inspect_container(&name, None::<InspectContainerOptions>)
                .await;
            found.push((seen.map_err(|e| docker_error(&name, &e))?, name));
        }
        let settings = found.iter().map(|(seen, _)| running::networks(seen));
        let name = running::shared(&settings.collect::<Vec<_>>(), wanted.network.as_deref())?;
        let network = engine
            .inspect_network(&name, None::<InspectNetworkOptions>)
            .await;
        let network = Network::of(&network.map_err(|e| docker_error(&name, &e))?)?;
        let mut addrs = Vec::new();
        for (seen, name) in &found {
            addrs.push(
                running::address(seen, &network.name)
                    .ok_or_else(|| refused(name, "it has no address"))?,
            );
        }
        let site = Site {
            kind: HostKind::Docker,
            base: network.room(&options.run_id)?,
            net: NetMode::Bridge {
                bridge: network.bridge,
                gateway: network.gateway,
                prefix: network.prefix,
            },
            data_dir: String::new(),
            nodes: addrs.clone(),
        };
        let mut register = Registration::create(&options.run_id, HostKind::Docker)?;
        let mut nodes = Vec::new();
        for (index, ((seen, name), addr)) in found.into_iter().zip(addrs).enumerate() {
            let node = node(index, &name, &seen, addr).inspect_err(|_| drop(register.remove()))?;
            nodes.push(node);
        }
        for node in by_address(&nodes) {
            register.borrowed(&node.container)?;
        }
        let veth = docker::bridge_name(&options.run_id);
        Ok(Self {
            network: network.name,
            engine,
            machine: Machine::new(options, site, veth, register),
            nodes,
        })
    }

    fn node(&self, index: usize) -> Result<&Node, HostError> {
        let id = UnitId::Node(index);
        self.nodes.get(index).ok_or(HostError::NoSuchUnit { id })
    }

    /// Starts a container at its old address. If containers with lower addresses are still down,
    /// Docker would otherwise assign it one of theirs.
    async fn start_in_its_place(&self, node: &Node) -> Result<ContainerInspectResponse, HostError> {
        let failed = |e: bollard::errors::Error| docker_error(node.unit.name(), &e);
        let (run_id, addr) = (&self.machine.options.run_id, node.unit.addr());
        let none = None::<InspectContainerOptions>;
        let seen = self.engine.inspect_container(&node.container, none);
        let fixed = running::is_fixed(&seen.await.map_err(failed)?, &self.network);
        let none = None::<InspectNetworkOptions>;
        let network = self.engine.inspect_network(&self.network, none);
        let network = Network::of(&network.await.map_err(failed)?)?;
        let crowd = !fixed && network.has_room_below(addr);
        if crowd {
            let seats = Seats {
                engine: &self.engine,
                run_id,
                network: &self.network,
                image: &node.image.id,
            };
            seats.take_below(addr, &self.machine.scratch()).await?;
        }
        let none = None::<StartContainerOptions>;
        let started = self.engine.start_container(&node.container, none).await;
        if crowd {
            docker::remove_run(&self.engine, run_id).await?;
        }
        started.map_err(failed)?;
        let none = None::<InspectContainerOptions>;
        let seen = self.engine.inspect_container(&node.container, none);
        seen.await.map_err(failed)
    }

    /// Copies the container's output during the run into the run's `logs/` folder.
    async fn keep_log(&self, index: usize, node: &Node) {
        let options = LogsOptionsBuilder::default().stdout(true).stderr(true);
        let since = i32::try_from(self.machine.since).unwrap_or(0);
        let mut lines = Box::pin(
            self.engine
                .logs(&node.container, Some(options.since(since).build())),
        );
        let mut text = Vec::new();
        while let Some(Ok(chunk)) = lines.next().await {
            let chunk: LogOutput = chunk;
            text.extend_from_slice(chunk.as_ref());
        }
        let path = self.machine.log_path(UnitId::Node(index));
        if let Err(e) = log_pipe::open(&path).and_then(|mut log| log.write_all(&text)) {
            tracing::warn!("{}: {e}", path.display());
        }
    }
}

/// Sorts the nodes by address. Stopped containers must be started in this order, because Docker
/// gives each the lowest free address.
fn by_address(nodes: &[Node]) -> Vec<&Node> {
    let mut all: Vec<&Node> = nodes.iter().collect();
    all.sort_by_key(|node| node.unit.addr());
    all
}

fn refused(name: &str, reason: &str) -> HostError {
    HostError::Unavailable {
        what: format!("container {name}"),
        reason: reason.into(),
        hint: "check the name with `docker ps`, or see `fencepost explain your-own`".into(),
    }
}

/// Resolves the container names, or the services of a compose project, in the scenario's order.
async fn names(engine: &Engine, wanted: &Containers) -> Result<Vec<String>, HostError> {
    let Some(project) = &wanted.compose else {
        return Ok(wanted.names.clone());
    };
    let mut all = Vec::new();
    for service in &wanted.names {
        let project = format!("com.docker.compose.project={project}");
        let label = format!("com.docker.compose.service={service}");
        let filters = HashMap::from([("label", vec![project.as_str(), label.as_str()])]);
        let options = ListContainersOptionsBuilder::default()
            .filters(&filters)
            .build();
        let found = engine.list_containers(Some(options)).await;
        let found = found.map_err(|e| docker_error(service, &e))?;
        match found.into_iter().find_map(|c| c.id) {
            Some(id) => all.push(id),
            None => {
                return Err(refused(
                    service,
                    "no container of this compose service is running",
                ));
            }
        }
    }
    Ok(all)
}

fn node(
    index: usize,
    name: &str,
    seen: &ContainerInspectResponse,
    addr: std::net::Ipv4Addr,
) -> Result<Node, HostError> {
    let pid = main_pid(seen).ok_or_else(|| refused(name, "it is not running"))?;
    if seen.state.as_ref().and_then(|s| s.paused) == Some(true) {
        return Err(refused(name, "it is paused"));
    }
    let stopped = |pid: &i32| Stat::of(*pid).is_some_and(|s| s.is_stopped());
    if proc::tree(pid).iter().any(stopped) {
        return Err(refused(name, "some of its processes are suspended"));
    }
    let own = seen.name.as_deref().unwrap_or(name).trim_start_matches('/');
    let unit = Unit::new(UnitId::Node(index), own.into(), addr, None);
    unit.set_pid(Some(pid));
    unit.set_netns(format!("/proc/{pid}/ns/net").into());
    let named = seen.config.as_ref().and_then(|c| c.image.clone());
    Ok(Node {
        container: seen.id.clone().unwrap_or_default(),
        image: Image {
            name: named.unwrap_or_default(),
            id: seen.image.clone().unwrap_or_default(),
            ..Image::default()
        },
        unit: Arc::new(unit),
    })
}

fn main_pid(seen: &ContainerInspectResponse) -> Option<i32> {
    let pid = seen.state.as_ref()?.pid?;
    i32::try_from(pid)
        .ok()
        .filter(|pid| *pid > 0 && proc::alive(*pid))
}

/// Restores one of the user's containers: starts or resumes it, restores its clocks, and removes
/// the run's firewall rules. Returns whether anything needed restoring.
pub async fn mend(engine: &Engine, container: &str, run_id: &str) -> Result<bool, HostError> {
    let inspect = || engine.inspect_container(container, None::<InspectContainerOptions>);
    let failed = |e: bollard::errors::Error| docker_error(container, &e);
    let Ok(seen) = inspect().await else {
        // The user has removed the container.
        return Ok(false);
    };
    let Some(pid) = main_pid(&seen) else {
        engine
            .start_container(container, None::<StartContainerOptions>)
            .await
            .map_err(failed)?;
        return Ok(true);
    };
    let run = run_id.to_owned();
    let mended = move || {
        let rules = fencepost_nemesis::mend::rules(format!("/proc/{pid}/ns/net").as_ref(), &run);
        let mut changed = rules.map_err(|r| refused(&run, &r.0))? > 0;
        for pid in proc::tree(pid) {
            changed |= fencepost_nemesis::mend::process(pid).map_err(|r| refused(&run, &r.0))?;
        }
        Ok(changed)
    };
    super::machine::blocking(mended).await
}

#[async_trait]
impl Host for Attached {
    fn site(&self) -> &Site {
        &self.machine.site
    }

    /// Returns the node's existing [`Unit`], because its container is already running.
    async fn start_node(&self, index: usize, _spec: NodeSpec) -> Result<Arc<Unit>, HostError> {
        self.node(index).map(|n| Arc::clone(&n.unit))
    }

    /// Kills the container through Docker, so that its restart policy does not restart it.
    async fn kill_node(&self, index: usize) -> Result<(), HostError> {
        let node = self.node(index)?;
        let signal = KillContainerOptionsBuilder::default()
            .signal("SIGKILL")
            .build();
        match self
            .engine
            .kill_container(&node.container, Some(signal))
            .await
        {
            Err(e) if !e.to_string().contains("not running") => {
                Err(docker_error(node.unit.name(), &e))
            }
            _ => Ok(()),
        }
    }

    /// Kills the container through Docker first. After a plain signal, Docker might restart it.
    async fn expect_kill(&self, index: usize) {
        if let Err(e) = self.kill_node(index).await {
            tracing::warn!("{e}");
        }
    }

    async fn restart_node(&self, index: usize, data: DataFate) -> Result<(), HostError> {
        let node = self.node(index)?;
        let name = node.unit.name();
        if data != DataFate::Kept {
            return Err(refused(
                name,
                "Fencepost does not manage its data, so cannot wipe it or roll it back",
            ));
        }
        self.kill_node(index).await?;
        let seen = self.start_in_its_place(node).await?;
        let pid = main_pid(&seen)
            .ok_or_else(|| refused(name, "it exited immediately after the restart"))?;
        node.unit.set_pid(Some(pid));
        node.unit.set_netns(format!("/proc/{pid}/ns/net").into());
        let addrs = running::networks(&seen);
        if addrs.iter().any(|(_, addr)| *addr == node.unit.addr()) {
            return Ok(());
        }
        let reason = format!("it restarted without its address {}", node.unit.addr());
        Err(HostError::Unavailable {
            what: format!("container {name}"),
            reason,
            hint: "give it a fixed address (ipv4_address in the compose file)".into(),
        })
    }

    async fn node_exit(&self, index: usize) -> Option<String> {
        let node = self.node(index).ok()?;
        let seen = self
            .engine
            .inspect_container(&node.container, None::<InspectContainerOptions>);
        let state = seen.await.ok()?.state?;
        (state.running != Some(true)).then(|| docker::in_words(state.exit_code.unwrap_or(-1)))
    }

    async fn snapshot_node(&self, index: usize, _label: &str) -> Result<(), HostError> {
        Err(refused(
            self.node(index)?.unit.name(),
            "Fencepost does not manage its data, so cannot copy it",
        ))
    }

    async fn start_process(&self, spec: ProcessSpec) -> Result<Process, HostError> {
        self.machine.start_process(spec).await
    }

    async fn run_beside(
        &self,
        index: usize,
        command: &[String],
        within: Duration,
    ) -> Result<Ran, HostError> {
        let node = self.node(index)?;
        let exec = Exec {
            working_dir: Some("/"),
            engine: &self.engine,
            container: &node.container,
            run_id: &self.machine.options.run_id,
            spec: &NodeSpec::new(node.unit.name(), "", ""),
            log: self.machine.log_path(UnitId::Node(index)),
        };
        exec.ran(command, within).await
    }

    async fn run_here(&self, command: &[String], within: Duration) -> Result<Ran, HostError> {
        self.machine.run(command, Where::default(), within).await
    }

    fn owns_nodes(&self) -> bool {
        false
    }

    fn logs(&self) -> PathBuf {
        self.machine.options.run_dir.join("logs")
    }

    async fn images(&self) -> Vec<Image> {
        self.nodes.iter().map(|n| n.image.clone()).collect()
    }

    async fn stop(&self) -> Result<(), HostError> {
        self.machine.kill_everything().await?;
        for (index, node) in self.nodes.iter().enumerate() {
            self.keep_log(index, node).await;
        }
        for node in by_address(&self.nodes) {
            mend(&self.engine, &node.container, &self.machine.options.run_id).await?;
        }
        self.machine.register.lock().remove()
    }
}
