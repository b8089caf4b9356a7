//! The built-in lock models for linearizability checks: mutexes, semaphores, and shared, re-entrant
//! and fenced locks. Each defines which responses are legal when operations run one at a time.

use smallvec::SmallVec;

use super::lock_ops::{Answer, LockCall, LockOp};
use crate::model::Model;

/// A lock or semaphore without owners. An acquire takes one permit, and a release returns one. With
/// one permit, this is the mutex model of Jepsen and Knossos.
pub struct Counting {
    pub permits: u32,
}

impl Model for Counting {
    type Op = LockOp;
    type State = u32;

    fn initial(&self) -> u32 {
        0
    }

    fn step(&self, taken: &u32, op: &LockOp) -> Option<u32> {
        let full = *taken == self.permits;
        match (op.call, op.answer) {
            (LockCall::Acquire, Answer::No) => full.then_some(*taken),
            (LockCall::Acquire, _) => (!full).then(|| taken + 1),
            (LockCall::Release, Answer::No) => None,
            (LockCall::Release, _) => taken.checked_sub(1),
            (LockCall::Held, Answer::Yes) => (*taken > 0).then_some(*taken),
            (LockCall::Held, Answer::No) => (*taken == 0).then_some(0),
            (LockCall::Held, Answer::Unknown) | (LockCall::Renew, _) => Some(*taken),
        }
    }

    fn is_read(&self, op: &LockOp) -> bool {
        reads(op)
    }
}

fn reads(op: &LockOp) -> bool {
    op.call == LockCall::Held || op.answer == Answer::No
}

/// A lock whose grants have owners and weights. An owner has at most one grant at a time.
///
/// With capacity 1, it is the owner-aware mutex. If exclusive grants weigh the whole capacity and
/// shared ones weigh 1, it is a shared/exclusive lock. Otherwise it is a weighted semaphore.
pub struct Owned {
    pub capacity: u32,
}

impl Model for Owned {
    type Op = LockOp;
    /// The owner and weight of each grant, sorted by owner.
    type State = SmallVec<(u32, u32), 2>;

    fn initial(&self) -> Self::State {
        SmallVec::new()
    }

    fn step(&self, held: &Self::State, op: &LockOp) -> Option<Self::State> {
        let at = held.iter().position(|h| h.0 == op.owner);
        let load: u64 = held.iter().map(|h| u64::from(h.1)).sum();
        let fits = at.is_none() && load + u64::from(op.weight) <= u64::from(self.capacity);
        let same = |yes: bool| yes.then(|| held.clone());
        match (op.call, op.answer) {
            (LockCall::Acquire, Answer::No) => same(!fits),
            (LockCall::Acquire, _) => fits.then(|| {
                let mut next = held.clone();
                next.push((op.owner, op.weight));
                next.sort_unstable();
                next
            }),
            (LockCall::Release, Answer::No) => same(at.is_none()),
            (LockCall::Release, answer) => match at {
                Some(i) => {
                    let mut next = held.clone();
                    next.remove(i);
                    Some(next)
                }
                None => same(answer == Answer::Unknown),
            },
            (LockCall::Held, Answer::Yes) => same(load > 0),
            (LockCall::Held, Answer::No) => same(load == 0),
            (LockCall::Held, Answer::Unknown) | (LockCall::Renew, _) => same(true),
        }
    }

    fn is_read(&self, op: &LockOp) -> bool {
        reads(op)
    }
}

/// A re-entrant mutex. Its owner may acquire it up to `limit` times, and it is free after as many
/// releases.
pub struct Reentrant {
    pub limit: u32,
}

impl Model for Reentrant {
    type Op = LockOp;
    /// Owner and depth.
    type State = Option<(u32, u32)>;

    fn initial(&self) -> Self::State {
        None
    }

