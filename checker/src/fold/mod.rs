//! Replays a history event by event, and keeps track of the state of its locks in a `Fold`: the
//! open operations, the grants and when their leases may end, the grants that workers provably
//! believe they hold, and the active faults. All checks and the report use this one state.
//!
//! The fold forgets no grant. It keeps the live and the recently ended grants of each lock at hand,
//! and moves older ones to a compact archive. If an event names an archived grant, the fold brings
//! it back.
//!
//! Pass the events to [`Fold::step`] in history order. It updates the state, and returns a [`Seen`]
//! that describes the event. A caller that needs the past as well, for example to draw it, can
//! collect these:
//!
//! - Grants: [`Seen::granted`] reports a new grant, which changes later if it is renewed or ends.
//!   After the last event, [`Fold::grants`] has all of them.
//! - Operations: [`What::Done`] is a completed one, with its invocation and the grant that it
//!   named. [`Fold::open_ops`] has those without a response at the end.
//! - Faults: [`Fold::faults`] keeps all of them, each with its [`Fault::span`]. A pause is a fault
//!   whose kind [stops](fencepost_history::FaultKind::stops).
//!
//! The store records its operations in a separate log, which [`crate::store`] reads.
//!
//! ```
//! use fencepost_checker::fold::{End, Fold};
//! use fencepost_history::RunFile;
//!
//! let recorded = fencepost_history::read_bytes(r#"
//! {"index":0,"time":1000,"process":0,"type":"invoke","f":"acquire","key":"L","value":{"worker":0}}
//! {"index":1,"time":2000,"process":0,"type":"ok","f":"acquire","key":"L","value":{"owner":"a","fence":7}}
//! {"index":2,"time":5000,"process":0,"type":"invoke","f":"release","key":"L","value":{"owner":"a","fence":7}}
//! "#)?;
//! let mut fold = Fold::new(&RunFile::default());
//! for event in &recorded.events {
//!     fold.step(event);
//! }
//! let holds = Vec::from_iter(fold.grants());
//! assert_eq!(holds[0].fence, Some(7));
//! assert_eq!(holds[0].end.map(|(how, at)| (how, at.time)), Some((End::Released, 5000)));
//! # Ok::<(), fencepost_history::ReadError>(())
//! ```

mod archive;
mod book;
mod client;
mod excuses;
mod faults;
mod grant;
mod grant_ids;
mod leaders;
mod lease;
mod lookup;
mod operation;
mod owner;
mod permits;
mod recovery;
mod returned_grants;
mod step;

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_history::body::{Body, Phase};
use fencepost_history::pairs::Pairs;
use fencepost_history::run::Excuse;
use fencepost_history::stamp::{millis, within};
use fencepost_history::{Event, EventType, RunFile};
pub use fencepost_history::{F, Mode, Stamp};
use hashbrown::HashMap;
use smallvec::SmallVec;

use self::archive::Grants;
use self::book::Book;
pub use self::client::{Clients, Naming, Who};
use self::excuses::Excuses;
pub(crate) use self::excuses::{Candidate, Harm, token_is_optional};
pub use self::faults::{Fault, Faults, Scope};
pub use self::grant::{End, Grant, GrantId, KeyId};
pub(crate) use self::grant_ids::{GrantIds, push_pruned};
use self::leaders::Leaders;
pub use self::lease::{Basis, Bound, LeaseBounds};
pub use self::operation::Op;
use self::permits::Permits;
pub use self::recovery::Recovery;
pub use self::returned_grants::{Known, value_hash};
use crate::work;

/// The kind of an event, as the fold interpreted it.
// Only one exists at a time, so a large variant costs nothing. A box would cost an allocation for
// each event.
#[allow(clippy::large_enum_variant)]
#[derive(Debug)]
pub enum What {
    /// An operation of this process began; it is in [`Fold::open`].
    Invoked(u64),
    /// An operation, and how it ended.
    Done(Op, EventType),
    /// The worker's acquire for this process is in the service's queue.
    Queued(u64),
    /// The service sent a wake-up for this process's queued acquire.
    Woken(u64),
    /// An event of the fault at this position in [`Faults::all`]. It is `None` for the healing of a
    /// fault that never began.
    Fault(Option<usize>),
    /// The run entered a phase, which is `None` if the event does not name it.
    Phase(Option<Phase>),
    /// This worker exited, or a server did if it is `None`.
    Exit(Option<u32>),
    Other,
}

