//! Decides whether a holder could have known that it had lost its lock. If it could not, its late
//! claim or write is a limit of all leases, and no bug of the client.
//!
//! Only a fault on the holder itself can hide a loss, and only for a limited time.

use fencepost_history::stamp::millis;
use fencepost_history::{FaultKind, RunFile};

use crate::fold::{End, Fault, Fold, Grant, How, Scope, Stamp};
use crate::verdict::Culprit;

/// The evidence that a worker still believed it held the lock.
pub(super) struct Proof {
    pub how: How,
    pub act: Stamp,
    /// The event that completes the violation.
    pub at: Stamp,
    /// When the worker still believed. It is `None` for a write that only reached the store late.
    pub believed: Option<Stamp>,
    pub from: Option<Stamp>,
    pub write: Option<Culprit>,
}

/// Why a holder could not know of its loss.
#[derive(Clone, Copy)]
pub(super) enum Limit<'f> {
    Fault(&'f Fault),
    /// The server may have ended its session, because it was idle.
    IdleSession,
    /// It reported the loss in time, but could not take back a write that it had begun.
    WriteInFlight,
}

pub(super) struct LeaseLimits {
    /// `allow.recovery`, in nanoseconds.
    recovery: i64,
    ignores_deadlines: bool,
    tolerates_silent_holders: bool,
}

impl LeaseLimits {
    pub(super) fn new(run: &RunFile) -> LeaseLimits {
        LeaseLimits {
            recovery: millis(run.allow.recovery_ms),
            ignores_deadlines: run.rules.ignores_deadlines,
            tolerates_silent_holders: run.rules.tolerates_silent_holders,
        }
    }

    /// Why the holder of `grant` could not know that `rivals` held its lock, if it could not.
    pub(super) fn find<'f>(
        &self,
        fold: &'f Fold,
        grant: &Grant,
        rivals: &[&Grant],
        proof: &Proof,
    ) -> Option<Limit<'f>> {
        let fault = match proof.believed {
            Some(believed) => self.hiding_fault(fold, grant, proof, believed),
            None => delaying_fault(fold, grant, proof),
        };
        if let Some(fault) = fault.filter(|fault| fault.start.index < proof.at.index) {
            return Some(Limit::Fault(fault));
        }

        let idle_limit = grant.earliest_expiry().filter(|_| grant.ends_idle());
        if idle_limit.is_some_and(|limit| limit <= proof.at.time) {
            return Some(Limit::IdleSession);
        }
        was_in_flight(grant, rivals, proof).then_some(Limit::WriteInFlight)
    }

    /// A fault that may still hide the end of `grant` from its holder at the moment `believed`.
    ///
    /// The holder of a lease has a deadline, so only a pause or a skewed clock can mislead it, and
    /// only for one more lease. Without a deadline, a network fault can mislead it too, until
    /// `allow.recovery` after the heal.
    fn hiding_fault<'f>(
        &self,
        fold: &'f Fold,
        grant: &Grant,
        proof: &Proof,
        believed: Stamp,
    ) -> Option<&'f Fault> {
        if !grant.self_renewing && !was_disturbed_at_expiry(fold, grant, proof) {
            return None;
        }

        let deadline = grant.ttl.filter(|_| !self.ignores_deadlines);
        let from = if grant.ttl.is_none() && self.tolerates_silent_holders {
            grant.asked.time
        } else {
            (believed.time).saturating_sub(deadline.unwrap_or(self.recovery))
        };
        let mut recent = (fold.faults).affecting(Scope::Worker(grant.worker?), from, believed.time);
        recent.find(|fault| match deadline {
            Some(_) => {
                matches!(fault.kind, Some(FaultKind::Pause | FaultKind::Clock))
                    && !fault.leaves_a_clock()
            }
            None => fault.is(FaultKind::hides_the_loss),
        })
    }
}

/// Whether a fault was active on the holder when its hold ended, or stopped an operation that had
/// begun in time. Such an operation may wait at a named point until the worker is paused, even if
/// the lease expires before the pause begins.
fn was_disturbed_at_expiry(fold: &Fold, grant: &Grant, proof: &Proof) -> bool {
    if fold.faults.hid_expiry(grant).is_some() {
        return true;
    }

    let began_in_time = |from: &Stamp| {
        grant
            .earliest_expiry()
            .is_some_and(|expiry| from.time < expiry)
            && grant.end.is_none_or(|(_, ended)| from.index < ended.index)
    };
    let Some((from, worker)) = proof.from.filter(began_in_time).zip(grant.worker) else {
        return false;
    };
    let mut during = (fold.faults).affecting(Scope::Worker(worker), from.time, proof.at.time);
    during.any(|fault| fault.is(FaultKind::stops))
}

/// A fault on the holder that may have delayed a write which was sent in time.
fn delaying_fault<'f>(fold: &'f Fold, grant: &Grant, proof: &Proof) -> Option<&'f Fault> {
    let sent = proof.from.unwrap_or(proof.at);
    let keeps_deadline = grant.ttl.is_some() && !grant.self_renewing;

    let scope = Scope::Worker(grant.worker?);
    let mut during = fold.faults.affecting(scope, sent.time, proof.at.time);
    during.find(|fault| {
        fault.is(FaultKind::hides_the_loss) && !(keeps_deadline && fault.leaves_a_clock())
    })
}

/// Whether a self-renewing holder reported its loss in time, and only a write that it had begun
/// before that came late.
fn was_in_flight(grant: &Grant, rivals: &[&Grant], proof: &Proof) -> bool {
    let Some((began, (End::Lost, lost))) = proof.from.zip(grant.end) else {
        return false;
    };
    let was_in_time = rivals.iter().all(|rival| lost.index < rival.ok.index);
    grant.self_renewing && proof.write.is_some() && began.index < lost.index && was_in_time
}

/// Whether a fault on the servers may have ended the lease of a self-renewing holder early, so that
/// the service is as likely to be wrong as the client.
///
/// The history does not show such a holder's renewals. If the last one succeeded just before the
/// fault, the lease should have lasted beyond the grant to `rival`.
pub(super) fn may_have_been_revoked(fold: &Fold, grant: &Grant, rival: &Grant) -> bool {
    let is_takeover = grant.lease().and_then(|lease| lease.takeover()) == Some(rival.ok);
    let Some(ttl) = grant.ttl.filter(|_| grant.self_renewing && is_takeover) else {
        return false;
    };

    let (from, to) = (rival.ok.time.saturating_sub(ttl), rival.ok.time);
    let mut recent = fold.faults.affecting(Scope::Any, from, to);
    // The heal of a clock fault is a jump too.
    let has_struck = recent.any(|fault| {
        fault.is_on_servers() && (fault.start.time >= from || fault.kind == Some(FaultKind::Clock))
    });
    has_struck
        && grant.ended_otherwise().is_none()
        && !fold.faults.touch_worker(grant.worker, from, to)
}
