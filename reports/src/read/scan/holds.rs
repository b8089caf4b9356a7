//! Lists every period in which a client held a lock, for the plots and the timeline of a report.

use fencepost_checker::fold::{Fold, Grant, GrantId, KeyId, Stamp, Who};

pub(crate) struct Hold {
    pub id: GrantId,
    pub asked: i64,
    pub ok: Stamp,
    /// The end of the valid hold. `believed` is when the client stopped claiming the lock.
    pub until: Option<i64>,
    pub believed: i64,
    /// The time until which the client provably held the lock.
    certain: i64,
    pub key: KeyId,
    pub who: Who,
    pub fence: Option<u64>,
}

impl Hold {
    fn of(grant: &Grant) -> Hold {
        let ended = grant.end.map_or(grant.believed.time, |(_, at)| at.time);
        Hold {
            id: grant.id,
            asked: grant.acquire.time,
            ok: grant.ok,
            until: grant.held_until(),
            believed: ended.max(grant.believed.time),
            certain: grant.certain_until(),
            key: grant.key,
            who: lane(grant.who),
            fence: grant.fence,
        }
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
        let mut holds = Vec::from_iter(fold.grants().map(|grant| Hold::of(&grant)));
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
