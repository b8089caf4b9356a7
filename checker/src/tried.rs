//! Counts the situations in which a run's faults struck, such as "a pause hit the holder in the
//! first quarter of its lease while others waited". A situation is the state of a lock when the
//! fault's installation began. The counts are the `tried` field of `verdict.json`.
//!
//! `fencepost hunt --explore` uses them to look for situations that no run has exercised yet.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::fold::{F, Fault, Fold, Grant, KeyId, Seen, Stamp, What};

/// The most grants that are looked at for one fault. More locks rarely show another situation.
const GRANTS: usize = 1024;

/// Whom a fault hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hit {
    Server,
    /// A client that neither held nor had requested the lock.
    Other,
    /// A client whose acquire was pending.
    Asking,
    /// A client whose release was pending.
    Releasing,
    Holder,
}

/// How much of the lock's lease had elapsed, in quarters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lease {
    /// No client held the lock.
    #[serde(rename = "free")]
    Free,
    /// The lock was held without a lease.
    #[serde(rename = "held")]
    None,
    #[serde(rename = "quarter-1")]
    First,
    #[serde(rename = "quarter-2")]
    Second,
    #[serde(rename = "quarter-3")]
    Third,
    #[serde(rename = "quarter-4")]
    Fourth,
    /// The lease had expired, and its holder was not known to have stopped.
    #[serde(rename = "past")]
    Past,
}

/// A fault, and the state of one lock when it struck.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Situation {
    /// The fault's name, such as `pause`.
    pub fault: String,
    pub hit: Hit,
    pub lease: Lease,
    /// Whether a client that the fault did not hit was waiting for the lock.
    pub waiters: bool,
    /// The names of the other active faults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with: Vec<String>,
}

/// How often a situation occurred in a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tried {
    #[serde(flatten)]
    pub what: Situation,
    pub times: u64,
}

/// Counts the faults that took effect in a run, once for each distinct lock state that they met.
#[derive(Default)]
pub struct Count {
    /// The situations of faults that are still being installed, by their index in
    /// [`Fold::faults`].
    begun: BTreeMap<usize, BTreeSet<Situation>>,
    tried: BTreeMap<Situation, u64>,
}

impl Count {
    /// Processes the next event. `fold` is the state after it.
    pub fn event(&mut self, seen: &Seen, fold: &Fold) {
        let What::Fault(Some(i)) = seen.what else {
            return;
        };
        let fault = &fold.faults.all[i];
        if fault.start == seen.now {
            self.begun.insert(i, situations(fold, fault, seen.now));
        }
        if fault.sure == Some(seen.now) {
            for what in self.begun.remove(&i).unwrap_or_default() {
                *self.tried.entry(what).or_default() += 1;
            }
        }
    }

    /// Returns the counts in a deterministic order.
    pub fn finish(self) -> Vec<Tried> {
        let all = self.tried.into_iter();
        all.map(|(what, times)| Tried { what, times }).collect()
    }
}

/// The situations that a fault meets. If its targets were using any locks, only those locks count.
fn situations(fold: &Fold, fault: &Fault, now: Stamp) -> BTreeSet<Situation> {
    let number = |target: &str| target.strip_prefix("worker:")?.parse::<u32>().ok();
    let hit: Vec<u32> = fault.targets.iter().filter_map(|t| number(t)).collect();
    let is_hit = |worker: Option<u32>| worker.is_some_and(|w| hit.contains(&w));
    let nobody = match hit.is_empty() {
        true => Hit::Server,
        false => Hit::Other,
    };

    let of_targets = (hit.iter()).flat_map(|worker| fold.grants_of(*worker).rev());
    let mut locks = lock_states(fold, of_targets, nobody, is_hit, now);
    locks.retain(|lock| lock.hit != nobody);
    if locks.is_empty() {
        locks = lock_states(fold, fold.all_live(), nobody, is_hit, now);
        // Before the first request, there is one free lock.
        if locks.len() < fold.keys().max(1) as usize && fold.all_live().nth(GRANTS).is_none() {
            locks.push(LockState::free(nobody));
        }
    }

    let others = fold.faults.open().filter(|f| in_force(f));
    let mut with: Vec<String> = others.map(|f| f.fault.to_string()).collect();
    with.sort_unstable();
    with.dedup();
    let met = locks.into_iter().map(|lock| Situation {
        fault: fault.fault.to_string(),
        hit: lock.hit,
        lease: lock.lease,
        waiters: lock.has_waiters,
        with: with.clone(),
    });
    met.collect()
}

struct LockState {
    hit: Hit,
    lease: Lease,
    has_waiters: bool,
}

impl LockState {
    fn free(hit: Hit) -> LockState {
        LockState {
            hit,
            lease: Lease::Free,
            has_waiters: false,
        }
    }
}

/// The states of the locks that have one of these grants, or an open operation.
fn lock_states<'f>(
    fold: &'f Fold,
    grants: impl Iterator<Item = &'f Grant>,
    nobody: Hit,
    is_hit: impl Fn(Option<u32>) -> bool,
    now: Stamp,
) -> Vec<LockState> {
    let granted = grants.filter(|grant| grant.is_live()).take(GRANTS);
    let keys = (granted.map(|grant| grant.key)).chain(fold.open_ops().map(|op| op.key));
    let mut locks: BTreeMap<KeyId, _> = keys.map(|key| (key, LockState::free(nobody))).collect();

    for (key, lock) in &mut locks {
        for grant in fold.live_of(*key) {
            let Some(lease) = lease(grant, now) else {
                continue;
            };
            lock.lease = lock.lease.max(lease);
            if is_hit(grant.worker) && grant.release.is_none() {
                lock.hit = Hit::Holder;
            }
        }
    }
    for op in fold.open_ops() {
        let lock = locks.entry(op.key).or_insert(LockState::free(nobody));
        match op.f {
            F::Acquire if is_hit(op.worker) => lock.hit = lock.hit.max(Hit::Asking),
            F::Acquire => lock.has_waiters = true,
            F::Release if is_hit(op.worker) => lock.hit = lock.hit.max(Hit::Releasing),
            _ => {}
        }
    }
    locks.into_values().collect()
}

/// Whether a fault is active. One that affects no process, such as a snapshot, never is.
fn in_force(fault: &Fault) -> bool {
    fault.sure.is_some() && fault.heal.is_none() && (fault.nodes || !fault.workers.is_empty())
}

/// Returns how much of a grant's lease has elapsed. Returns `None` if the grant was released or
/// lost, or was abandoned and has expired.
fn lease(grant: &Grant, now: Stamp) -> Option<Lease> {
    let releasing = grant.release.is_some() && grant.until == grant.release;
    // Ignore an end at this very event. The fault itself makes a connection-bound lock uncertain.
    let ended = grant.until.is_some_and(|until| until.index < now.index);
    if ended && !releasing {
        return None;
    }
    let Some(promised) = grant.earliest_expiry().filter(|_| grant.ttl.is_some()) else {
        return Some(Lease::None);
    };
    let since = grant.renewed.map_or(grant.asked, |(sent, _)| sent).time;
    let gone = (now.time - since) as f64 / (promised - since).max(1) as f64;
    match gone {
        x if x < 0.25 => Some(Lease::First),
        x if x < 0.5 => Some(Lease::Second),
        x if x < 0.75 => Some(Lease::Third),
        x if x < 1.0 => Some(Lease::Fourth),
        _ => grant.end.is_none().then_some(Lease::Past),
    }
}
