//! Gives faults access to a run, by implementing the `Env` trait of the `nemesis` crate. A fault
//! uses it to find the run's processes and a lock's holder, or to restart a server, for example.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_nemesis::env::{
    Admin, Data, DataDir, Elsewhere, LeaderHint, Membership, Promote, Releases, Restart,
    ServerClock, ServerVersion, TransferLeader,
};
use fencepost_nemesis::release::Release;
use fencepost_nemesis::{Env, Proc, ProcId};
use parking_lot::Mutex;

use super::core::{Command, CoreHandle, Holders};
use super::launch::Launcher;
use super::releases;
use crate::host::{DataFate, Host, NodeSpec, Unit};
use crate::system::Service;

/// Label of the copy that a restart from a snapshot goes back to.
const SNAPSHOT: &str = "fault";

pub(crate) struct RunEnv {
    pub run_id: String,
    pub ttl: Duration,
    pub host: Arc<dyn Host>,
    pub nodes: Vec<Arc<Unit>>,
    /// TCP port of each node.
    pub ports: Vec<Option<u16>>,
    pub workers: Arc<Launcher>,
    pub service: Service,
    pub holders: Arc<Holders>,
    pub core: CoreHandle,
    /// Nodes that a fault has killed.
    pub down: Mutex<BTreeSet<u32>>,
}

impl RunEnv {
    fn node(&self, index: usize) -> Option<Proc> {
        let unit = self.nodes.get(index)?;
        unit.proc(self.ports.get(index).copied().flatten())
    }

    /// The nodes that have ended without a fault's doing.
    pub(crate) fn dead_nodes(&self) -> Vec<usize> {
        // Held throughout: a node that a fault starts again is alive before it is no longer noted
        // as down.
        let down = self.down.lock();
        let dead =
            |(n, u): &(usize, &Arc<Unit>)| u.proc(None).is_none() && !down.contains(&(*n as u32));
        self.nodes
            .iter()
            .enumerate()
            .filter(dead)
            .map(|(n, _)| n)
            .collect()
    }
}

impl Env for RunEnv {
    fn run_id(&self) -> &str {
        &self.run_id
    }

    fn procs(&self) -> Vec<Proc> {
        let nodes = (0..self.nodes.len()).filter_map(|n| self.node(n));
        nodes.chain(self.workers.procs()).collect()
    }

    fn ttl(&self) -> Duration {
        self.ttl
    }

    fn holder(&self, lock: Option<&str>) -> Option<ProcId> {
        self.holders.holder(lock).map(ProcId::Worker)
    }

    fn waiter(&self, lock: Option<&str>) -> Option<ProcId> {
        self.holders.waiter(lock).map(ProcId::Worker)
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

impl DataDir for RunEnv {
    fn data_dir(&self, id: ProcId) -> Option<PathBuf> {
        match id {
            ProcId::Node(n) => Some(self.host.site().node_data_dir(n as usize).into()),
            ProcId::Worker(_) => None,
        }
    }
}

#[async_trait]
impl Restart for RunEnv {
    fn expect_exit(&self, id: ProcId) {
        match id {
            ProcId::Worker(w) => self.core.tell(Command::ExpectExit { worker: w as usize }),
            ProcId::Node(n) => {
                self.down.lock().insert(n);
                let host = self.host.clone();
                tokio::spawn(async move { host.expect_kill(n as usize).await });
            }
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
                self.workers.start(w as usize, &self.core).await?;
                return self.workers.procs().find(|p| p.id == id).ok_or_else(gone);
            }
            ProcId::Node(n) => n,
        };
        let fate = match data {
            Data::Kept => DataFate::Kept,
            Data::Wiped => DataFate::Wiped,
            Data::Snapshot => DataFate::Snapshot(SNAPSHOT.into()),
        };
        self.host
            .restart_node(n as usize, fate)
            .await
            .map_err(|e| e.to_string())?;
        self.down.lock().remove(&n);
        self.node(n as usize).ok_or_else(gone)
    }
}

#[async_trait]
impl Releases for RunEnv {
    async fn choose(&self, id: ProcId, release: &Release) -> Result<(), String> {
        let ProcId::Node(n) = id else {
            return Err(format!("{id} is not a server"));
        };
        // A release that no image has was refused before the load.
        let change = |spec: &mut NodeSpec| {
            if let Some(other) = releases::node_in(spec, release) {
                *spec = other;
            }
        };
        let amended = self.host.amend_node(n as usize, &change).await;
        amended.map_err(|e| e.to_string())
    }
}
