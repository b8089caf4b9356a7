//! The state that the built-in worker's tasks share: the grants that its clients hold, the id of
//! the last request from the controller, and the output for responses and events.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::behaviour::Behaviour;
use super::grants::{Grants, Held};
use super::lines::Out;
use super::points::Points;
use crate::locks::client::{BoxedLock, Grant, Signal, Signals};
use crate::protocol::{Answer, Claim, Reply, WorkerEvent};
use crate::stores::store::BoxedStore;

/// How many request read times are remembered. A waiting acquire's attempt may be that many
/// requests old.
const READS: usize = 4096;
/// How often an operation checks whether its grant is still in jeopardy.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// One client's connections to the lock service and the store.
pub(crate) struct Client {
    pub lock: BoxedLock,
    pub store: BoxedStore,
}

/// What the tasks of a worker share.
pub(crate) struct State {
    grants: Mutex<Grants>,
    pub points: Points,
    last_read: AtomicU64,
    /// When the last requests were read, and their ids.
    reads: Mutex<VecDeque<(Instant, u64)>>,
    out: Out,
    behaviour: Behaviour,
    /// Default lease, for a grant that this worker does not know.
    pub ttl: Option<Duration>,
}

impl State {
    pub(crate) fn new(out: Out, behaviour: Behaviour, ttl: Option<Duration>) -> Self {
        State {
            grants: Mutex::new(Grants::new(behaviour.margin, behaviour.grace)),
            points: Points::default(),
            last_read: AtomicU64::new(0),
            reads: Mutex::default(),
            out,
            behaviour,
            ttl,
        }
    }

    pub(crate) fn behaviour(&self) -> Behaviour {
        self.behaviour
    }

    /// Id of the last request that was read.
    pub(crate) fn last_read(&self) -> u64 {
        self.last_read.load(Ordering::Relaxed)
    }

    /// The id of the last request that was provably read by that time.
    pub(crate) fn read_before(&self, then: Instant) -> Option<u64> {
        let reads = self.reads.lock();
        reads.iter().rev().find(|(at, _)| *at <= then).map(|r| r.1)
    }

    pub(crate) fn note_read(&self, id: u64) {
        self.last_read.store(id, Ordering::Relaxed);
        let mut reads = self.reads.lock();
        if reads.len() == READS {
            reads.pop_front();
        }
        reads.push_back((Instant::now(), id));
    }

    pub(crate) fn say(&self, event: &WorkerEvent) {
        self.out.event(event);
    }

    pub(crate) fn reply(&self, id: u64, answer: Answer) {
        self.out.reply(&Reply { id, answer });
    }

    pub(crate) fn insert(&self, client: u32, grant: Grant) -> tokio_util::sync::CancellationToken {
        self.grants.lock().insert(client, grant)
    }

    pub(crate) fn extend(&self, owner: &str, sent: Instant, ttl: Duration) {
        self.grants.lock().extend(owner, sent, ttl);
    }

    /// The grant's deadline plus its grace period, or `None` if it is lost or has no lease.
    pub(crate) fn deadline(&self, owner: &str) -> Option<Instant> {
        let grants = self.grants.lock();
        grants.end(grants.get(owner)?)
    }

    pub(crate) fn remove(&self, owner: &str) -> Option<Grant> {
        self.grants.lock().remove(owner)
    }

    pub(crate) fn find(&self, owner: &str) -> Option<Held> {
        self.grants.lock().get(owner).cloned()
    }

    /// The grants that are believed held now.
    pub(crate) fn claims(&self) -> Vec<Claim> {
        let now = Instant::now();
        self.sweep();
        self.grants.lock().claims(now)
    }

    pub(crate) fn drain(&self) -> Vec<Held> {
        self.grants.lock().drain()
    }

    /// Whether a grant is past its deadline, and within its grace period.
    pub(crate) fn in_jeopardy(&self, owner: &str) -> bool {
        let grants = self.grants.lock();
        grants
            .get(owner)
            .is_some_and(|h| grants.in_jeopardy(h, Instant::now()))
    }

    /// Returns whether the client's own deadline check allows a write under this grant. It waits
    /// while the grant is in jeopardy.
    pub(crate) async fn may_write(&self, owner: &str) -> bool {
        if !self.behaviour.deadline_check {
            return true;
        }
        while self.in_jeopardy(owner) {
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        self.sweep();
        let grants = self.grants.lock();
        match self.behaviour.own_deadline {
            true => grants.holds(owner, Instant::now()),
            false => grants.get(owner).is_some_and(|h| h.live),
        }
    }

    pub(crate) fn lose(&self, owner: &str, reason: &str) {
        let lost = self.grants.lock().lose(owner, reason, self.last_read());
        if let Some(event) = lost {
            self.say(&event);
        }
    }

    /// Reports every grant whose deadline has passed.
    pub(crate) fn sweep(&self) {
        if !self.behaviour.own_deadline {
            return;
        }
        let lost = self.grants.lock().sweep(Instant::now(), self.last_read());
        for event in lost {
            self.say(&event);
        }
    }
}

/// Returns the sink through which a client reports what it learns between calls.
pub(crate) fn signals(state: &Arc<State>) -> Signals {
    let state = Arc::downgrade(state);
    Signals::new(move |signal| {
        let Some(state) = state.upgrade() else { return };
        match signal {
            Signal::Queued(id) => state.say(&WorkerEvent::Queued { id }),
            Signal::Woken(id) => state.say(&WorkerEvent::Woken { id }),
            Signal::Lost { owner, reason } => state.lose(&owner, &reason),
        }
    })
}
