//! Replays a history event by event, and keeps track of the state of its locks in a `Fold`: the
//! open operations, the grants and when their leases may end, the grants that workers provably
//! believe they hold, and the active faults. All checks and the report use this one state.
//!
//! To bound its memory, the fold keeps only the open operations and grants, plus the last `PAST`
//! ended grants of each key. It forgets older grants, which are then never used as evidence of a
//! violation.
//!
//! Pass the events to [`Fold::step`] in history order. It updates the state, and returns a [`Seen`]
//! that describes the event. A caller that needs the past as well, for example to draw it, can
//! collect these:
//!
//! - Grants: [`Seen::granted`] reports a new grant, which changes later if it is renewed or ends.
//!   [`Seen::forgotten`] has its final form when the fold forgets it. After the last event,
//!   [`Fold::grants`] has the grants that were not forgotten.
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
//! let mut holds = Vec::new();
//! for event in &recorded.events {
//!     holds.extend(fold.step(event).forgotten);
//! }
//! holds.extend(fold.grants().cloned());
//! assert_eq!(holds[0].fence, Some(7));
//! assert_eq!(holds[0].end.map(|(how, at)| (how, at.time)), Some((End::Released, 5000)));
//! # Ok::<(), fencepost_history::ReadError>(())
//! ```

mod client;
mod excuses;
mod faults;
mod grant;
mod leaders;
mod lease;
mod operation;
mod recovery;
mod returned_grants;
mod step;

use std::collections::VecDeque;
use std::sync::Arc;

use fencepost_history::body::{Body, Phase};
use fencepost_history::pairs::Pairs;
use fencepost_history::stamp::{millis, within};
use fencepost_history::{Event, EventType, RunFile, Value};
pub use fencepost_history::{F, Mode, Stamp};
use hashbrown::HashMap;
use smallvec::SmallVec;

pub use self::client::{Clients, Naming, Who};
pub use self::excuses::Excuse;
use self::excuses::Excuses;
pub(crate) use self::excuses::{Candidate, Harm, token_is_optional};
pub use self::faults::{Fault, Faults, Scope};
pub use self::grant::{End, Grant, GrantId, KeyId};
use self::leaders::Leaders;
pub use self::lease::{Basis, Bound, LeaseBounds};
pub use self::operation::Op;
pub use self::recovery::Recovery;
pub use self::returned_grants::{Known, value_hash};

/// Ended grants that are remembered, a key.
const PAST: usize = 64;
/// Live grants of one key above which those that lapsed are treated as ended.
const LIVE: usize = 64;

#[derive(Default)]
struct Book {
    live: Vec<GrantId>,
    past: VecDeque<GrantId>,
}

/// What an event was.
// One lives at a time, so a large variant costs nothing and a box would cost an allocation an
// event.
#[allow(clippy::large_enum_variant)]
#[derive(Debug)]
pub enum What {
    /// An operation of this process began; it is in [`Fold::open`].
    Invoked(u64),
    /// An operation, and how it ended.
    Done(Op, EventType),
    /// The worker's acquire for this process is in the service's queue.
    Queued(u64),
    /// A message of the service about this process's queued acquire reached its worker.
    Woken(u64),
    /// The nemesis said something of this one of [`Faults::all`]; `None` of a healing of what never
    /// began.
    Fault(Option<usize>),
    /// The run entered a phase; `None`: the event does not say which.
    Phase(Option<Phase>),
    /// A worker ended, or (`None`) a server.
    Exit(Option<u32>),
    Other,
}

/// What an event showed.
#[derive(Debug)]
pub struct Seen {
    pub now: Stamp,
    pub what: What,
    /// No sequential client can have caused this event: why. It was passed over.
    pub odd: Option<String>,
    /// A grant became certain: an acquire was answered ok.
    pub granted: Option<GrantId>,
    /// A renewal was answered ok: of this grant, sent then; and whether the grant had lapsed
    /// before.
    pub renewed: Option<(GrantId, Stamp, bool)>,
    /// The renewal was of a grant that nobody knows; the sending stamp.
    pub renewed_unknown: Option<Stamp>,
    /// Its worker reported the loss of this grant, which it noticed no earlier than this.
    pub lost: Option<(GrantId, Stamp)>,
    /// What this event shows that workers believed.
    pub beliefs: SmallVec<[Belief; 2]>,
    /// Grants that the fold keeps no longer, as they were in the end.
    pub forgotten: Vec<Grant>,
    /// What the event carried, but for what is in the fold now: calls and grants.
    pub said: Body,
}

