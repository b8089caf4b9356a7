//! Refusals of a lock that surely nobody holds, which `freed-in-time` judges.
//!
//! A lock is surely free from the answer to its last holder's release on, while no acquire of it
//! has an outcome that is unknown. A refusal that was asked for after that, and answered while
//! nothing that could have taken the lock was open, has no right reason. One alone may be a poll
//! that missed, or rivals who stood in each other's way; when they go on for longer than a bound,
//! the lock was not freed. Nor was it when that happens again and again, each time until
//! a lease runs out: an unlock that does nothing.
//!
//! Who waits in a queue and gives up has its place until the service has taken that back. How long
//! that may have been is told by how late it was refused, and a bound is longer by as much.

use fencepost_history::EventType;
use hashbrown::{HashMap, HashSet};

use super::Finding;
use super::finding::{plural, seconds};
use crate::fold::{F, Fold, Grant, GrantId, KeyId, Mode, Op, Stamp, Who};

/// Refusals in one stretch that are no accident.
const REPEATED: usize = 3;
/// Refusals of one stretch that are remembered; the last gives way to a later one.
const REMEMBERED: usize = 64;
/// Shortest stretch that counts, in nanoseconds: above any client's pause between two tries.
const STRETCH: i64 = 1_000_000_000;

/// A stretch that ended with a grant counts from this length on: rivals are not in each other's way
/// for so long.
const BRIEF: i64 = 200_000_000;
/// As many of those, one after another, are no accident.
const OFTEN: usize = 3;
/// Stretches that wait for who may explain them, at most.
const WAITING: usize = 256;

#[derive(Clone, Copy)]
pub(super) struct Refusal {
    pub who: Who,
    pub asked: Stamp,
    pub answered: Stamp,
}

#[derive(Default)]
struct Key {
    /// Grants of which no release was answered.
    holders: HashSet<GrantId>,
    /// An acquire or a release of unknown outcome: somebody may hold it for good.
    unknown: bool,
    /// The last holder, and when its release was asked for and answered.
    freed: Option<(Grant, Stamp, Stamp)>,
    /// Since when refusals count: its release, or the last fault's end.
    free: Stamp,
    refusals: Vec<Refusal>,
    /// For how long, since `counted`, those who gave up may have been in the way, in nanoseconds;
    /// and the one who may have been for longest.
    in_the_way: i64,
    longest: i64,
    counted: Stamp,
    told: bool,
}

/// For how long an acquire that was not granted may have kept others from the lock: its answer was
/// due when its wait was over, and the notice that it was its turn may have been as late.
fn in_the_way(op: &Op, now: Stamp) -> i64 {
    now.time
        .saturating_sub(op.wait_over())
        .max(0)
        .saturating_mul(2)
}

/// Refusals that a grant ended, and the processes that may turn out to have had the lock meanwhile.
struct Stretch {
    free: Stamp,
    last: Stamp,
    open: Vec<u64>,
    /// How much longer it was than can be explained, in nanoseconds.
    beyond: i64,
    finding: Finding,
}

#[derive(Default)]
pub(crate) struct Refused {
    keys: HashMap<KeyId, Key>,
    waiting: Vec<Stretch>,
    /// Those that are certain, until there are enough.
    short: Vec<Finding>,
    /// How many of them came one after another, and the end of the last of these.
    times: usize,
    until: Stamp,
}

impl Refused {
    pub(crate) fn granted(&mut self, fold: &Fold, b: &Grant, delay: i64) {
        self.ended(fold, b, delay);
        let key = self.keys.entry(b.key).or_default();
        if b.mode == Mode::Exclusive {
            // Whoever died with it, or lost it, is no holder for the service any more.
            key.holders.clear();
        }
        key.holders.insert(b.id);
        key.refusals.clear();
        key.told = false;
    }

    /// The refusals before a grant: did they go on for longer than an accident?
    fn ended(&mut self, fold: &Fold, b: &Grant, delay: i64) {
        let Some(key) = self.keys.get(&b.key).filter(|k| !k.told) else {
            return;
        };
        let sure =
            |r: &&Refusal| r.asked.index > key.free.index && r.answered.index < b.asked.index;
        let sure: Vec<Refusal> = key.refusals.iter().filter(sure).copied().collect();
        let (Some(last), Some(freed)) = (sure.last(), &key.freed) else {
            return;
        };
        let lasted = last.answered.time - key.free.time - BRIEF - delay;
        let beyond = lasted.saturating_sub(key.in_the_way);
        if beyond <= 0 || self.waiting.len() >= WAITING {
            return;
        }
        let asking = fold.open_ops();
        let asking = asking.filter(|o| o.key == b.key && o.f == F::Acquire);
        self.waiting.push(Stretch {
            free: key.free,
            last: last.answered,
            open: asking
                .filter(|o| o.invoke.index < last.answered.index)
                .map(|o| o.process)
                .collect(),
            beyond,
            finding: story(fold, freed, key.free, &sure),
        });
    }

