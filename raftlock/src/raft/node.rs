//! Starts and stops all Raft groups of one node. At startup, it recovers each group from its
//! snapshot and the log. At shutdown, it first hands the groups that it leads to other replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::engine::{Engine, Parts};
use super::links::Links;
use super::replica::{self, Input};
use super::snapshot::SnapshotFile;
use super::tend::Tender;
use super::{PeerBook, Replica, ReplicaStatus, records, server};
use crate::backup::Backup;
use crate::chance;
use crate::consensus::{Log, Raft, SnapshotMeta};
use crate::group::{Applier, Driver, Group, Shared};
use crate::host::{self, sleep, timeout};
use crate::machine::Machine;
use crate::transport::Transport;
use crate::wal::{Dir, Flusher, RESTORE, Record};

/// Why a node cannot run.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// Its files cannot be used.
    #[error("cannot recover group {group}: {source}")]
    Recover {
        /// The group.
        group: u32,
        /// The underlying error.
        source: io::Error,
    },
    /// The peer port cannot be bound.
    #[error("cannot listen for peers on {addr}: {source}; choose another peer address")]
    Listen {
        /// The address.
        addr: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// The configured peers differ from the replicas that formed the cluster.
    #[error(
        "the configured peers are replicas {configured:?}, but this directory's cluster was \
         formed of {formed:?}; list the same replicas (addresses may change), or restore a backup \
         for a new cluster"
    )]
    Members {
        /// The replica numbers in the configuration.
        configured: BTreeSet<u64>,
        /// The replicas that formed the cluster, as its log records them.
        formed: BTreeSet<u64>,
    },
}

/// The inputs for starting a node.
pub(crate) struct NodeSetup {
    /// The peer addresses of all replicas, including this one. It is empty for a single-node
    /// cluster.
    pub peers: BTreeMap<u64, String>,
    /// The number of Raft groups.
    pub groups: u32,
    /// Heartbeat interval; elections start after eight to ten of them.
    pub heartbeat: Duration,
    /// The log size in bytes at which a group takes a snapshot.
    pub snapshot_bytes: usize,
    /// How many entries to keep although a snapshot covers them, for followers that lag slightly.
    pub keep_entries: u64,
    /// The node's directory.
    pub dir: Arc<dyn Dir>,
    /// The writer of its log.
    pub flusher: Flusher,
    /// The records that were read from the log at startup.
    pub records: Vec<Record>,
    /// The initial state of its groups, if the node was restored from a backup.
    pub beginning: Option<Backup>,
    /// Its record of its peers.
    pub book: Arc<PeerBook>,
    /// The transport for connections to its peers.
    pub transport: Arc<dyn Transport>,
}

/// A node's running groups.
pub(crate) struct Node {
    /// The handles for sending commands to the groups.
    pub groups: Vec<Group>,
    replicas: Arc<Vec<Replica>>,
    tender: Arc<Tender>,
    id: u64,
    /// The engine and driver tasks, which exit on their own when asked to stop.
    running: JoinSet<()>,
    tasks: JoinSet<()>,
}

impl Node {
    /// Recovers all groups and starts them. `failed` receives the reason if a group cannot
    /// continue.
    pub(crate) async fn start(
        setup: NodeSetup,
        failed: watch::Sender<Option<String>>,
    ) -> Result<Self, NodeError> {
        let (peers, book) = (setup.peers.clone(), Arc::clone(&setup.book));
        let node = Self::begin(setup, failed).await?;
        if let Err(error) = node.initialize(&peers, &book) {
            node.stop().await;
            return Err(error);
        }
        Ok(node)
    }

    async fn begin(
        mut setup: NodeSetup,
        failed: watch::Sender<Option<String>>,
    ) -> Result<Self, NodeError> {
        let mut tasks = JoinSet::new();
        let mut records: BTreeMap<u32, Vec<Record>> = BTreeMap::new();
        for record in std::mem::take(&mut setup.records) {
            records.entry(record.group).or_default().push(record);
        }
        let id = setup.book.id;
        let (boot, mut running) = (chance::random(), JoinSet::new());
        let (mut groups, mut engines) = (Vec::new(), Vec::new());
        for group in 0..setup.groups.max(1) {
            let records = records.remove(&group).unwrap_or_default();
            let (handle, parts) = recover(&setup, group, records, boot, &mut running)
                .map_err(|source| NodeError::Recover { group, source })?;
            groups.push(handle);
            engines.push(parts);
        }
        let replicas = Arc::new(engines.iter().map(|parts| parts.replica.clone()).collect());
        let links = Links::start(&setup.book, &setup.transport, &replicas, &mut tasks);
        for parts in engines {
            running.spawn(host::scoped(run(parts, links.clone(), failed.clone())));
        }
        if let Some(addr) = setup.peers.get(&id) {
            let listening = setup.transport.listen(addr).await;
            let listener = listening.map_err(|source| NodeError::Listen {
                addr: addr.clone(),
                source,
            })?;
            tasks.spawn(host::scoped(server::accept(
                listener,
                Arc::clone(&setup.book),
                Arc::clone(&replicas),
                links.clone(),
            )));
        }
        let tender = Tender::start(
            groups.clone(),
            Arc::clone(&replicas),
            links,
            Arc::clone(&setup.book),
            &mut tasks,
        );
        Ok(Node {
            groups,
            replicas,
            tender,
            id,
            running,
            tasks,
        })
    }