/// A worker surely believed in a grant, and had since it was granted, at this moment: belief
/// that has ended never comes back.
#[derive(Clone, Copy, Debug)]
pub struct Belief {
    pub grant: GrantId,
    pub at: Stamp,
    pub how: How,
}

/// What shows that a worker believed in a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    /// Listed in a claim that was made no earlier.
    Claimed,
    /// An operation under it took effect no earlier.
    Acted,
    /// Its loss was noticed no earlier.
    Noticed,
}

/// The state of all locks after the events so far.
pub struct Fold {
    ttl_default: Option<i64>,
    lease: bool,
    reentrant: bool,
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
    grants: HashMap<GrantId, Grant, foldhash::fast::FixedState>,
    next_grant: GrantId,
    /// A fence was lower than that of a grant that was surely earlier: from here on they tell no
    /// order.
    pub disordered: bool,
    pairs: Pairs<Op>,
    /// The last claims of each worker: lower bound for claims that carry no stamp of their own.
    last_claims: HashMap<u32, Stamp>,
    /// Where locks end with the connection: each worker surely lived then.
    alive: HashMap<u32, Stamp>,
    /// Acquires of unknown outcome, a key: the first invocation.
    unknown: HashMap<KeyId, Stamp>,
    /// Whatever an acquire returned.
    pub known: Known,
    /// All faults so far.
    pub faults: Faults,
    pub(crate) leaders: Leaders,
    excuses: Excuses,
}

/// Who names a grant.
#[derive(Clone, Copy)]
enum By {
    /// By its process.
    Client(u64),
    Worker(Option<u32>),
}

impl Fold {
    /// Before the first event of a run of which `run.json` says this.
    pub fn new(run: &RunFile) -> Fold {
        let margins = run.clone();
        let lease = run.system.lease;
        Fold {
            ttl_default: run.lease.ttl_ms.filter(|_| lease).map(millis),
            lease,
            reentrant: run.system.reentrant,
            self_renewing: run.system.self_renewing,
            clients: Clients::new(&run.slots),
            naming: Naming::of(run),
            ends_with_connection: run.system.ends_with_connection,
            idle_limit: run.system.idle_limit_ms.map(millis),
            margin: Box::new(move |ttl| margins.margin(ttl)),
            keys: HashMap::default(),
            names: Vec::new(),
            books: Vec::new(),
            grants: HashMap::default(),
            next_grant: 0,
            disordered: false,
            pairs: Pairs::default(),
            last_claims: HashMap::new(),
            alive: HashMap::new(),
            unknown: HashMap::new(),
            known: Known::default(),
            faults: Faults::default(),
            leaders: Leaders::default(),
            excuses: Excuses::new(run, &[]),
        }
    }

    pub(crate) fn allow(&mut self, run: &RunFile, excuses: &[Excuse]) {
        self.excuses = Excuses::new(run, excuses);
    }

    /// The faults that may excuse a violation at `at`, which lost a request from `since`.
    pub(crate) fn excuses(&self, harm: Harm, since: Stamp, at: Stamp) -> Vec<Candidate> {
        let history = (&self.faults, &self.leaders);
        self.excuses.candidates(history, harm, since, at)
    }

    /// Which of those candidates is the excuse. Call it after the last event.
    pub(crate) fn confirmed(&self, candidates: &[Candidate]) -> Option<Candidate> {
        excuses::confirmed((&self.faults, &self.leaders), candidates)
    }

    /// A grant that is still remembered.
    pub fn grant(&self, id: GrantId) -> Option<&Grant> {
        self.grants.get(&id)
    }

    /// All grants that are still remembered, in the order in which they were made.
    pub fn grants(&self) -> impl Iterator<Item = &Grant> {
        let mut ids: Vec<GrantId> = self.grants.keys().copied().collect();
        ids.sort_unstable();
        ids.into_iter().filter_map(|id| self.grants.get(&id))
    }

    /// Grants of a key that have not ended, and those that ended lately.
    pub fn grants_of(&self, key: KeyId) -> impl Iterator<Item = &Grant> {
        let book = &self.books[key as usize];
        book.live
            .iter()
            .chain(&book.past)
            .filter_map(|id| self.grants.get(id))
    }

    /// Grants of a key that have not ended (their leases may have lapsed).
    pub fn live_of(&self, key: KeyId) -> impl Iterator<Item = &Grant> {
        let book = &self.books[key as usize];
        book.live.iter().filter_map(|id| self.grants.get(id))
    }

    /// Live grants of a key, and the last `n` that ended.
    pub fn recent_of(&self, key: KeyId, n: usize) -> impl Iterator<Item = &Grant> {
        let book = &self.books[key as usize];
        book.live
            .iter()
            .chain(book.past.iter().rev().take(n))
            .filter_map(|id| self.grants.get(id))
    }

