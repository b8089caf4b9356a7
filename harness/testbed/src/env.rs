//! Gives faults access to the testbed, by implementing the `Env` trait of the `nemesis` crate. A
//! fault uses it to find the processes, to ask which server leads, or to restart a server, for
//! example.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_nemesis::env::{
    Admin, Data, DataDir, Elsewhere, LeaderHint, Membership, Promote, Releases, Restart,
    ServerClock, ServerVersion, TransferLeader,
};
use fencepost_nemesis::release::Release;
use fencepost_nemesis::{Env, Proc, ProcId};
use fencepost_systems::host::{DataFate, Host, NodeSpec, OwnImage, Unit};
use fencepost_systems::images;
use fencepost_systems::system::Service;
use parking_lot::Mutex;

use crate::record::events::Ended;
use crate::server_logs::ServerLogs;

/// The label of the snapshot that a restart fault restores.
const SNAPSHOT: &str = "fault";
/// How long to wait for the host to report a server's exit status.
const EXIT_STATUS: Duration = Duration::from_secs(2);

#[async_trait]
pub trait Workers: Send + Sync {
    fn procs(&self) -> Vec<Proc>;
    fn holder(&self, lock: Option<&str>) -> Option<u32>;
    fn waiter(&self, lock: Option<&str>) -> Option<u32>;
    fn expect_exit(&self, worker: usize);
    async fn start(&self, worker: usize) -> Result<(), String>;
}

pub struct FaultEnv {
    pub run_id: String,
    pub ttl: Duration,
    pub host: Arc<dyn Host>,
    pub nodes: Vec<Arc<Unit>>,
    pub ports: Vec<Option<u16>>,
    pub service: Service,
    pub workers: Option<Box<dyn Workers>>,
    pub logs: ServerLogs,
    /// The nodes that a fault has killed.
    pub down: Mutex<BTreeSet<u32>>,
}

impl FaultEnv {
    fn node(&self, index: usize) -> Option<Proc> {
        let unit = self.nodes.get(index)?;
        unit.proc(self.ports.get(index).copied().flatten())
    }

    /// The nodes that have exited, although no fault has killed them.
    pub fn dead_nodes(&self) -> Vec<usize> {
        // The lock is held throughout, because a restarted node runs before it leaves `down`.
        let down = self.down.lock();
        let is_dead = |n: &usize| self.node(*n).is_none() && !down.contains(&(*n as u32));
        (0..self.nodes.len()).filter(is_dead).collect()
    }

    /// The exit status of a node that has just exited, with the start of its stack dump or else its
    /// last output.
    pub async fn exit_of(&self, node: usize, noticed: Instant) -> Ended {
        let how = self.host.node_exit_within(node, EXIT_STATUS).await;
        let mut ended = self.ended(node, how.unwrap_or_else(|| "cause unknown".into()));
        ended.log = self.logs.crash_dump(node, noticed).unwrap_or(ended.log);
        ended
    }

    /// Builds the record of a node that has stopped serving. `how` is the cause.
    pub fn ended(&self, node: usize, how: String) -> Ended {
        self.logs.measure();
        Ended {
            node: ProcId::Node(node as u32).to_string(),
            name: (self.nodes.get(node)).map_or_else(String::new, |unit| unit.name().into()),
            how,
            log: self.logs.last_lines(node),
        }
    }
}

impl Env for FaultEnv {
    fn run_id(&self) -> &str {
        &self.run_id
    }

    fn procs(&self) -> Vec<Proc> {
        let nodes = (0..self.nodes.len()).filter_map(|n| self.node(n));
        let workers = self.workers.iter().flat_map(|workers| workers.procs());
        nodes.chain(workers).collect()
    }

    fn ttl(&self) -> Duration {
        self.ttl
    }

    fn holder(&self, lock: Option<&str>) -> Option<ProcId> {
        self.workers.as_ref()?.holder(lock).map(ProcId::Worker)
    }

    fn waiter(&self, lock: Option<&str>) -> Option<ProcId> {
        self.workers.as_ref()?.waiter(lock).map(ProcId::Worker)
    }

    fn restart(&self) -> Option<&dyn Restart> {
        Some(self)
    }

    fn leader_hint(&self) -> Option<&dyn LeaderHint> {
        self.service.leader_hint.as_deref()
    }

    fn transfer_leader(&self) -> Option<&dyn TransferLeader> {
        self.service.transfer_leader.as_deref()
    }