    fn step(&self, held: &Self::State, op: &LockOp) -> Option<Self::State> {
        let mine = held.filter(|h| h.0 == op.owner);
        let room = held.is_none() || mine.is_some_and(|h| h.1 < self.limit);
        match (op.call, op.answer) {
            (LockCall::Acquire, Answer::No) => (!room).then_some(*held),
            (LockCall::Acquire, _) => room.then(|| Some((op.owner, mine.map_or(1, |h| h.1 + 1)))),
            (LockCall::Release, Answer::No) => mine.is_none().then_some(*held),
            (LockCall::Release, answer) => match mine {
                Some((o, d)) => Some((d > 1).then(|| (o, d - 1))),
                None => (answer == Answer::Unknown).then_some(*held),
            },
            (LockCall::Held, Answer::Yes) => held.is_some().then_some(*held),
            (LockCall::Held, Answer::No) => held.is_none().then_some(None),
            (LockCall::Held, Answer::Unknown) | (LockCall::Renew, _) => Some(*held),
        }
    }

    fn is_read(&self, op: &LockOp) -> bool {
        reads(op)
    }
}

/// A re-entrant read-write lock, as in Java and Curator. The exclusive holder may also acquire the
/// shared lock and release either (a downgrade). A client that holds only the shared lock cannot
/// acquire the exclusive one (an upgrade).
pub struct ReentrantShared;

impl Model for ReentrantShared {
    type Op = LockOp;
    /// Owner, exclusive depth and shared depth, by owner.
    type State = SmallVec<(u32, u32, u32), 2>;

    fn initial(&self) -> Self::State {
        SmallVec::new()
    }

    fn step(&self, held: &Self::State, op: &LockOp) -> Option<Self::State> {
        let at = held.iter().position(|h| h.0 == op.owner);
        let (x, s) = at.map_or((0, 0), |i| (held[i].1, held[i].2));
        let others = || held.iter().filter(|h| h.0 != op.owner);
        let shared = op.weight == 1;
        let fits = match shared {
            true => others().all(|h| h.1 == 0),
            false => others().next().is_none() && (x > 0 || s == 0),
        };
        let becomes = |x: u32, s: u32| {
            let mut next = held.clone();
            match (at, x + s) {
                (Some(i), 0) => drop(next.remove(i)),
                (Some(i), _) => next[i] = (op.owner, x, s),
                (None, _) => next.push((op.owner, x, s)),
            }
            next.sort_unstable();
            next
        };
        let same = |yes: bool| yes.then(|| held.clone());
        // A release that names no mode releases the exclusive lock first.
        let back = match op.weight {
            1 => (s > 0).then(|| (x, s - 1)),
            0 if x == 0 => (s > 0).then(|| (x, s - 1)),
            _ => (x > 0).then(|| (x - 1, s)),
        };
        match (op.call, op.answer) {
            (LockCall::Acquire, Answer::No) => same(!fits),
            (LockCall::Acquire, _) if shared => fits.then(|| becomes(x, s + 1)),
            (LockCall::Acquire, _) => fits.then(|| becomes(x + 1, s)),
            (LockCall::Release, Answer::No) => same(back.is_none()),
            (LockCall::Release, answer) => match back {
                Some((x, s)) => Some(becomes(x, s)),
                None => same(answer == Answer::Unknown),
            },
            (LockCall::Held, Answer::Yes) => same(!held.is_empty()),
            (LockCall::Held, Answer::No) => same(held.is_empty()),
            (LockCall::Held, Answer::Unknown) | (LockCall::Renew, _) => same(true),
        }
    }

    fn is_read(&self, op: &LockOp) -> bool {
        reads(op)
    }
}

/// The state of a fenced lock. `last` is the highest token issued. A grant of unknown outcome takes
/// the lowest possible token, which allows the most orders, and `exact` is false until a later
/// operation names its token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fenced {
    pub holder: Option<(u32, u32)>,
    pub last: Option<u64>,
    pub exact: bool,
}

impl Fenced {
    const START: Fenced = Fenced {
        holder: None,
        last: None,
        exact: true,
    };

    fn grant(&self, holder: (u32, u32), fence: Option<u64>) -> Option<Fenced> {
        let exact = fence.is_some();
        let last = match (fence, self.last) {
            (Some(f), Some(l)) if f <= l => return None,
            (Some(f), _) => f,
            (None, None) => 0,
            (None, Some(l)) => l.checked_add(1)?,
        };
        Some(Fenced {
            holder: Some(holder),
            last: Some(last),
            exact,
        })
    }

