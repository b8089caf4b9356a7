//! `Env`, the interface through which a fault finds a run's processes and controls the lock
//! service. The harness implements it, so faults do not depend on a particular service or host.
//!
//! `Env` has three required methods. Everything else is optional. Each capability of a service,
//! such as naming its leader or transferring leadership, has its own trait that a system implements
//! if it can.

use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_history::words;
use serde::{Deserialize, Serialize};

use crate::process::{Proc, ProcId};
use crate::release::Release;

/// The view that a fault has of the current run.
pub trait Env: Send + Sync {
    /// Short id of the run (`[a-z0-9]+`), used in the names of everything that a fault creates.
    fn run_id(&self) -> &str;

    /// Returns every running node and worker, with its current pids. A process that was killed and
    /// not restarted is omitted.
    fn procs(&self) -> Vec<Proc>;

    /// The lease duration that the run's clients request.
    fn ttl(&self) -> Duration;

    /// The worker that currently holds `lock`, according to the last acknowledged grant.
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

    /// Returns `Some` if the nodes are external servers rather than processes on this machine.
    fn elsewhere(&self) -> Option<&dyn Elsewhere> {
        None
    }
}

words! {
    /// An action on an external server, which is not a process on this machine.
    Deed { Pause = "pause", Resume = "resume", Kill = "kill", Start = "start" }
}

/// Controls external servers through the hooks that the user configured.
#[async_trait]
pub trait Elsewhere: Send + Sync {
    fn can(&self, deed: Deed) -> bool;

    async fn act(&self, id: ProcId, deed: Deed) -> Result<(), String>;

    /// Whether the server currently responds. Returns within a few seconds.
    async fn serves(&self, id: ProcId) -> bool;
}

/// The leadership and membership operations that a service supports.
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
    /// The data that it had when it died.
    #[default]
    Kept,
    /// An empty data directory.
    Wiped,
    /// The copy that [`Restart::snapshot`] took.
    Snapshot,
}

/// Restarts a process. The fault itself does the killing, by pid.
#[async_trait]
pub trait Restart: Send + Sync {
    /// Announces that `id` is about to be killed, so that its exit is not reported as a crash.
    fn expect_exit(&self, id: ProcId);

    /// The signal with which `docker stop` would ask the main process of `id` to shut down. `None`
    /// stands for SIGTERM to all of its processes.
    fn stop_signal(&self, _id: ProcId) -> Option<i32> {
        None
    }

    /// Saves a copy of the node's data directory, from which it can be restarted later.
    async fn snapshot(&self, id: ProcId) -> Result<(), String>;

    /// Starts the process with the same name, address and namespace, and returns it with its new
    /// pid. The process is then running, but may not be ready to serve.
    async fn start(&self, id: ProcId, data: Data) -> Result<Proc, String>;
}

/// Reports which node is the leader.
#[async_trait]
pub trait LeaderHint: Send + Sync {
    /// Returns `None` if there is no leader, or if no node responds within about a second.
    async fn leader(&self) -> Option<ProcId>;

    /// Like [`LeaderHint::leader`], with the reason if there is no single leader.
    async fn claims(&self) -> LeaderClaims {
        LeaderClaims::of(self.leader().await.into_iter().collect())
    }

    /// Returns the one of `nodes` that claims to lead. An implementation may ask only these nodes,
    /// so that a paused server does not delay the result.
    async fn leader_among(&self, nodes: &[ProcId]) -> Option<ProcId> {
        self.claims().await.leader_among(nodes)
    }
}

/// What the servers report about their leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderClaims {
    /// The only claimant, or the one that the service names as its leader.
    pub leader: Option<ProcId>,
    /// Every server that claims to lead.
    pub claimants: Vec<ProcId>,
    /// Why some servers could not be asked, such as a timeout.
    pub error: Option<String>,
}

impl LeaderClaims {
    pub fn of(claimants: Vec<ProcId>) -> LeaderClaims {
        LeaderClaims {
            leader: claimants.first().copied().filter(|_| claimants.len() == 1),
            claimants,
            error: None,
        }
    }

    /// The leader if it is one of `nodes`, or else the only one of them that claims to lead.
    pub fn leader_among(mut self, nodes: &[ProcId]) -> Option<ProcId> {
        self.claimants.retain(|node| nodes.contains(node));
        let named = self.leader.filter(|leader| nodes.contains(leader));
        named.or(LeaderClaims::of(self.claimants).leader)
    }