    fn promote(&self) -> Option<&dyn Promote> {
        self.service.promote.as_deref()
    }

    fn server_clock(&self) -> Option<&dyn ServerClock> {
        self.service.server_clock.as_deref()
    }

    fn admin(&self) -> Option<&dyn Admin> {
        self.service.admin.as_deref()
    }

    fn membership(&self) -> Option<&dyn Membership> {
        self.service.membership.as_deref()
    }

    fn server_version(&self) -> Option<&dyn ServerVersion> {
        self.service.server_version.as_deref()
    }

    fn releases(&self) -> Option<&dyn Releases> {
        Some(self)
    }

    fn data_dir(&self) -> Option<&dyn DataDir> {
        Some(self)
    }

    fn elsewhere(&self) -> Option<&dyn Elsewhere> {
        self.service.elsewhere.as_deref()
    }
}

impl DataDir for FaultEnv {
    fn data_dir(&self, id: ProcId) -> Option<PathBuf> {
        match id {
            ProcId::Node(n) => Some(self.host.node_data_dir(n as usize).into()),
            ProcId::Worker(_) => None,
        }
    }

    fn files_in_container(
        &self,
        id: ProcId,
    ) -> Pin<Box<dyn Future<Output = Vec<PathBuf>> + Send + '_>> {
        match id {
            ProcId::Node(n) => self.host.files_in_container(n as usize),
            ProcId::Worker(_) => Box::pin(std::future::ready(Vec::new())),
        }
    }
}

#[async_trait]
impl Restart for FaultEnv {
    fn expect_exit(&self, id: ProcId) {
        match (id, &self.workers) {
            (ProcId::Worker(w), Some(workers)) => workers.expect_exit(w as usize),
            (ProcId::Worker(_), None) => {}
            (ProcId::Node(n), _) => {
                self.down.lock().insert(n);
                let host = self.host.clone();
                tokio::spawn(async move { host.expect_kill(n as usize).await });
            }
        }
    }

    fn stop_signal(&self, id: ProcId) -> Option<i32> {
        match id {
            ProcId::Node(n) => self.nodes.get(n as usize)?.stop_signal(),
            ProcId::Worker(_) => None,
        }
    }

    async fn snapshot(&self, id: ProcId) -> Result<(), String> {
        match id {
            ProcId::Node(n) => self
                .host
                .snapshot_node(n as usize, SNAPSHOT)
                .await
                .map_err(|e| e.to_string()),
            ProcId::Worker(_) => Err(format!("{id} keeps no data")),
        }
    }

    async fn start(&self, id: ProcId, data: Data) -> Result<Proc, String> {
        let gone = || format!("{id} exited again immediately; see its log");
        let n = match id {
            ProcId::Worker(w) => {
                let workers = self.workers.as_ref().ok_or("there are no workers")?;
                workers.start(w as usize).await?;
                let mut procs = workers.procs().into_iter();
                return procs.find(|p| p.id == id).ok_or_else(gone);
            }
            ProcId::Node(n) => n,
        };
        let fate = match data {
            Data::Kept => DataFate::Kept,
            Data::Wiped => DataFate::Wiped,
            Data::Snapshot => DataFate::Snapshot(SNAPSHOT.into()),
        };
        self.logs.note_restart(n as usize);
        self.host
            .restart_node(n as usize, fate)
            .await
            .map_err(|e| e.to_string())?;
        self.down.lock().remove(&n);
        self.node(n as usize).ok_or_else(gone)
    }
}

#[async_trait]
impl Releases for FaultEnv {
    async fn choose(&self, id: ProcId, release: &Release) -> Result<(), String> {
        let ProcId::Node(n) = id else {
            return Err(format!("{id} is not a server"));
        };
        // A release without an image was already rejected before the load began.
        let change = |spec: &mut NodeSpec| {
            if let Some(other) = node_in(spec, release) {
                *spec = other;
            }
        };
        let amended = self.host.amend_node(n as usize, &change).await;
        amended.map_err(|e| e.to_string())
    }
}

/// A copy of `node` that runs `release` of the service, or `None` if no image has that release.
pub fn node_in(node: &NodeSpec, release: &Release) -> Option<NodeSpec> {
    let mut node = node.clone();
    node.image = release.image.clone().map(OwnImage::Named);
    if node.image.is_none() {
        node.recipe = images::recipe_in(&node.recipe, &release.number)?
            .name
            .into();
    }
    Some(node)
}
