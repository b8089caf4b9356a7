//! The part of the `usable` check that applies to a run: a holder must not lose its lock if no
//! fault could have caused that.
//!
//! A run has no idle machine, so a loss does not count if the history shows an overload within the
//! last lease. That is a request or a ping which took a third of a lease.

use fencepost_history::body::{Body, worker_named};
use fencepost_history::stamp::millis;
use fencepost_history::{EventType, F, Process};
use hashbrown::{HashMap, HashSet};

use crate::checks::finding::seconds;
use crate::checks::{Cx, Finding};
use crate::fold::{Fault, Grant, KeyId, Op, Scope, What};

/// A delay of this share of a lease can make a holder miss a renewal.
const SLOW_SHARE: i64 = 3;
/// The delays are compared with this time if the lock has no lease, in milliseconds.
const WITHOUT_LEASE_MS: u64 = 3000;

#[derive(Default)]
pub(super) struct Losses {
    /// The locks that each worker has requested.
    requested: HashSet<(u32, KeyId), foldhash::fast::FixedState>,
    /// Whether any worker has tried to renew a lease.
    renews: bool,
    /// When each worker last answered a ping.
    last_claims: HashMap<u32, i64>,
    /// When a slow request or ping last ended.
    last_delay: Option<i64>,
    /// The holds that ended by a release or a loss while no fault could affect them.
    pub exercised: u64,
    /// The losses that an overload explains.
    pub overloaded: u64,
}

fn lease(cx: &Cx<'_>) -> i64 {
    millis(cx.run.lease.ttl_ms.unwrap_or(WITHOUT_LEASE_MS))
}

/// Whether an operation has taken too long by now, and no fault on its worker explains that.
fn is_slow(cx: &Cx<'_>, op: &Op) -> bool {
    let now = cx.seen.now.time;
    now - op.wait_over() > lease(cx) / SLOW_SHARE
        && !op.at_point
        && !cx.fold.faults.touch_worker(op.worker, op.invoke.time, now)
}

impl Losses {
    /// Handles the next event, and returns the violation that it shows.
    pub(super) fn event(&mut self, cx: &Cx<'_>) -> Option<Finding> {
        self.observe(cx);

        if let Some(grant) = cx.seen.lost.and_then(|(id, _)| cx.fold.grant(id)) {
            let unreleased = Some(grant).filter(|grant| grant.release.is_none())?;
            return self.lost(cx, unreleased, "reported that it lost");
        }

        let What::Done(op, EventType::Ok) = &cx.seen.what else {
            return None;
        };
        let grant = cx.fold.grant(op.grant?)?;
        if grant.lost.is_some() || grant.release != Some(op.invoke) {
            return None;
        }
        if op.held == Some(false) {
            return self.lost(cx, grant, "was told by its release that it did not hold");
        }
        self.exercised += u64::from(!self.is_disturbed(cx, grant));
        None
    }

    /// Notes who uses which lock, and the signs of an overload.
    fn observe(&mut self, cx: &Cx<'_>) {
        let now = cx.seen.now.time;
        match (&cx.seen.what, &cx.seen.said) {
            (What::Invoked(process), _) => {
                let acquire = cx.fold.open(*process).filter(|op| op.f == F::Acquire);
                self.requested
                    .extend(acquire.and_then(|op| Some((op.worker?, op.key))));
            }
            // A library may retry before it refuses, so a slow refusal shows no overload.
            (What::Done(op, kind), _) if *kind != EventType::Fail && is_slow(cx, op) => {
                self.last_delay = Some(now);
            }
            (_, Body::OwnRenewal { .. }) => self.renews = true,
            (_, Body::Claims { .. }) => {
                let Some(worker) = worker_of(cx) else { return };
                if self.is_silent(cx, worker) {
                    self.last_delay = Some(now);
                }
                self.last_claims.insert(worker, now);
            }
            _ => {}
        }
    }

    /// Whether the worker has not answered a ping for too long, although no fault affected it.
    fn is_silent(&self, cx: &Cx<'_>, worker: u32) -> bool {
        let now = cx.seen.now.time;
        self.last_claims.get(&worker).is_some_and(|last| {
            now - last > lease(cx) / SLOW_SHARE
                && !cx.fold.faults.touch_worker(Some(worker), *last, now)
        })
    }

    fn lost(&mut self, cx: &Cx<'_>, grant: &Grant, how: &str) -> Option<Finding> {
        let now = cx.seen.now;
        if !should_last(grant, self.renews, now.time) || self.is_disturbed(cx, grant) {
            return None;
        }
        if self.is_overloaded(cx, grant) {
            self.overloaded += 1;
            return None;
        }

        self.exercised += 1;
        let what = format!("{} {how} lock {:?}", grant.who(), grant.name);
        let after = seconds(now.time - grant.ok.time);
        let reason = format!(
            "{what} {after} after it had acquired it, although no fault could have caused that"
        );
        Some(Finding::new(reason).granted(grant).tell(now, what))
    }

    /// Whether the warm-up or a fault may have affected the hold. A fault on another worker counts
    /// if that worker uses the lock, because it may block a renewal with an open transaction.
    fn is_disturbed(&self, cx: &Cx<'_>, grant: &Grant) -> bool {
        let uses_lock = |worker: &u32| self.requested.contains(&(*worker, grant.key));
        let matters = |fault: &Fault| fault.is_on_servers() || fault.workers.iter().any(uses_lock);

        let from = grant.acquire.time - millis(cx.run.allow.recovery_ms);
        let mut faults = cx.fold.faults.affecting(Scope::Any, from, cx.seen.now.time);
        cx.fold.is_cold(grant.acquire) || faults.any(matters)
    }

    fn is_overloaded(&self, cx: &Cx<'_>, grant: &Grant) -> bool {
        let last_lease = cx.seen.now.time - grant.ttl.unwrap_or(lease(cx));
        self.last_delay.is_some_and(|delay| delay >= last_lease)
            || cx.fold.open_ops().any(|op| is_slow(cx, op))
            || grant
                .worker
                .is_some_and(|worker| self.is_silent(cx, worker))
    }
}

/// Whether `grant` should still be held at `time`. `renews` says whether its worker renews leases.
pub(super) fn should_last(grant: &Grant, renews: bool, time: i64) -> bool {
    match (grant.ttl, grant.earliest_expiry()) {
        (None, expiry) => expiry.is_none_or(|end| time < end),
        _ if grant.self_renewing => true,
        // A worker that counts the lease from the start of a long wait has little of it left.
        (Some(ttl), _) if renews && !grant.unattended => grant.ok.time - grant.asked.time < ttl / 2,
        (Some(ttl), expiry) => expiry.is_some_and(|end| time < end - ttl / 2),
    }
}

fn worker_of(cx: &Cx<'_>) -> Option<u32> {
    match &cx.event.process {
        Process::Named(name) => worker_named(name),
        Process::Client(_) => None,
    }
}