    /// An acquire returned: what nobody can have caused any more, once that is no accident.
    pub(crate) fn returned(
        &mut self,
        op: &Op,
        now: Stamp,
        kind: EventType,
        granted: Option<&Grant>,
        calm: Option<Stamp>,
    ) -> Vec<Finding> {
        let in_the_way = in_the_way(op, now);
        if kind == EventType::Fail {
            let key = self.keys.entry(op.key).or_default();
            if let Some(calm) = calm.filter(|c| c.index > key.counted.index) {
                // Whoever gave up before it is out of the way as soon as the last of them.
                (key.counted, key.in_the_way) = (calm, key.longest);
                key.refusals.clear();
            }
            key.in_the_way = key.in_the_way.saturating_add(in_the_way);
            key.longest = key.longest.max(in_the_way);
        }
        self.waiting.retain_mut(|s| {
            let Some(at) = s.open.iter().position(|p| *p == op.process) else {
                return true;
            };
            s.open.swap_remove(at);
            match kind {
                EventType::Ok => granted.is_some_and(|b| b.asked.index > s.last.index),
                EventType::Fail => {
                    s.beyond = s.beyond.saturating_sub(in_the_way);
                    s.beyond > 0
                }
                _ => false,
            }
        });
        let (certain, waiting) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition::<Vec<_>, _>(|s| s.open.is_empty());
        self.waiting = waiting;
        for s in certain {
            // A service that stalls once lets the waits for many locks run out together.
            if s.free.time >= self.until.time {
                (self.times, self.until) = (self.times + 1, s.last);
            }
            self.short.push(s.finding);
        }
        match self.times >= OFTEN {
            true => std::mem::take(&mut self.short),
            false => Vec::new(),
        }
    }

    /// An acquire may have been granted, or a hold may go on, unseen.
    pub(crate) fn unknown(&mut self, key: KeyId) {
        let key = self.keys.entry(key).or_default();
        key.unknown = true;
        key.refusals.clear();
    }

    /// A release was answered ok.
    pub(crate) fn released(&mut self, fold: &Fold, op: &Op, now: Stamp) {
        let Some(grant) = op.grant.and_then(|id| fold.grant(id)) else {
            return;
        };
        let key = self.keys.entry(op.key).or_default();
        if grant.depth == 0 && key.holders.remove(&grant.id) && key.holders.is_empty() {
            key.freed = Some((grant.clone(), op.invoke, now));
            key.refusals.clear();
            (key.counted, key.in_the_way, key.longest) = (now, 0, 0);
        }
    }

    /// A refusal: a finding once it is certain that they have gone on for longer than `bound`, with
    /// no fault in force since `calm`.
    pub(crate) fn refused(
        &mut self,
        fold: &Fold,
        op: &Op,
        now: Stamp,
        calm: Stamp,
        bound: i64,
    ) -> Option<Finding> {
        let key = self.keys.get_mut(&op.key)?;
        let last = key.freed.as_ref()?;
        let free = if last.2.index > calm.index {
            last.2
        } else {
            calm
        };
        let possible = !key.holders.is_empty() || key.unknown || key.told;
        if possible || op.invoke.index <= free.index {
            return None;
        }
        if key.refusals.len() == REMEMBERED {
            key.refusals.pop();
        }
        key.free = free;
        key.refusals.push(Refusal {
            who: op.who,
            asked: op.invoke,
            answered: now,
        });
        // Whoever waits still may turn out to have been granted it meanwhile.
        let waiting = fold
            .open_ops()
            .filter(|o| o.key == op.key && o.f == F::Acquire);
        let until = waiting.map(|o| o.invoke.index).min().unwrap_or(u64::MAX);
        let sure = key.refusals.iter();
        let sure: Vec<Refusal> = sure
            .filter(|r| r.asked.index > free.index && r.answered.index < until)
            .copied()
            .collect();
        let until = sure.last()?.answered.time;
        if sure.len() < REPEATED
            || until - free.time <= bound.max(STRETCH).saturating_add(key.in_the_way)
        {
            return None;
        }
        let finding = story(fold, last, free, &sure);
        key.told = true;
        Some(finding)
    }
}

/// Of one stretch: its last holder with its release, since when nobody holds the lock, and the
/// refusals.
fn story(
    fold: &Fold,
    (holder, release, freed): &(Grant, Stamp, Stamp),
    free: Stamp,
    refusals: &[Refusal],
) -> Finding {
    let (first, last) = (refusals[0], refusals[refusals.len() - 1]);
    let mut f = Finding::new(format!(
        "{} is refused {}, for {} after {} gave it back, though nobody can hold it",
        holder.name,
        plural(refusals.len() as u64, "time"),
        seconds(last.answered.time - free.time),
        holder.who()
    ))
    .granted(holder)
    .tell(
        *release,
        format!("{} releases {}", holder.who(), holder.name),
    )
    .tell(
        *freed,
        "its release is answered: nobody holds it from here on",
    );
    let mut faults = fold.faults.all.iter().rev();
    let hit = faults.find(|i| !i.skipped && i.end.is_none_or(|e| e.index > holder.ok.index));
    if let Some(fault) = hit {
        f = f.tell(fault.start, format!("a fault begins: {}", fault.fault));
    }
    f.cite(first.asked)
        .tell(first.answered, format!("{} is refused it", first.who))
        .cite(last.asked)
        .tell(last.answered, format!("{} is refused it still", last.who))
}
