//! `Env`, the interface through which a fault finds a run's processes and controls the lock
//! service. The harness implements it, so faults do not depend on a particular service or host.
//!
//! `Env` has three required methods. Everything else is optional. Each capability of a service,
//! such as naming its leader or transferring leadership, has its own trait that a system implements
//! if it can.

use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_history::words;
use serde::{Deserialize, Serialize};

use crate::process::{Proc, ProcId};
use crate::release::Release;

/// A run as faults see it.
pub trait Env: Send + Sync {
    /// Short id of the run (`[a-z0-9]+`), used in the names of everything that a fault creates.
    fn run_id(&self) -> &str;

    /// Every node and worker that runs now, with current pids. A process that was killed
    /// and not started again is left out.
    fn procs(&self) -> Vec<Proc>;

    /// The lease that the run asks for.
    fn ttl(&self) -> Duration;

    /// The worker that holds `lock` now, as its last acknowledged grant says.
    fn holder(&self, _lock: Option<&str>) -> Option<ProcId> {
        None
    }

    /// A worker whose acquire of `lock` is pending.
    fn waiter(&self, _lock: Option<&str>) -> Option<ProcId> {
        None
    }

    fn restart(&self) -> Option<&dyn Restart> {
        None
    }

    fn leader_hint(&self) -> Option<&dyn LeaderHint> {
        None
    }

    fn transfer_leader(&self) -> Option<&dyn TransferLeader> {
        None
    }

    fn promote(&self) -> Option<&dyn Promote> {
        None
    }

    fn server_clock(&self) -> Option<&dyn ServerClock> {
        None
    }

    fn membership(&self) -> Option<&dyn Membership> {
        None
    }

    fn admin(&self) -> Option<&dyn Admin> {
        None
    }

    fn server_version(&self) -> Option<&dyn ServerVersion> {
        None
    }

    fn releases(&self) -> Option<&dyn Releases> {
        None
    }

    fn data_dir(&self) -> Option<&dyn DataDir> {
        None
    }

    /// Given where the nodes are no processes of this machine.
    fn elsewhere(&self) -> Option<&dyn Elsewhere> {
        None
    }
}

words! {
    /// What can be done to a server that is no process of this machine.
    Deed { Pause = "pause", Resume = "resume", Kill = "kill", Start = "start" }
}

/// Reaches servers elsewhere, by what their owner gave for it.
#[async_trait]
pub trait Elsewhere: Send + Sync {
    fn can(&self, deed: Deed) -> bool;

    async fn act(&self, id: ProcId, deed: Deed) -> Result<(), String>;

    /// Whether the server answers now; within seconds.
    async fn serves(&self, id: ProcId) -> bool;
}

/// Which of the capabilities that concern its leader and its members a service has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Abilities {
    pub leader_hint: bool,
    pub transfer_leader: bool,
    pub promote: bool,
    pub membership: bool,
    pub admin: bool,
}

impl Abilities {
    pub fn of(env: &dyn Env) -> Self {
        Abilities {
            leader_hint: env.leader_hint().is_some(),
            transfer_leader: env.transfer_leader().is_some(),
            promote: env.promote().is_some(),
            membership: env.membership().is_some(),
            admin: env.admin().is_some(),
        }
    }
}

/// What a restarted process finds on its disk.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Data {
    /// As it was when it died.
    #[default]
    Kept,
    /// Empty.
    Wiped,
    /// As it was when [`Restart::snapshot`] was taken.
    Snapshot,
}

/// Can start a process again. The kill itself is done by pid, by the fault.
#[async_trait]
pub trait Restart: Send + Sync {
    /// Says that `id` is about to be killed, so that its exit counts as expected.
    fn expect_exit(&self, id: ProcId);

    /// Keeps a copy of its data directory for a later start from it.
    async fn snapshot(&self, id: ProcId) -> Result<(), String>;

    /// Starts it with the same name, address and namespace. Returns when it runs (not
    /// necessarily when it is ready to serve), with its new pid.
    async fn start(&self, id: ProcId, data: Data) -> Result<Proc, String>;
}