    /// Why no single server leads, as a phrase.
    pub fn why_none(&self) -> String {
        let names: Vec<String> = self.claimants.iter().map(ProcId::to_string).collect();
        match (names.len(), &self.error) {
            (2, _) => format!("{} both claim to lead", names.join(" and ")),
            (3.., _) => format!("{} all claim to lead", names.join(", ")),
            (_, Some(error)) => error.clone(),
            (_, None) => "no node is currently the leader".into(),
        }
    }
}

/// Transfers leadership gracefully.
#[async_trait]
pub trait TransferLeader: Send + Sync {
    /// Asks the leader to transfer leadership to `to`. If `to` is `None`, the service chooses.
    async fn transfer(&self, to: Option<ProcId>) -> Result<(), String>;
}

/// Can make a replica the primary.
#[async_trait]
pub trait Promote: Send + Sync {
    /// Promotes `to`, without involving the old primary. If `to` is `None`, the service chooses.
    async fn promote(&self, to: Option<ProcId>) -> Result<(), String>;
}

/// A member of a cluster, as a server lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// The service's id for the member. A replacement on the same node gets a different id.
    pub id: u64,
    pub node: ProcId,
    /// Whether the member is a voter. It is not while it joins or leaves the cluster.
    pub votes: bool,
}

/// Replaces a dead cluster member with a new one.
///
/// Each method sends a request to the server on node `via`. The caller retries it, possibly at
/// another server, until it succeeds, so every method must be idempotent.
#[async_trait]
pub trait Membership: Send + Sync {
    /// Lists the members. Fails unless the server is part of a quorum.
    async fn members(&self, via: ProcId) -> Result<Vec<Member>, String>;

    /// Makes the membership changes that the service requires before the replacement of `old`
    /// starts, and configures that node to start as the replacement.
    async fn make_room(&self, via: ProcId, old: Member) -> Result<(), String>;

    /// Makes the running replacement of `old` a voter.
    async fn admit(&self, via: ProcId, old: Member) -> Result<(), String>;
}

/// The format versions of a server's data and messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct Format {
    /// The version that the cluster currently uses.
    pub in_force: u32,
    /// The newest version that the server supports.
    pub newest: u32,
}

impl std::fmt::Display for Format {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "format {}, knows {}", self.in_force, self.newest)
    }
}

/// Reconfigures a running service: adds members, redistributes lock names and upgrades the format.
/// As with [`Membership`], calls are retried and must be idempotent.
#[async_trait]
pub trait Admin: Send + Sync {
    /// Adds running standby nodes to the cluster.
    async fn add(&self, via: ProcId, nodes: &[ProcId]) -> Result<(), String>;

    /// Returns the number of buckets of lock names in each group. Fails while a bucket is still
    /// being moved.
    async fn buckets(&self, via: ProcId) -> Result<Vec<u64>, String>;

    /// Starts to redistribute all buckets across these groups.
    async fn spread(&self, via: ProcId, groups: &[usize]) -> Result<(), String>;

    /// Returns the server's format versions. Fails unless the server is serving requests.
    async fn format(&self, node: ProcId) -> Result<Format, String>;

    /// Makes the node support formats up to `newest` from its next start, as a new release would.
    async fn choose_format(&self, node: ProcId, newest: u32) -> Result<(), String>;

    /// Activates the newest format that the servers support.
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
    /// Returns the server's version within a few seconds. Fails unless the server is serving, which
    /// means that it has loaded its data and is part of a quorum if the service has one.
    async fn version(&self, id: ProcId) -> Result<String, String>;
}

/// Provides other releases of a node's program.
#[async_trait]
pub trait Releases: Send + Sync {
    /// Makes the node run this release from its next start. The running process is not affected.
    async fn choose(&self, id: ProcId, release: &Release) -> Result<(), String>;
}

/// Knows where a node keeps its data.
pub trait DataDir: Send + Sync {
    /// The data directory's path *inside the node's mount namespace*. The controller reaches it
    /// through `/proc/PID/root`.
    fn data_dir(&self, id: ProcId) -> Option<PathBuf>;

    /// The files that the node has written to its container's own layer, outside every volume.
    fn files_in_container(
        &self,
        _id: ProcId,
    ) -> Pin<Box<dyn Future<Output = Vec<PathBuf>> + Send + '_>> {
        Box::pin(std::future::ready(Vec::new()))
    }
}
