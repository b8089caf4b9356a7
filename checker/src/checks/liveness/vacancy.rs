//! Tracks when no client holds a lock, and by when the service must therefore grant it again. The
//! `freed-in-time` check compares refusals and late grants with that deadline.
//!
//! A lock is *vacant* if no live client holds it and no fault affects it. The service may still
//! keep it for a while: for a holder that died or lost it, after an operation of unknown outcome,
//! or after a fault. Once that time has passed, the lock is provably free.

use fencepost_history::stamp::{millis, nanos};
use fencepost_history::{EventType, F, FaultKind, RunFile};
use hashbrown::HashSet;
use smallvec::SmallVec;

use super::fault_free::{ANY_WORKER, FaultFree};
use super::retransmissions::{Retransmissions, blocks_packets, is_network_faulty};
use crate::checks::Cx;
use crate::fold::{Fault, Fold, Grant, GrantId, GrantIds, KeyId, Mode, Op, Scope, Stamp, What};

/// How long a lock may stay unavailable, if it should be free after `time` and its lock-delay. The
/// times are in nanoseconds.
pub(super) fn allowance(run: &RunFile, time: i64) -> i64 {
    let delayed = time.saturating_add(millis(run.system.lock_delay_ms));
    (delayed as f64 * run.allow.freed_factor.max(1.0)) as i64
}

/// A period in which no live client holds a lock and no fault affects it.
#[derive(Clone, Copy)]
pub(super) struct Vacancy {
    /// The last event that may have prolonged a hold, and a description of it.
    pub since: Stamp,
    pub cause: &'static str,
    /// The time by which even a hold that nobody released must have ended, if there is one.
    pub deadline: Option<i64>,
    /// The time from which the lock is provably free. It is `since` after a confirmed release.
    pub free_from: Option<i64>,
    /// Whether the lock was left without a confirmed release.
    pub orphaned: bool,
    pub last_holder: Option<GrantId>,
    pub fault_free_since: Stamp,
}

#[derive(Default)]
struct Lock {
    holders: GrantIds,
    last_holder: Option<GrantId>,
    /// The workers that have requested it, sorted.
    workers: SmallVec<u32, 4>,
    /// Its longest lease, in nanoseconds.
    ttl: i64,
    prolonged: Option<(Stamp, &'static str)>,
    /// The last hold that ended without a confirmed release, until a conflicting grant is made.
    orphan: Option<(GrantId, Mode, Stamp)>,
    /// The last acquire or release of unknown outcome.
    uncertain: Option<Stamp>,
    retransmissions: Retransmissions,
    /// When its last exclusive grant was requested. That grant proves that no older request blocks
    /// it.
    last_exclusive: Stamp,
    /// Whether a request for it has failed during a fault, and may have left something behind.
    has_failed_in_fault: bool,
}

impl Lock {
    fn abandon(&mut self, g: &Grant, now: Stamp, cause: &'static str) {
        self.holders.remove(g.id);
        self.orphan = Some((g.id, g.mode, now));
        (self.last_holder, self.prolonged) = (Some(g.id), Some((now, cause)));
    }

    fn release(&mut self, g: &Grant, op: &Op, kind: EventType, now: Stamp) {
        let orphan = self.orphan.is_some_and(|(id, ..)| id == g.id);
        let repeated = g.freed.is_some_and(|f| f.index < op.invoke.index);
        if repeated || !(orphan || self.holders.contains(g.id)) {
            return;
        }
        if kind != EventType::Ok {
            self.uncertain = Some(now);
        }
        if g.release.is_none_or(|last| last.index > op.invoke.index) {
            // A re-entrant lock is held until its outermost release.
        } else if orphan || kind != EventType::Ok || op.held == Some(false) {
            self.abandon(g, now, "its holder tried to release it");
        } else {
            self.holders.remove(g.id);
            (self.last_holder, self.prolonged) =
                (Some(g.id), Some((now, "its holder released it")));
        }
    }
}

/// Whether the holder of an unreleased grant is the target of a kill that is not confirmed yet. A
/// service that watches the connection can pass the lock on before the confirmation is recorded.
fn is_being_killed(fold: &Fold, g: &Grant, now: Stamp) -> bool {
    let Some(worker) = g.worker.filter(|_| g.release.is_none()) else {
        return false;
    };
    fold.faults
        .affecting(Scope::Worker(worker), now.time, now.time)
        .any(|fault| fault.is(FaultKind::ends) && fault.sure.is_none())
}

/// The vacancies of all locks.
pub(super) struct Vacancies {
    locks: Vec<Lock>,
    /// The locks for which an acquire may still be on its way through a faulty network.
    blocked: HashSet<KeyId>,
    fault_free: FaultFree,
    requires_lasting_releases: bool,
    /// The longest lease of any lock, in nanoseconds. It applies to locks that were never granted.
    pub longest_ttl: i64,
}

impl Vacancies {
    pub(super) fn new(run: &RunFile) -> Self {
        Vacancies {
            locks: Vec::new(),
            blocked: HashSet::new(),
            fault_free: FaultFree::new(),
            requires_lasting_releases: run.rules.requires_lasting_releases,
            longest_ttl: millis(run.lease.ttl_ms.unwrap_or(0)),
        }
    }

