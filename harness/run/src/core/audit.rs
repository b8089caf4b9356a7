//! Decides how long an audited run goes on after its last heal, and tries the locks that have not
//! been granted since. It does no I/O.
//!
//! The audit only collects evidence, and the checks decide. It lasts until acquires have stopped
//! failing and every lock was granted again, or until the deadlines of `available` and
//! `freed-in-time` have passed.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use fencepost_workloads::protocol::{Answer, OpName};
use foldhash::HashMap;

use super::api::Settings;
use super::scripted::{Call, Request, Rival, Scripted, Wanted};
use super::slot::{Role, Slot};
use super::warm_up::is_served;

const SECOND: i64 = 1_000_000_000;
/// The pause between two attempts on one lock.
const RETRY: i64 = SECOND / 4;
/// The audit goes on for this long after a deadline, so that the history has evidence beyond it.
const BEYOND_DEADLINE: i64 = 3 * SECOND / 2;
/// If acquires still fail when the time for recovery is over, they are counted for this long.
const LATE_FAILURES: i64 = 5 * SECOND;

/// A lock that has not been granted since the last heal.
struct Pending {
    /// When a client last stopped holding it.
    vacated: i64,
    last_refusal: i64,
}

pub(crate) struct Audit {
    cfg: Arc<Settings>,
    used: BTreeSet<Arc<str>>,
    /// The locks that keepers hold throughout the run, until the audit tells them to release.
    kept: BTreeSet<Arc<str>>,
    began: Option<i64>,
    pending: HashMap<Arc<str>, Pending>,
    /// The locks to try, each with the earliest time for that.
    queue: VecDeque<(i64, Arc<str>)>,
    rivals: Vec<Rival>,
    last_failure: Option<i64>,
    /// The last event from which `freed-in-time` counts again for every lock.
    deadlines_restarted: i64,
}

impl Audit {
    pub(crate) fn new(cfg: Arc<Settings>) -> Audit {
        Audit {
            cfg,
            used: BTreeSet::new(),
            kept: BTreeSet::new(),
            began: None,
            pending: HashMap::default(),
            queue: VecDeque::new(),
            rivals: Vec::new(),
            last_failure: None,
            deadlines_restarted: 0,
        }
    }

    /// Begins the audit. Returns false if the run has none.
    pub(crate) fn begin(&mut self, scripted: &Scripted, now: i64) -> bool {
        if !self.cfg.audited {
            return false;
        }

        for lock in std::mem::take(&mut self.used) {
            let pending = Pending {
                vacated: now,
                last_refusal: now,
            };
            self.pending.insert(lock.clone(), pending);
            self.queue.push_back((now, lock));
        }

        self.rivals = scripted
            .ids()
            .map(|actor| Rival::new(actor, 0, 0))
            .collect();
        self.began = Some(now);
        true
    }

    pub(crate) fn is_running(&self) -> bool {
        self.began.is_some()
    }

    /// Notes that a client has requested its lock. The response may never come.
    pub(crate) fn requested(&mut self, client: &Slot) {
        if !self.cfg.audited || self.is_running() {
            return;
        }

        self.used.insert(client.key.clone());
        if client.role == Role::Keeper {
            self.kept.insert(client.key.clone());
        }
    }

    /// Handles the response to any client's operation.
    pub(crate) fn answered(&mut self, client: &Slot, op: OpName, answer: &Answer, now: i64) {
        let lock = &client.key;
        match op {
            _ if !self.is_running() => {}
            OpName::Release => self.vacated(lock, now),
            OpName::Acquire if matches!(answer, Answer::Granted(_)) => {
                self.pending.remove(lock);
            }
            OpName::Acquire if is_served(answer) => {
                if let Some(pending) = self.pending.get_mut(lock) {
                    pending.last_refusal = client.op_start;
                }
            }
            OpName::Acquire => {
                self.last_failure = Some(now);
                self.restart_deadlines(now);
            }
            _ => {}
        }
    }

    /// Notes that a client has released or lost the lock.
    pub(crate) fn vacated(&mut self, lock: &str, now: i64) {
        if let Some(pending) = self.pending.get_mut(lock) {
            pending.vacated = now;
        }
    }

    /// Notes a possible election, after which the new leader may restart every lease.
    pub(crate) fn restart_deadlines(&mut self, now: i64) {
        self.deadlines_restarted = now;
    }

    /// How long the keepers go on after the last heal, so that a stale claim outlasts its excuse.
    fn shortest(&self) -> i64 {
        if self.cfg.promised.facts().lease || !self.cfg.takes_turns {
            self.cfg.calm
        } else {
            self.cfg.calm.max(self.cfg.recovery + BEYOND_DEADLINE)
        }
    }

    /// Returns true once, when the keepers must release their locks.
    pub(crate) fn dismisses_keepers(&mut self, now: i64) -> bool {
        let is_due = self
            .began
            .is_some_and(|began| now - began >= self.shortest());
        if !is_due || self.kept.is_empty() {
            return false;
        }

        for lock in std::mem::take(&mut self.kept) {
            self.vacated(&lock, now);
        }
        true
    }

    /// The next operation of the audit's clients, if one is due.
    pub(crate) fn next(&mut self, scripted: &Scripted, now: i64) -> Option<Request> {
        let mut next_attempt = || {
            while let Some((_, lock)) = self.queue.pop_front_if(|(due, _)| *due <= now) {
                if self.pending.contains_key(&lock) {
                    self.queue.push_back((now + RETRY, lock.clone()));
                    return Some(Call::Acquire(Wanted::once(lock, self.cfg.ttl)));
                }
            }
            None
        };

        // The clients take turns, so that a lock is tried through every worker.
        let mut rivals = self.rivals.iter_mut();
        let request = rivals.find_map(|rival| rival.next(scripted, now, &mut next_attempt))?;
        self.rivals.rotate_left(1);
        Some(request)
    }

    /// Whether the run must go on, because a deadline is neither met nor over.
    pub(crate) fn is_undecided(&self, scripted: &Scripted, now: i64) -> bool {
        let Some(began) = self.began else {
            return false;
        };
        let lasted = now - began;
        if lasted < self.shortest() || !self.kept.is_empty() {
            return true;
        }

        // A service has recovered once it has worked for as long as it had failed.
        let failing = self
            .last_failure
            .filter(|last| now - last < (last - began).max(SECOND));
        if failing.is_some() && lasted < self.cfg.recovery + LATE_FAILURES {
            return true;
        }

        let allowed = scripted.time_to_free().saturating_add(BEYOND_DEADLINE);
        self.pending.values().any(|pending| {
            let since = pending.vacated.max(self.deadlines_restarted);
            // Failures and elections restart the deadline, but must not prolong the run for ever.
            let limit =
                (self.shortest() + self.cfg.recovery + LATE_FAILURES).saturating_add(allowed);
            pending.last_refusal - since <= allowed && lasted < limit
        })
    }
}