    /// Refines the state, given that the current hold has this token. Returns `None` if it cannot
    /// have.
    fn named(&self, fence: Option<u64>) -> Option<Fenced> {
        match (fence, self.last) {
            (None, _) => Some(*self),
            (Some(f), Some(l)) if f == l || (!self.exact && f > l) => Some(Fenced {
                last: Some(f),
                exact: true,
                ..*self
            }),
            _ => None,
        }
    }
}

/// A mutex in which each grant has a higher token than all earlier ones. With `leased`, a lease may
/// expire at any time. One grant may then follow another without a release, and a release may
/// always return "not held".
pub struct FencedMutex {
    pub leased: bool,
}

impl Model for FencedMutex {
    type Op = LockOp;
    type State = Fenced;

    fn initial(&self) -> Fenced {
        Fenced::START
    }

    fn step(&self, s: &Fenced, op: &LockOp) -> Option<Fenced> {
        let free = Fenced { holder: None, ..*s };
        let mine = s
            .holder
            .filter(|h| h.0 == op.owner)
            .and_then(|_| s.named(op.fence));
        match (op.call, op.answer) {
            (LockCall::Acquire, Answer::No) => (s.holder.is_some() || self.leased).then_some(*s),
            (LockCall::Acquire, _) if s.holder.is_some() && !self.leased => None,
            (LockCall::Acquire, _) => s.grant((op.owner, 1), op.fence),
            (LockCall::Release, Answer::No) if self.leased => {
                Some(if mine.is_some() { free } else { *s })
            }
            (LockCall::Release, Answer::No) => {
                (mine.is_none() || !s.exact && op.fence.is_some()).then_some(*s)
            }
            (LockCall::Release, answer) => match mine {
                Some(named) => Some(Fenced {
                    holder: None,
                    ..named
                }),
                None => (answer == Answer::Unknown).then_some(*s),
            },
            (LockCall::Held, Answer::Yes) => (s.holder.is_some() || self.leased).then_some(*s),
            (LockCall::Held, Answer::No) => (s.holder.is_none() || self.leased).then_some(*s),
            (LockCall::Held, Answer::Unknown) | (LockCall::Renew, Answer::Unknown) => Some(*s),
            (LockCall::Renew, Answer::Yes) => mine,
            // The lease had expired by then.
            (LockCall::Renew, Answer::No) => Some(if mine.is_some() { free } else { *s }),
        }
    }

    fn is_read(&self, op: &LockOp) -> bool {
        reads(op) && !(self.leased && matches!(op.call, LockCall::Release | LockCall::Renew))
    }
}

/// A re-entrant fenced mutex. A re-entrant grant keeps the token of the outermost one or, with
/// `raise`, gets a higher one.
pub struct ReentrantFenced {
    pub raise: bool,
}

impl Model for ReentrantFenced {
    type Op = LockOp;
    type State = Fenced;

    fn initial(&self) -> Fenced {
        Fenced::START
    }

    fn step(&self, s: &Fenced, op: &LockOp) -> Option<Fenced> {
        let mine = s.holder.filter(|h| h.0 == op.owner);
        match (op.call, op.answer) {
            (LockCall::Acquire, Answer::No) => (s.holder.is_some() && mine.is_none()).then_some(*s),
            (LockCall::Acquire, _) => match (s.holder, mine) {
                (None, _) => s.grant((op.owner, 1), op.fence),
                (_, Some((o, d))) if self.raise => s.grant((o, d + 1), op.fence),
                (_, Some((o, d))) => s.named(op.fence).map(|n| Fenced {
                    holder: Some((o, d + 1)),
                    ..n
                }),
                _ => None,
            },
            (LockCall::Release, Answer::No) => mine.is_none().then_some(*s),
            (LockCall::Release, answer) => match mine {
                Some((o, d)) => Some(Fenced {
                    holder: (d > 1).then(|| (o, d - 1)),
                    ..*s
                }),
                None => (answer == Answer::Unknown).then_some(*s),
            },
            (LockCall::Held, Answer::Yes) => s.holder.is_some().then_some(*s),
            (LockCall::Held, Answer::No) => s.holder.is_none().then_some(*s),
            (LockCall::Held, Answer::Unknown) | (LockCall::Renew, _) => Some(*s),
        }
    }

    fn is_read(&self, op: &LockOp) -> bool {
        reads(op)
    }
}