    /// The vacancy of a lock. There is none before its first use, when anyone may hold it.
    pub(super) fn current(&self, run: &RunFile, key: KeyId) -> Option<Vacancy> {
        let lock = self
            .locks
            .get(key as usize)
            .filter(|l| l.holders.is_empty())?;
        let (prolonged, healed) = (lock.prolonged?, self.fault_free.start(&lock.workers)?);
        let own = prolonged.0.index >= healed.0.index;
        let (since, cause) = if own { prolonged } else { healed };

        let ttl = if lock.ttl > 0 {
            lock.ttl
        } else {
            self.longest_ttl
        };
        let lease = (ttl > 0).then(|| allowance(run, ttl));
        // Even without a lease, something must free the lock of a dead holder.
        let timeout = Some(lease.unwrap_or(millis(run.allow.recovery_ms)));
        let after = |at: Stamp, time: Option<i64>| time.map(|t| at.time.saturating_add(t));

        // A fault on a client can leave part of a quorum or a queue entry behind, but one server
        // without a queue keeps nothing for a request that definitely failed.
        let simple = run.nodes == Some(1) && !run.system.fifo;
        let disturbed = if simple {
            self.fault_free.servers?
        } else {
            healed
        }
        .0;
        // If releases must last, only an abandoned grant or a failed request can leave something.
        // A new leader may start an abandoned grant's lease again.
        let is_abandoned = lock.orphan.is_some() || lock.uncertain.is_some();
        let may_have_leftovers =
            is_abandoned || lock.has_failed_in_fault || !self.requires_lasting_releases;
        let disturbed =
            Some(disturbed).filter(|at| may_have_leftovers && at.index > lock.last_exclusive.index);
        let leftovers = [
            disturbed.and_then(|at| after(at, timeout)).map(Some),
            lock.orphan.map(|(.., at)| after(at, timeout)),
            // A session that stays open can keep an unreported grant forever.
            lock.uncertain.map(|at| after(at, lease)),
            lock.retransmissions
                .latest_arrival
                .map(|at| Some(at.saturating_add(lease?))),
        ];
        let mut leftovers = leftovers.into_iter().flatten();
        let uncertain = lock
            .uncertain
            .is_some_and(|at| at.index >= prolonged.0.index);
        Some(Vacancy {
            since,
            cause,
            deadline: after(since, lock.orphan.and(timeout).or(lease)),
            free_from: leftovers.try_fold(since.time, |free, end| Some(free.max(end?))),
            orphaned: lock.orphan.is_some() || uncertain,
            last_holder: lock.last_holder,
            fault_free_since: healed.0,
        })
    }

    /// Records a new grant. Returns whether it takes over from a holder that did not release.
    pub(super) fn granted(&mut self, fold: &Fold, g: &Grant) -> bool {
        self.longest_ttl = self.longest_ttl.max(g.ttl.unwrap_or(0));
        let lock = self.lock(g.key);
        lock.ttl = lock.ttl.max(g.ttl.unwrap_or(0));
        let from_dying = (fold.live_rivals(g.key, g.mode))
            .filter(|old| lock.holders.contains(old.id))
            .any(|old| old.conflicts(g) && is_being_killed(fold, old, g.ok));
        if g.mode == Mode::Exclusive {
            // After a double grant, the earlier holder may still hold the lock on another primary.
            let still_holds = |old: &Grant| !g.later_than(old) || old.is_in_use_at(g.ok);
            lock.holders
                .retain(|id| fold.grant(id).is_some_and(still_holds));
            lock.last_exclusive = g.asked;
        }
        lock.holders.push(g.id);
        // A new reader does not show that a dead reader was removed.
        let conflicts = |(_, mode, _): &mut _| (*mode, g.mode) != (Mode::Shared, Mode::Shared);
        let from_orphan = lock.orphan.take_if(conflicts).is_some();
        (from_orphan || from_dying) && self.fault_free.servers.is_some()
    }