    /// Bootstraps a new cluster: every replica writes the same initial membership.
    ///
    /// Raft refuses this if it already has state. That is the case at every restart, and if this
    /// replica has voted for a peer that started earlier, whose log then supplies the membership.
    /// Checking first would be a race, so the call is always made.
    ///
    /// A joining replica writes nothing. After a membership change, the log overrides the
    /// configuration.
    fn initialize(&self, peers: &BTreeMap<u64, String>, book: &PeerBook) -> Result<(), NodeError> {
        let members: BTreeSet<u64> = if peers.is_empty() {
            [self.id].into()
        } else {
            peers.keys().copied().collect()
        };
        if book.has_joined() || book.roster.agreed().is_some() {
            return Ok(());
        }
        for replica in self.replicas.iter() {
            replica.act(|raft| raft.found(members.clone()));
            let formed = replica.members();
            if !formed.is_empty() && formed != members && !replica.has_changed() {
                let configured = members;
                return Err(NodeError::Members { configured, formed });
            }
        }
        Ok(())
    }

    /// Waits up to `limit` for every group to have a leader. Returns false on a timeout.
    pub(crate) async fn wait_ready(&self, limit: Duration) -> bool {
        let all = async {
            while self
                .replicas
                .iter()
                .any(|replica| replica.leader().is_none())
            {
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(limit, all).await.is_ok()
    }

    /// The groups' states.
    pub(crate) fn status(&self) -> Vec<ReplicaStatus> {
        replica::status(&self.replicas)
    }

    /// A handle for status pages that outlives borrows of the node.
    pub(crate) fn replicas(&self) -> Arc<Vec<Replica>> {
        Arc::clone(&self.replicas)
    }

    /// The component that keeps each group's membership in line with the agreed member list.
    pub(crate) fn tender(&self) -> Arc<Tender> {
        Arc::clone(&self.tender)
    }

    /// Transfers leadership of its groups to other replicas, then stops.
    pub(crate) async fn stop(mut self) {
        transfer_all(&self.replicas).await;
        for replica in self.replicas.iter() {
            replica.tell(Input::Stop);
        }
        let ended = async { while self.running.join_next().await.is_some() {} };
        let _ = timeout(Duration::from_secs(2), ended).await;
        self.running.shutdown().await;
        self.tasks.shutdown().await;
    }
}

/// Recovers a group from its snapshot or a backup, plus its log records, and starts its driver.
fn recover(
    setup: &NodeSetup,
    group: u32,
    records: Vec<Record>,
    boot: u64,
    running: &mut JoinSet<()>,
) -> io::Result<(Group, Parts)> {
    let file = SnapshotFile::new(Arc::clone(&setup.dir), group);
    let (machine, meta) = match (file.load()?, &setup.beginning) {
        (Some(found), _) => (
            Machine::from_bytes(&found.snapshot).map_err(io::Error::other)?,
            found.meta,
        ),
        (None, Some(backup)) => (backup.machine(group)?, SnapshotMeta::default()),
        (None, None) => (Machine::new(), SnapshotMeta::default()),
    };
    let (log, vote) = Log::recover(records::decode(records)?, meta)
        .map_err(|why| io::Error::other(format!("{why}; {RESTORE}")))?;
    let id = setup.book.id;
    let (replica, ends) = Replica::new(Raft::new(id, log, vote, setup.heartbeat, chance::random()));
    let shared = Shared::new(machine);
    let (applier, events) = Applier::new(Arc::clone(&shared), id, boot);
    let (handle, inbox) = Group::new(group, Arc::clone(&shared));
    let driver = Driver::new(
        Arc::new(replica.clone()),
        Arc::clone(&shared),
        group,
        id,
        boot,
    );
    running.spawn(host::scoped(driver.run(inbox, events)));
    let parts = Parts {
        group,
        replica,
        ends,
        shared,
        applier,
        file,
        flusher: setup.flusher.clone(),
        snapshot_bytes: setup.snapshot_bytes,
        keep_entries: setup.keep_entries,
    };
    Ok((handle, parts))
}

/// Runs a group, and reports an error or panic to `failed`.
async fn run(parts: Parts, links: Links, failed: watch::Sender<Option<String>>) {
    let group = parts.group;
    let why = match AssertUnwindSafe(Engine::new(parts, links).run())
        .catch_unwind()
        .await
    {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it panicked; report this".to_owned(),
    };
    failed.send_if_modified(|told| {
        let first = told.is_none();
        told.get_or_insert_with(|| format!("group {group} stopped: {why}"));
        first
    });
}

/// Transfers leadership of each group to its most up-to-date voter. Waits at most one second.
pub(crate) async fn transfer_all(replicas: &[Replica]) {
    let mut moving: Vec<&Replica> = replicas.iter().filter(|raft| raft.hand_over()).collect();
    let moved = async {
        while !moving.is_empty() {
            sleep(Duration::from_millis(10)).await;
            moving.retain(|raft| raft.leader_elsewhere().is_none());
        }
    };
    let _ = timeout(Duration::from_secs(1), moved).await;
}

#[cfg(test)]
#[path = "node_tests.rs"]
mod tests;
