//! Describes every period in which a client held a lock. The sequence diagrams, the timeline and
//! the plots all draw a hold from this one description, so that they agree.

use fencepost_checker::fold::{End, Fold, Grant, GrantId, KeyId, Stamp, Who};
use fencepost_history::Mode;

/// A client holds its lock from `ok` to `certain`. If `believed` is later, the client went on using
/// the lock until then, but may have lost it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Hold {
    pub id: GrantId,
    pub asked: i64,
    pub ok: Stamp,
    /// It is `i64::MAX` if nothing in the history ends the hold.
    pub certain: i64,
    pub believed: i64,
    /// How and when the client stopped using the lock.
    pub end: Option<(End, Stamp)>,
    pub key: KeyId,
    pub who: Who,
    pub fence: Option<u64>,
    pub is_exclusive: bool,
}

impl Hold {
    pub(crate) fn of(grant: &Grant) -> Hold {
        let ended = grant.end.map_or(grant.believed.time, |(_, at)| at.time);
        Hold {
            id: grant.id,
            asked: grant.acquire.time,
            ok: grant.ok,
            // A lease can have run out before its grant arrives.
            certain: end_of_right(grant).max(grant.ok.time),
            believed: ended.max(grant.believed.time),
            end: grant.end,
            key: grant.key,
            who: lane(grant.who),
            fence: grant.fence,
            is_exclusive: grant.mode == Mode::Exclusive,
        }
    }

    /// The end of both its parts.
    pub(crate) fn until(&self) -> i64 {
        self.certain.max(self.believed)
    }

    /// The start and the end of the time that it shares with a hold which it excludes.
    pub(crate) fn conflict(&self, other: &Hold) -> Option<(i64, i64)> {
        let excludes = self.key == other.key && (self.is_exclusive || other.is_exclusive);
        let from = self.ok.time.max(other.ok.time);
        let to = self.until().min(other.until());
        (excludes && from < to).then_some((from, to))
    }
}

/// When the client's right to the lock may have ended. A worker that reports a loss only knows that
/// it was after its last check. If the lease could have expired by then, that is the one end shown.
fn end_of_right(grant: &Grant) -> i64 {
    let certain = grant.certain_until();
    let is_last_check = grant.lost.is_some_and(|checked| checked.time == certain);
    match (grant.earliest_expiry(), grant.end) {
        (Some(expiry), Some((_, ended))) if is_last_check && expiry <= ended.time => expiry,
        _ => certain,
    }
}

/// The client as a page names it, which is the same for all its processes.
pub(crate) fn lane(who: Who) -> Who {
    let process = if who.worker.is_some() { 0 } else { who.process };
    Who { process, ..who }
}

/// Two clients used one lock for `length` nanoseconds, starting at `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Overlap {
    pub at: i64,
    pub length: i64,
    /// Whether the earlier client's lease was provably still valid.
    pub by_right: bool,
}

/// All holds of a run, in the order of their grants.
pub(crate) struct Holds(pub Vec<Hold>);

impl Holds {
    pub(crate) fn of(fold: &Fold) -> Holds {
        let mut holds = Vec::with_capacity(fold.grant_count());
        holds.extend(fold.grants().map(|grant| Hold::of(&grant)));
        holds.sort_unstable_by_key(|hold| hold.id);
        Holds(holds)
    }

    /// The time and the fencing token of each grant of a lock, in order.
    pub(crate) fn fences(&self, key: KeyId) -> impl Iterator<Item = (i64, u64)> {
        let holds = self.0.iter().filter(move |hold| hold.key == key);
        holds.filter_map(|hold| Some((hold.ok.time, hold.fence?)))
    }

    /// Each grant of a lock that another client was still using, in order of time.
    pub(crate) fn overlaps(&self, fold: &Fold) -> Vec<Overlap> {
        // For each lock, the earlier hold whose client claimed it the longest.
        let mut longest: Vec<Option<&Hold>> = vec![None; fold.keys() as usize];
        let mut found = Vec::new();

        for hold in &self.0 {
            let before = longest[hold.key as usize].get_or_insert(hold);
            let length = before.believed.min(hold.believed) - hold.ok.time;
            if length > 0 && before.who != hold.who {
                found.push(Overlap {
                    at: hold.ok.time,
                    length,
                    by_right: before.certain > hold.ok.time,
                });
            }
            if before.believed < hold.believed {
                *before = hold;
            }
        }
        found
    }
}
