//! Runs nodes and workers on the machines of a Docker Swarm (`--on swarm`), on an overlay network
//! that belongs to the run (docs/guides/docker.md).
//!
//! Each machine's Docker engine has an [`agent`], a Fencepost process that manages containers there
//! as `--on docker` does. This module only forwards each call to the right agent. The controller
//! and the reference store stay on this machine.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_history::run::MachineFacts;
use futures_util::future::{join_all, try_join_all};
use parking_lot::Mutex;
use tokio::sync::{OnceCell, watch};
use tokio::time::timeout;

use self::call::Call;
use self::peer::Peer;
use self::service::Member;
use super::command::Where;
use super::images::{self, Image};
use super::machine::Machine;
use super::register::Registration;
use super::{
    Amend, DataFate, Host, HostError, HostKind, HostOptions, Lost, NodeSpec, OwnImage, Process,
    ProcessSpec, Ran, Site, Unit, UnitId, docker,
};

pub mod agent;
mod call;
mod clear;
mod peer;
mod pipes;
mod service;
mod start;
pub mod task;
mod tls;

pub use self::call::Brief;
pub use self::clear::{heal, runs};

/// An environment variable that overrides the agents' image, which is by default the one that
/// `fencepost images build agent` builds.
const IMAGE_VAR: &str = "FENCEPOST_AGENT_IMAGE";

pub(super) struct Swarm {
    engine: bollard::Docker,
    machine: Machine,
    brief: Brief,
    members: Vec<Member>,
    /// The connections to the agents. The agents start on first use and not in `open`, so that
    /// `stop` can clean up after a failed or interrupted start.
    peers: OnceCell<Vec<Arc<Peer>>>,
    nodes: Mutex<BTreeMap<usize, (Arc<Unit>, NodeSpec)>>,
    /// The exit status of each worker.
    exits: Mutex<BTreeMap<UnitId, watch::Receiver<Option<ExitStatus>>>>,
    stopped: OnceCell<()>,
}

impl Swarm {
    pub(crate) async fn open(options: HostOptions) -> Result<Self, HostError> {
        let engine = docker::supported_engine().await?;
        let mut members = service::members(&engine).await?;
        // This machine's engine is always `engine:0`. If it accepts no tasks, its agent is reported
        // missing.
        let others = members.split_off(members.len().min(1));
        members.extend(others.into_iter().filter(|m| m.ready));
        docker::can_plug()?;
        let image = match std::env::var(IMAGE_VAR) {
            Ok(name) => docker::build::named(&engine, &name, &options.say).await?,
            Err(_) => docker::build::agent(&engine, &options.say).await?,
        };
        let brief = Brief {
            run_id: options.run_id.clone(),
            image: image.name,
            engines: members.iter().map(|m| m.id.clone()).collect(),
        };
        let register = Registration::create(&options.run_id, HostKind::Swarm)?;
        let base = docker::create_overlay(&engine, &brief.run_id, clear::record(&brief)).await;
        let site = call::site(base.inspect_err(|_| drop(register.remove()))?);
        Ok(Self {
            machine: Machine::new(options, site, docker::bridge_name(&brief.run_id), register),
            engine,
            brief,
            members,
            peers: OnceCell::new(),
            nodes: Mutex::default(),
            exits: Mutex::default(),
            stopped: OnceCell::new(),
        })
    }

    fn engine_of(&self, id: UnitId) -> Result<usize, HostError> {
        let names: Vec<&str> = self.members.iter().map(|m| m.name.as_str()).collect();
        self.machine.options.placement.of(id, &names)
    }

    async fn peer(&self, id: UnitId) -> Result<&Arc<Peer>, HostError> {
        let index = self.engine_of(id)?;
        Ok(&self.peers.get_or_try_init(|| self.start()).await?[index])
    }