/// What the fold learned from one event.
#[derive(Debug)]
pub struct Seen {
    pub now: Stamp,
    pub what: What,
    /// Why the event was skipped, if no sequential client could have caused it.
    pub odd: Option<String>,
    /// The new grant, if an acquire succeeded.
    pub granted: Option<GrantId>,
    /// A successful renewal: its grant, when it was sent, and whether the lease had already
    /// expired.
    pub renewed: Option<(GrantId, Stamp, bool)>,
    /// The length of the lease that this renewal has reported, in milliseconds.
    pub(crate) renewed_ttl_ms: Option<f64>,
    /// When a renewal of an unknown grant was sent.
    pub renewed_unknown: Option<Stamp>,
    /// The grant that a worker reported as lost, and a lower bound on when it noticed that.
    pub lost: Option<(GrantId, Stamp)>,
    /// The grants that this event proves their workers believed in.
    pub beliefs: SmallVec<Belief, 2>,
    /// The previous grant of the lock that had the token of the new grant.
    pub(crate) same_token: Option<GrantId>,
    /// The token of the new grant, if it was below zero.
    pub(crate) negative_fence: Option<i64>,
    /// The event's body. Calls and grants are not included, because they have moved into the fold.
    pub said: Body,
}

/// Proof that a worker believed it held a grant at the moment `at`. It must then have believed so
/// ever since the grant, because a belief never returns once it has ended.
#[derive(Clone, Copy, Debug)]
pub struct Belief {
    pub grant: GrantId,
    pub at: Stamp,
    pub how: How,
}

/// What shows that a worker believed in a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    /// The worker listed the grant in a claim, at that moment or later.
    Claimed,
    /// An operation under the grant took effect at that moment or later.
    Acted,
    /// The worker noticed the loss at that moment or later.
    Noticed,
}

/// The state of all locks after the events so far.
pub struct Fold {
    ttl_default: Option<i64>,
    lease: bool,
    reentrant: bool,
    /// A re-entry has returned a higher token.
    pub(crate) raises_fences: bool,
    self_renewing: bool,
    clients: Clients,
    pub(crate) naming: Naming,
    ends_with_connection: bool,
    /// Nanoseconds of silence after which the server ends a session.
    idle_limit: Option<i64>,
    margin: Box<dyn Fn(i64) -> i64 + Send>,
    keys: HashMap<Arc<str>, KeyId, foldhash::fast::FixedState>,
    names: Vec<Arc<str>>,
    books: Vec<Book>,
    grants: Grants,
    /// The grants that each worker may still use, and some that have ended.
    by_worker: BTreeMap<Option<u32>, Vec<GrantId>>,
    /// No grant with a lower id is provably held any more.
    first_certain: GrantId,
    permits: Permits,
    /// A token has gone backwards, so tokens no longer show the order of grants.
    pub disordered: bool,
    pairs: Pairs<Op>,
    /// Each worker's last `claims` event. It is the lower bound for a claim without a stamp of its
    /// own.
    last_claims: HashMap<u32, Stamp>,
    /// The last moment at which each worker was provably alive. It is tracked only if locks end
    /// with their connection.
    alive: HashMap<u32, Stamp>,
    /// For each lock, the invocation of its first acquire of unknown outcome.
    unknown: HashMap<KeyId, Stamp>,
    /// The grants that acquires have returned.
    pub known: Known,
    /// All faults so far.
    pub faults: Faults,
    pub(crate) leaders: Leaders,
    excuses: Excuses,
    /// When the service first served a request after its last failure.
    normal_since: Option<i64>,
    /// Whether the run began with a warm-up.
    pub(crate) has_warm_up: bool,
    /// The end of the warm-up.
    warmed_up: Option<Stamp>,
}

