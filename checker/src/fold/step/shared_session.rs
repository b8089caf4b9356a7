//! Allows for a self-renewing lease that began before its grant.
//!
//! Many libraries keep one session for all their locks, and report its timeout as the lease of
//! each. That makes no difference while the library runs, because it renews the session. But if the
//! holder is killed just after a grant, the lock lasts only for what was left of the session.

use fencepost_history::FaultKind;

use crate::fold::{Fault, Fold, Grant, LeaseBounds, Scope};

/// An undisturbed library renews before this share of its lease has passed. Most do so after a
/// third or a half.
const RENEWED_WITHIN: f64 = 0.75;

fn stops_renewals(fault: &Fault) -> bool {
    use FaultKind::{Cut, Kill, Packets, Pause};
    matches!(fault.kind, Some(Cut | Kill | Packets | Pause))
}

impl Fold {
    /// Applies [`Fold::lease_of_session`] to the live grants of the workers that a new fault
    /// affects. `fault` is its position.
    pub(super) fn allow_for_sessions(&mut self, fault: usize, now: i64) {
        if !self.self_renewing {
            return;
        }
        let workers = self.faults.all[fault].workers.iter();
        let live = (workers.flat_map(|worker| self.grants_of(*worker))).filter(|g| g.is_live());
        for id in Vec::from_iter(live.map(|grant| grant.id)) {
            let lease = self.grant(id).and_then(|g| self.lease_of_session(g, now));
            if let Some(grant) = self.grants.get_mut(id) {
                grant.lease = lease;
            }
        }
    }

    /// The lease of `grant`, with a lower earliest expiry if a fault may have stopped its library's
    /// renewals.
    pub(super) fn lease_of_session(&self, grant: &Grant, now: i64) -> Option<LeaseBounds> {
        let mut lease = grant.lease?;
        if grant.self_renewing
            && let Some(expiry) = self.earliest_session_expiry(grant, now)
        {
            lease.may_expire_at(expiry);
        }
        Some(lease)
    }

    fn earliest_session_expiry(&self, grant: &Grant, now: i64) -> Option<i64> {
        let (worker, ttl, sent) = (grant.worker?, grant.ttl?, grant.asked.time);
        let on_holder = |from, to| self.faults.affecting(Scope::Worker(worker), from, to);
        let stopped = on_holder(sent, now).find(|fault| stops_renewals(fault))?;

        let recently = sent.saturating_sub(ttl.saturating_mul(2));
        let oldest_renewal = if self.faults.touch(grant.worker, recently, sent) {
            sent.saturating_sub(ttl)
        } else {
            sent.saturating_sub((ttl as f64 * RENEWED_WITHIN) as i64)
        };
        // A session is no older than its worker's process.
        let kills = on_holder(i64::MIN, sent).filter(|fault| fault.is(FaultKind::ends));
        let restarts = kills.filter_map(|kill| Some(kill.heal?.time));
        let started = restarts.filter(|time| *time <= sent).max().unwrap_or(0);

        let expiry = oldest_renewal
            .max(started)
            .saturating_add(grant.lease?.length);
        Some(expiry.max(stopped.start.time).max(sent))
    }
}