    async fn start(&self) -> Result<Vec<Arc<Peer>>, HostError> {
        let peers = start::agents(&self.engine, &self.brief, &self.machine).await?;
        // Create all workers' namespaces concurrently, before their start timeout begins.
        let mut rooms = Vec::new();
        for id in (0..self.machine.options.workers).map(UnitId::Worker) {
            rooms.push(peers[self.engine_of(id)?].call::<()>(Call::Room(id)));
        }
        try_join_all(rooms).await?;
        Ok(peers)
    }

    fn started(&self) -> &[Arc<Peer>] {
        self.peers.get().map_or(&[], Vec::as_slice)
    }

    async fn at_node<T: serde::de::DeserializeOwned>(
        &self,
        index: usize,
        call: Call,
    ) -> Result<T, HostError> {
        self.peer(UnitId::Node(index)).await?.call(call).await
    }

    fn node(&self, index: usize) -> Result<(Arc<Unit>, NodeSpec), HostError> {
        let id = UnitId::Node(index);
        self.nodes
            .lock()
            .get(&index)
            .cloned()
            .ok_or(HostError::NoSuchUnit { id })
    }

    fn unit(&self, id: UnitId, name: String, peer: &Peer) -> Arc<Unit> {
        Arc::new(Unit::new(id, name, self.site().addr(id), None).with_agent(peer.agent.clone()))
    }

    async fn end(&self) -> Result<(), HostError> {
        let stopped = join_all(self.started().iter().map(|peer| peer.dismiss())).await;
        self.machine.kill_everything().await?;
        let each = self.started().iter().zip(&self.brief.engines);
        let dismissed: Vec<String> = each
            .filter(|(peer, _)| peer.lost().is_none())
            .map(|(_, id)| id.clone())
            .collect();
        clear::after_run(&self.engine, &self.brief, &dismissed).await?;
        self.machine.register.lock().remove()?;
        match self.lost() {
            Some(_) => Ok(()),
            None => stopped.into_iter().collect(),
        }
    }
}

#[async_trait]
impl Host for Swarm {
    fn site(&self) -> &Site {
        &self.machine.site
    }

    async fn start_node(&self, index: usize, mut spec: NodeSpec) -> Result<Arc<Unit>, HostError> {
        if let Some(name) = &self.machine.options.image {
            spec.image = Some(OwnImage::Named(name.clone()));
        } else if spec.program == "fencepost" {
            spec.image
                .get_or_insert(OwnImage::Named(self.brief.image.clone()));
        }
        let peer = self.peer(UnitId::Node(index)).await?;
        let unit = self.unit(UnitId::Node(index), spec.name.clone(), peer);
        peer.watch(
            &unit,
            peer.call(Call::StartNode(index, spec.clone())).await?,
        );
        self.nodes.lock().insert(index, (unit.clone(), spec));
        Ok(unit)
    }

    async fn kill_node(&self, index: usize) -> Result<(), HostError> {
        self.at_node(index, Call::KillNode(index)).await
    }

    async fn restart_node(&self, index: usize, data: DataFate) -> Result<(), HostError> {
        let (unit, _) = self.node(index)?;
        let peer = self.peer(unit.id()).await?;
        peer.watch(&unit, peer.call(Call::RestartNode(index, data)).await?);
        Ok(())
    }

    async fn amend_node(&self, index: usize, change: Amend<'_>) -> Result<(), HostError> {
        let (unit, mut spec) = self.node(index)?;
        change(&mut spec);
        self.at_node::<()>(index, Call::AmendNode(index, spec.clone()))
            .await?;
        self.nodes.lock().insert(index, (unit, spec));
        Ok(())
    }

    async fn node_exit(&self, index: usize) -> Option<String> {
        self.at_node(index, Call::NodeExit(index)).await.ok()?
    }

    async fn snapshot_node(&self, index: usize, label: &str) -> Result<(), HostError> {
        self.at_node(index, Call::SnapshotNode(index, label.into()))
            .await
    }