    /// Whether an acquire of unknown outcome, or one that is open, may have granted this key
    /// to somebody whom no answer named.
    pub fn may_have_returned(&self, key: KeyId) -> bool {
        let acquires = |o: &Op| o.key == key && o.f == F::Acquire;
        self.unknown.contains_key(&key) || self.open_ops().any(acquires)
    }

    /// The client that this process is, whatever its process was before.
    pub fn caller(&self, process: u64) -> u64 {
        self.clients.caller(process)
    }

    /// The operation of this process that has not returned.
    pub fn open(&self, process: u64) -> Option<&Op> {
        self.pairs.open().get(&process).map(|o| &o.kept)
    }

    /// Operations that have not returned.
    pub fn open_ops(&self) -> impl Iterator<Item = &Op> {
        self.pairs.open().values().map(|o| &o.kept)
    }

    /// First invocation of an acquire of this key whose outcome is unknown for good.
    pub(crate) fn unknown_acquire(&self, key: KeyId) -> Option<Stamp> {
        self.unknown.get(&key).copied()
    }

    /// Keys seen so far are `0..keys()`.
    pub fn keys(&self) -> KeyId {
        self.names.len() as KeyId
    }

    /// Its name; empty where the history has one lock without a name.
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

    /// The grant that (owner, fence) names; what is missing of it matches anything. Where several
    /// go by one name, it is that of whoever names it.
    fn resolve(&self, key: KeyId, owner: &Value, fence: Option<u64>, by: By) -> Option<GrantId> {
        let nameless = *owner == Value::Null && fence.is_none();
        let fits = |g: &Grant| {
            if nameless {
                return matches!(by, By::Client(process) if process == g.process);
            }
            (*owner == Value::Null || g.owner == *owner) && (fence.is_none() || g.fence == fence)
        };
        let book = &self.books[key as usize];
        let mut named = book
            .live
            .iter()
            .rev()
            .chain(book.past.iter().rev())
            .filter_map(|id| self.grants.get(id).filter(|g| fits(g)));
        let first = named.next()?;
        let own = |g: &&Grant| match by {
            By::Client(process) => g.caller == Some(self.caller(process)),
            By::Worker(worker) => worker.is_some() && g.worker == worker,
        };
        let own = Some(first).filter(own).or_else(|| named.find(own));
        Some(own.unwrap_or(first).id)
    }

    fn retire(&mut self, id: GrantId, seen: &mut Seen) {
        let Some(key) = self.grants.get(&id).map(|g| g.key) else {
            return;
        };
        let book = &mut self.books[key as usize];
        let Some(at) = book.live.iter().position(|g| *g == id) else {
            return;
        };
        book.live.remove(at);
        book.past.push_back(id);
        if book.past.len() > PAST
            && let Some(old) = book.past.pop_front()
        {
            seen.forgotten.extend(self.grants.remove(&old));
        }
    }

    /// A worker surely believed in a grant at this moment.
    fn believed(&mut self, grant: GrantId, at: Stamp, how: How, seen: &mut Seen) {
        if let Some(g) = self.grants.get_mut(&grant)
            && g.believed.index < at.index
        {
            g.believed = at;
            // No single grant takes a permit over, so nothing would end its lease.
            let renews = g.self_renewing && g.end.is_none() && g.mode != Mode::Semaphore;
            if let Some(mut lease) = g.lease.filter(|_| renews) {
                lease.still_held(at);
                g.set_lease(Some(lease));
            }
        }
        seen.beliefs.push(Belief { grant, at, how });
    }

    /// A worker uses nothing any longer that it held.
    fn left(&mut self, worker: u32, how: End, now: Stamp) {
        for id in self.books.iter().flat_map(|b| &b.live) {
            if let Some(g) = self.grants.get_mut(id)
                && g.worker == Some(worker)
            {
                g.end.get_or_insert((how, now));
            }
        }
    }

    /// Nothing held by `worker` (by anybody: `None`) is certain from here on.
    fn end_holds(&mut self, worker: Option<u32>, now: Stamp) {
        let ids: Vec<GrantId> = self.books.iter().flat_map(|b| b.live.clone()).collect();
        for id in ids {
            if let Some(g) = self.grants.get_mut(&id)
                && (worker.is_none() || g.worker == worker)
            {
                g.end_at(now);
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
            renewed_unknown: None,
            lost: None,
            beliefs: SmallVec::new(),
            forgotten: Vec::new(),
            said: Body::Other,
        }
    }
}