impl Fold {
    /// Creates the state before the first event of this run.
    pub fn new(run: &RunFile) -> Fold {
        let margins = run.clone();
        let lease = run.system.lease;
        Fold {
            ttl_default: run.lease.ttl_ms.filter(|_| lease).map(millis),
            lease,
            reentrant: run.system.reentrant,
            raises_fences: false,
            self_renewing: run.system.self_renewing,
            clients: Clients::new(&run.slots),
            naming: Naming::of(run),
            ends_with_connection: run.system.ends_with_connection,
            idle_limit: run.system.idle_limit_ms.map(millis),
            margin: Box::new(move |ttl| margins.margin(ttl)),
            keys: HashMap::default(),
            names: Vec::new(),
            books: Vec::new(),
            grants: Grants::default(),
            by_worker: BTreeMap::new(),
            first_certain: 0,
            permits: Permits::default(),
            disordered: false,
            pairs: Pairs::default(),
            last_claims: HashMap::new(),
            alive: HashMap::new(),
            unknown: HashMap::new(),
            known: Known::default(),
            faults: Faults::default(),
            leaders: Leaders::default(),
            excuses: Excuses::new(run),
            normal_since: None,
            has_warm_up: false,
            warmed_up: None,
        }
    }

    /// Whether this event belongs to the warm-up, in which a failed request is no violation.
    pub(crate) fn is_cold(&self, event: Stamp) -> bool {
        self.has_warm_up && self.warmed_up.is_none_or(|end| event.index < end.index)
    }

    /// The faults that may excuse a violation at `at`, in which the effect of a request from
    /// `since` was lost.
    pub(crate) fn excuses(&self, harm: Harm, since: Stamp, at: Stamp) -> Vec<Candidate> {
        let history = (&self.faults, &self.leaders);
        self.excuses.candidates(history, harm, since, at)
    }

    /// The faults that may excuse a user's store for forgetting what it was sent at `since`.
    pub(crate) fn excuses_of_store(&self, since: Stamp, at: Stamp) -> Vec<Candidate> {
        if !self.excuses.store_shares_servers {
            return Vec::new();
        }
        self.excuses(Harm::Forgotten, since, at)
    }

    /// Whether a declared weakness allows this excuse.
    pub(crate) fn is_declared(&self, excuse: Excuse) -> bool {
        self.excuses.is_declared(excuse)
    }

    /// Whether the run accepts that the store cannot reject a former holder's write.
    pub(crate) fn store_is_defenceless(&self, has_token: bool) -> bool {
        self.excuses.store_is_defenceless(has_token)
    }

    /// Picks the candidate that the whole history confirms as an excuse. Call it after the last
    /// event.
    pub(crate) fn confirmed(&self, candidates: &[Candidate]) -> Option<Candidate> {
        excuses::confirmed((&self.faults, &self.leaders), candidates)
    }

    /// Whether an acquire that is open, or has an unknown outcome, may have been granted this lock
    /// without a response that shows it.
    pub fn may_have_returned(&self, key: KeyId) -> bool {
        self.unknown.contains_key(&key) || self.is_requested(key)
    }

    /// Whether an acquire of this lock is open.
    pub(crate) fn is_requested(&self, key: KeyId) -> bool {
        self.books[key as usize].open_acquires > 0
    }

    /// The client that this process belongs to. It stays the same if the client gets a new process.
    pub fn caller(&self, process: u64) -> u64 {
        self.clients.caller(process)
    }

    /// The operation of this process that has not returned.
    #[inline]
    pub fn open(&self, process: u64) -> Option<&Op> {
        self.pairs.open().get(&process).map(|o| &o.kept)
    }

    /// Operations that have not returned.
    pub fn open_ops(&self) -> impl Iterator<Item = &Op> {
        let open = self.pairs.open().values();
        open.map(|o| &o.kept).inspect(|_| work::step())
    }