/// Knows which node leads.
#[async_trait]
pub trait LeaderHint: Send + Sync {
    /// `None` when no node leads or none answers within a second or so.
    async fn leader(&self) -> Option<ProcId>;
}

/// Can hand leadership over in order.
#[async_trait]
pub trait TransferLeader: Send + Sync {
    /// Asks the leader to hand over to `to` (the system's choice when `None`).
    async fn transfer(&self, to: Option<ProcId>) -> Result<(), String>;
}

/// Can make a replica the primary.
#[async_trait]
pub trait Promote: Send + Sync {
    /// Promotes `to` (the system's choice when `None`). Needs no consent of the old primary.
    async fn promote(&self, to: Option<ProcId>) -> Result<(), String>;
}

/// A member of a cluster, as a server lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// What the service calls it. Its successor on the same node has another.
    pub id: u64,
    pub node: ProcId,
    /// Not while it joins or leaves.
    pub votes: bool,
}

/// Can put a new member in the place of a dead one. Each call asks the server of node `via`, and is
/// repeated, there or at another, until it succeeds: so it must do no harm where an earlier one
/// took effect.
#[async_trait]
pub trait Membership: Send + Sync {
    /// The members; an error unless that server is part of a quorum.
    async fn members(&self, via: ProcId) -> Result<Vec<Member>, String>;

    /// Does what the service wants done before the successor of `old` runs, and sets that node up
    /// to start as such.
    async fn make_room(&self, via: ProcId, old: Member) -> Result<(), String>;

    /// Gives the successor of `old`, which runs, its vote.
    async fn admit(&self, via: ProcId, old: Member) -> Result<(), String>;
}

/// The versions of what a server writes and sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct Format {
    /// What its cluster uses.
    pub in_force: u32,
    /// The last one that its program knows.
    pub newest: u32,
}

impl std::fmt::Display for Format {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "format {}, knows {}", self.in_force, self.newest)
    }
}

/// Can grow, share its names out anew and change its format while it serves. Calls are repeated as
/// those of [`Membership`] are.
#[async_trait]
pub trait Admin: Send + Sync {
    /// Makes members of nodes that run and wait for it.
    async fn add(&self, via: ProcId, nodes: &[ProcId]) -> Result<(), String>;

    /// How many buckets of names each group keeps; an error while any that was asked to move has
    /// not arrived.
    async fn buckets(&self, via: ProcId) -> Result<Vec<u64>, String>;

    /// Begins to deal all buckets out over these groups.
    async fn spread(&self, via: ProcId, groups: &[usize]) -> Result<(), String>;

    /// An error unless the server serves.
    async fn format(&self, node: ProcId) -> Result<Format, String>;

    /// From its next start on the node is a release whose newest format is this.
    async fn choose_format(&self, node: ProcId, newest: u32) -> Result<(), String>;

    /// Puts the servers' newest format in force.
    async fn raise_format(&self, via: ProcId) -> Result<(), String>;
}

/// Can read a server's own clock through the service.
#[async_trait]
pub trait ServerClock: Send + Sync {
    /// Wall clock of the server: time since the Unix epoch.
    async fn server_time(&self, id: ProcId) -> Result<Duration, String>;
}

/// Can ask a server for its version.
#[async_trait]
pub trait ServerVersion: Send + Sync {
    /// An error unless it serves: has read its data, and is part of a quorum where there is one.
    /// Within seconds.
    async fn version(&self, id: ProcId) -> Result<String, String>;
}

/// Has other releases of a node's program.
#[async_trait]
pub trait Releases: Send + Sync {
    /// From its next start on the node is this release. What runs is left alone.
    async fn choose(&self, id: ProcId, release: &Release) -> Result<(), String>;
}

/// Knows where a node keeps its data.
pub trait DataDir: Send + Sync {
    /// The directory as seen *inside the node's mount namespace*; reached from here through
    /// `/proc/PID/root`.
    fn data_dir(&self, id: ProcId) -> Option<PathBuf>;
}