    async fn start_process(&self, mut spec: ProcessSpec) -> Result<Process, HostError> {
        let (id, peer) = (spec.id, self.peer(spec.id).await?);
        if id == UnitId::Witness {
            return self.machine.start_process(spec).await;
        }
        if std::env::current_exe().is_ok_and(|own| own == spec.program) {
            spec.program = images::OURSELVES.into();
        }
        // Wait for the previous process's exit. Reported later, it would be mistaken for the new
        // one's.
        let before = self.exits.lock().remove(&id);
        if let Some(mut exit) = before {
            let _ = timeout(call::SILENCE, exit.changed()).await;
        }
        let (stdin, asked) = pipes::pipe().map_err(HostError::io(id))?;
        let (said, stdout) = pipes::pipe().map_err(HostError::io(id))?;
        let agent = peer.agent.clone();
        let (pid, wire) = match agent.begin(&Call::StartProcess(spec)).await {
            Ok(started) => started,
            Err(why) => return Err(peer.failed(why).await),
        };
        tokio::spawn(async move { agent.unless_lost(pipes::carry(wire, asked, said)).await });
        let unit = self.unit(id, id.file_name(), peer);
        let exit = peer.watch(&unit, pid);
        self.exits.lock().insert(id, exit.clone());
        Ok(Process {
            exit,
            unit,
            stdin,
            stdout,
        })
    }

    async fn run_beside(
        &self,
        index: usize,
        command: &[String],
        within: Duration,
    ) -> Result<Ran, HostError> {
        self.at_node(index, Call::RunBeside(index, command.into(), within))
            .await
    }

    async fn run_here(&self, command: &[String], within: Duration) -> Result<Ran, HostError> {
        self.machine.run(command, Where::default(), within).await
    }

    fn logs(&self) -> PathBuf {
        self.machine.options.run_dir.join("logs")
    }

    async fn fetch_image(&self, spec: &NodeSpec) -> Result<(), HostError> {
        let each = self
            .started()
            .iter()
            .map(|peer| peer.call::<()>(Call::FetchImage(spec.clone())));
        try_join_all(each).await.map(drop)
    }

    /// Lists the images per engine, because separately built images may contain different packages.
    async fn images(&self) -> Vec<Image> {
        let mut all = Vec::new();
        for peer in self.started() {
            for image in peer
                .call::<Vec<Image>>(Call::Images)
                .await
                .unwrap_or_default()
            {
                let name = format!("{} on {:?}", image.name, peer.agent);
                all.push(Image { name, ..image });
            }
        }
        all
    }

    async fn machines(&self) -> Result<Vec<MachineFacts>, HostError> {
        // Start the agents, which have not been used yet if the run has no nodes and no reference
        // store.
        self.peer(UnitId::Witness).await?;
        let facts = |m: &Member| MachineFacts {
            name: m.name.clone(),
            cores: m.cores,
            parts: Vec::new(),
        };
        let mut all: Vec<MachineFacts> = self.members.iter().map(facts).collect();
        all[0].parts.push("controller".into());
        let nodes = (0..self.nodes.lock().len()).map(UnitId::Node);
        for id in nodes.chain((0..self.machine.options.workers).map(UnitId::Worker)) {
            all[self.engine_of(id)?].parts.push(id.to_string());
        }
        Ok(all)
    }

    fn lost(&self) -> Option<Lost> {
        let each = self.started().iter().zip(&self.members);
        let lost = each.filter_map(|(peer, member)| Some((peer.lost()?, &member.name)));
        let ((heard, why), name) = lost.min_by_key(|((heard, _), _)| *heard)?;
        let what = format!(
            "the agent on {name} was lost ({why}): the later behaviour of its nodes, workers and faults is unknown"
        );
        Some(Lost { heard, what })
    }

    async fn stop(&self) -> Result<(), HostError> {
        self.stopped.get_or_try_init(|| self.end()).await.copied()
    }
}
