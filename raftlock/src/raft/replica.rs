//! The handle through which the rest of a node uses one group's Raft, for example to propose
//! entries or find the leader. The task in `engine.rs` sends the messages and writes the log.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot, watch};

use super::snapshot::Snapshot;
use super::view::View;
use crate::consensus::{Message, Raft};
use crate::flaw::{self, Flaw};
use crate::group::{Backend, Batch, ProposeError};

/// The channel that receives the outcome of a proposal.
pub(super) type Outcome = oneshot::Sender<Result<(), ProposeError>>;

/// An input to a group's engine.
pub(super) enum Input {
    /// A Raft message from this replica.
    Message(u64, Message),
    /// This replica's connection closed. It comes after all of that connection's messages.
    HungUp(u64),
    Propose(Batch, Outcome),
    /// Requests the commit index. The response comes once leadership is confirmed and that index is
    /// applied. Otherwise the channel is dropped.
    Read(oneshot::Sender<u64>),
    /// This many more writes are durable, or the disk failed.
    Synced(Result<usize, String>),
    /// A snapshot from the leader. `done` is dropped once it has been handled.
    Install {
        from: u64,
        term: u64,
        snapshot: Snapshot,
        done: oneshot::Sender<()>,
    },
    TakeSnapshot,
    /// Wakes the engine, because a direct call to Raft may have produced work.
    Look,
    Stop,
}

/// One group's Raft on this node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Replica {
    raft: Arc<Mutex<Raft>>,
    inputs: mpsc::UnboundedSender<Input>,
    /// The term, while this node leads.
    leading: watch::Receiver<Option<u64>>,
    /// The number of log entries that the state machine has applied.
    applied: watch::Receiver<u64>,
}

/// The engine's side of the channels of a [`Replica`].
pub(super) struct Ends {
    pub inputs: mpsc::UnboundedReceiver<Input>,
    pub leading: watch::Sender<Option<u64>>,
    pub applied: watch::Sender<u64>,
}

/// One group's state for status pages.
#[derive(Debug, Clone, serde::Serialize)]
pub struct ReplicaStatus {
    /// The group.
    pub group: u32,
    /// `Leader`, `Follower`, …
    pub state: String,
    /// Current term.
    pub term: u64,
    /// The leader, if this node has heard from it recently.
    pub leader: Option<u64>,
    /// Last log index.
    pub last_log: Option<u64>,
    /// Last applied index.
    pub applied: Option<u64>,
    /// Index that the last snapshot covers.
    pub snapshot: Option<u64>,
}

impl Replica {
    pub(super) fn new(raft: Raft) -> (Self, Ends) {
        let (inputs, taken) = mpsc::unbounded_channel();
        let ends = Ends {
            inputs: taken,
            leading: watch::Sender::new(None),
            applied: watch::Sender::new(raft.applied()),
        };
        let replica = Replica {
            raft: Arc::new(Mutex::new(raft)),
            inputs,
            leading: ends.leading.subscribe(),
            applied: ends.applied.subscribe(),
        };
        (replica, ends)
    }