    /// The invocation of the first acquire of this lock that ended with an unknown outcome.
    pub(crate) fn unknown_acquire(&self, key: KeyId) -> Option<Stamp> {
        self.unknown.get(&key).copied()
    }

    /// Keys seen so far are `0..keys()`.
    pub fn keys(&self) -> KeyId {
        self.names.len() as KeyId
    }

    /// The servers that were last seen to lead before `at`, such as `node:1`.
    pub fn leaders_before(&self, at: Stamp) -> &[Arc<str>] {
        self.leaders.last_before(at)
    }

    /// Whether another server was seen to lead between the start of this fault and the recovery
    /// from it.
    pub fn has_changed_leader(&self, fault: &Fault) -> bool {
        let until = fault.recovered.map_or(u64::MAX, |at| at.index);
        self.leaders.changed(fault.start, until) == Some(true)
    }

    /// The lock's name. It is empty if the history has a single unnamed lock.
    pub fn key_name(&self, key: KeyId) -> &Arc<str> {
        &self.names[key as usize]
    }

    /// The key of this name, if any event named it.
    pub fn find_key(&self, name: &str) -> Option<KeyId> {
        self.keys.get(name).copied()
    }

    fn key(&mut self, name: Option<&Arc<str>>) -> (KeyId, Arc<str>) {
        let text = name.map_or("", |n| n);
        if let Some(id) = self.keys.get(text) {
            return (*id, self.names[*id as usize].clone());
        }
        let id = self.names.len() as KeyId;
        let name: Arc<str> = Arc::from(text);
        self.keys.insert(name.clone(), id);
        self.names.push(name.clone());
        self.books.push(Book::default());
        (id, name)
    }

    /// Records that a worker provably believed in a grant at this moment.
    fn believed(&mut self, grant: GrantId, at: Stamp, how: How, seen: &mut Seen) {
        if let Some(g) = self.grants.get_mut(grant)
            && g.believed.index < at.index
        {
            g.believed = at;
            // No single grant takes a permit over, so nothing would end its lease.
            let renews = g.self_renewing && g.end.is_none() && g.mode != Mode::Semaphore;
            if let Some(mut lease) = g.lease.filter(|_| renews) {
                lease.still_held(at);
                g.lease = Some(lease);
            }
        }
        seen.beliefs.push(Belief { grant, at, how });
    }

    /// Applies `change` to each live grant of a worker.
    fn change_live(&mut self, worker: u32, change: impl Fn(&mut Grant)) {
        for id in self.by_worker.get(&Some(worker)).into_iter().flatten() {
            if let Some(grant) = self.grants.get_mut(*id).filter(|grant| grant.is_live()) {
                change(grant);
            }
        }
    }

    /// Records that a worker has stopped using all its grants.
    fn left(&mut self, worker: u32, how: End, now: Stamp) {
        self.change_live(worker, |grant| grant.end = grant.end.or(Some((how, now))));
    }

    /// From `since` on, no grant of `worker` is provably held.
    fn end_holds(&mut self, worker: u32, since: Stamp) {
        self.change_live(worker, |grant| grant.end_at(since));
    }

    /// From this event on, no grant at all is provably held.
    fn end_all_holds(&mut self, now: Stamp) {
        let next = self.grants.next_id();
        for id in std::mem::replace(&mut self.first_certain, next)..next {
            if let Some(grant) = self.grants.get_mut(id).filter(|grant| grant.is_live()) {
                grant.end_at(now);
            }
        }
    }
}

impl Seen {
    fn nothing(e: &Event) -> Seen {
        Seen {
            now: Stamp {
                index: e.index,
                time: within(e.time),
            },
            what: What::Other,
            odd: None,
            granted: None,
            renewed: None,
            renewed_ttl_ms: None,
            renewed_unknown: None,
            lost: None,
            beliefs: SmallVec::new(),
            same_token: None,
            negative_fence: None,
            said: Body::Other,
        }
    }
}