    /// Handles any event except a new grant.
    pub(super) fn event(&mut self, cx: &Cx<'_>) {
        let now = cx.seen.now;
        self.fault_free.event(cx);
        if let What::Done(op, EventType::Fail | EventType::Info) = &cx.seen.what
            && self.requires_lasting_releases
        {
            let mut faults = (cx.fold.faults).affecting(Scope::Any, op.invoke.time, now.time);
            self.lock(op.key).has_failed_in_fault |= faults.any(Fault::is_on_servers);
        }
        match &cx.seen.what {
            What::Done(op, EventType::Info) if op.f == F::Acquire => {
                let lock = self.lock(op.key);
                lock.uncertain = Some(now);
                lock.prolonged = Some((now, "an acquire ended with an unknown outcome"));
                lock.retransmissions.add(cx.fold, op, now);
                self.blocked.insert(op.key);
            }
            // An acquire that a proxy interrupted may be the first to leave something behind.
            What::Done(op, EventType::Fail) if op.f == F::Acquire && self.is_unused(op.key) => {
                let mut faults = cx
                    .fold
                    .faults
                    .affecting(Scope::Any, op.invoke.time, now.time);
                if faults.any(Fault::is_proxy) {
                    self.lock(op.key).prolonged = Some((now, "a disturbed acquire was refused"));
                }
            }
            What::Done(op, kind) if op.f == F::Release => {
                if let Some(g) = op.grant.and_then(|id| cx.fold.grant(id)) {
                    self.lock(op.key).release(g, op, *kind, now);
                }
            }
            What::Exit(Some(worker)) => self.died(cx.fold, &[*worker], now),
            What::Fault(Some(i)) => {
                let fault = &cx.fold.faults.all[*i];
                if fault.is(FaultKind::ends) && fault.sure == Some(now) {
                    self.died(cx.fold, &fault.workers, now);
                }
                if blocks_packets(fault) && fault.end == Some(now) {
                    let is_still_faulty = is_network_faulty(cx.fold, now);
                    self.blocked.retain(|key| {
                        let requests = &mut self.locks[*key as usize].retransmissions;
                        requests.heal(fault, now, is_still_faulty);
                        !requests.is_empty()
                    });
                }
            }
            _ => {}
        }
        if let Some(g) = cx.seen.lost.and_then(|(id, _)| cx.fold.grant(id)) {
            self.lock(g.key).abandon(g, now, "its holder lost it");
        }
    }

    /// Records an acquire's invocation.
    pub(super) fn requested(&mut self, op: &Op) {
        let (lock, worker) = (self.lock(op.key), op.worker.unwrap_or(ANY_WORKER));
        if let Err(position) = lock.workers.binary_search(&worker) {
            lock.workers.insert(position, worker);
        }
        if lock.ttl > 0 {
            lock.ttl = lock.ttl.max(op.ttl_ms.map_or(0, nanos));
        }
    }

    fn died(&mut self, fold: &Fold, workers: &[u32], now: Stamp) {
        for g in workers.iter().flat_map(|worker| fold.grants_of(*worker)) {
            let lock = self.lock(g.key);
            if lock.holders.contains(g.id) {
                lock.abandon(g, now, "its holder died");
            }
        }
    }

    fn is_unused(&self, key: KeyId) -> bool {
        let lock = self.locks.get(key as usize);
        lock.is_some_and(|lock| lock.prolonged.is_none() && lock.holders.is_empty())
    }

    fn lock(&mut self, key: KeyId) -> &mut Lock {
        let needed = self.locks.len().max(key as usize + 1);
        self.locks.resize_with(needed, Lock::default);
        &mut self.locks[key as usize]
    }
}