    /// Locks the Raft state. Hold the guard briefly, and never while waiting for the state
    /// machine's lock.
    pub(super) fn raft(&self) -> MutexGuard<'_, Raft> {
        self.raft.lock()
    }

    /// Sends an input to the engine. It is dropped if the engine has stopped.
    pub(super) fn tell(&self, input: Input) {
        let _ = self.inputs.send(input);
    }

    /// Calls Raft, then wakes the engine to perform any resulting I/O.
    pub(super) fn act<T>(&self, call: impl FnOnce(&mut Raft) -> T) -> T {
        let result = call(&mut self.raft());
        self.tell(Input::Look);
        result
    }

    /// Returns true if this node is the leader.
    pub(crate) fn is_leader(&self) -> bool {
        self.leading.borrow().is_some()
    }

    /// The leader, unless it has gone silent or has lost contact with a majority.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.raft().leader()
    }

    /// The leader, if it is another node.
    pub(crate) fn leader_elsewhere(&self) -> Option<u64> {
        let raft = self.raft();
        raft.leader().filter(|leader| *leader != raft.id())
    }

    /// The voters according to the log. The set is empty before the cluster is formed.
    pub(crate) fn members(&self) -> BTreeSet<u64> {
        self.raft()
            .members()
            .configs
            .iter()
            .flatten()
            .copied()
            .collect()
    }

    /// Returns true if the membership has changed since the initial one, which is the first log
    /// entry.
    pub(crate) fn has_changed(&self) -> bool {
        let at = self.raft().log().configuration().at;
        at.is_some_and(|at| at.index > 0)
    }

    /// Returns the committed membership: the voters of each active configuration, and all replicas
    /// including learners.
    pub(crate) fn committed(&self) -> (Vec<BTreeSet<u64>>, BTreeSet<u64>) {
        let raft = self.raft();
        let members = &raft.committed_configuration().members;
        (members.configs.clone(), members.nodes.clone())
    }

    /// The leader's view of the membership and of how far each replica lags.
    pub(crate) fn view(&self) -> View {
        let raft = self.raft();
        View {
            id: raft.id(),
            configs: raft.members().configs.clone(),
            nodes: raft.members().nodes.clone(),
            behind: raft.behind().into_iter().chain([(raft.id(), 0)]).collect(),
        }
    }

    /// Starts transferring leadership to the most up-to-date other voter. Returns false if no other
    /// voter is responding.
    pub(crate) fn hand_over(&self) -> bool {
        self.act(|raft| {
            let voters = raft.members().configs.last();
            let votes = |(id, _): &(u64, u64)| voters.is_some_and(|voters| voters.contains(id));
            let heir = raft
                .behind()
                .into_iter()
                .filter(votes)
                .min_by_key(|(_, lacks)| *lacks);
            heir.is_some_and(|(heir, _)| raft.transfer(heir))
        })
    }

    /// Starts a snapshot.
    ///
    /// # Errors
    /// Fails if the group has stopped.
    pub(crate) fn take_snapshot(&self) -> io::Result<()> {
        let sent = self.inputs.send(Input::TakeSnapshot);
        sent.map_err(|_| io::Error::other("the group has stopped"))
    }

    /// Returns the Raft read index: a replica that has applied it has seen everything committed so
    /// far. This node has applied it on return. Returns `None` if this node is not the leader.
    pub(crate) async fn read_index(&self) -> Option<u64> {
        let (tx, rx) = oneshot::channel();
        self.tell(Input::Read(tx));
        rx.await.ok()
    }

    fn status(&self, group: u32) -> ReplicaStatus {
        let raft = self.raft();
        ReplicaStatus {
            group,
            state: raft.role().to_owned(),
            term: raft.term(),
            leader: raft.leader(),
            last_log: raft.log().length().checked_sub(1),
            applied: self.applied.borrow().checked_sub(1),
            snapshot: raft.log().covered().checked_sub(1),
        }
    }

    /// Waits until the entry at `index` is applied. Returns `None` if the group stops first.
    pub(crate) async fn wait_applied(&self, index: u64) -> Option<()> {
        let mut applied = self.applied.clone();
        applied
            .wait_for(|applied| *applied > index)
            .await
            .ok()
            .map(drop)
    }
}

impl Backend for Replica {
    fn propose(&self, batch: Batch) -> BoxFuture<'static, Result<(), ProposeError>> {
        let (tx, rx) = oneshot::channel();
        self.tell(Input::Propose(batch, tx));
        let lost = ProposeError::Unknown("the leader changed or stopped before it was committed");
        Box::pin(async move { rx.await.unwrap_or(Err(lost)) })
    }

    fn confirm(&self) -> BoxFuture<'static, Result<(), ProposeError>> {
        if flaw::active(Flaw::KeepaliveWithoutQuorum) {
            return Box::pin(async { Ok(()) });
        }
        let replica = self.clone();
        Box::pin(async move {
            let confirmed = replica.read_index().await;
            confirmed.map(drop).ok_or(ProposeError::NotLeader(None))
        })
    }

    fn leading(&self) -> watch::Receiver<Option<u64>> {
        self.leading.clone()
    }

    fn leader(&self) -> Option<u64> {
        self.leader_elsewhere()
    }
}

/// The states of these groups.
pub(crate) fn status(replicas: &[Replica]) -> Vec<ReplicaStatus> {
    let all = (0..).zip(replicas);
    all.map(|(group, replica)| replica.status(group)).collect()
}
