//! Decides when a lease ends if the lock library renews it in the background, so that the history
//! shows no renewals.
//!
//! No renewal extends the earliest expiry of such a lease. Its latest expiry
//! moves on whenever the holder claims or uses the lock, until another client is granted it. For
//! example, a leader with a lease of 1 s may claim the lock for an hour, but not after its
//! successor is elected.

use crate::fold::{Fold, Grant, GrantId, Stamp};

impl Fold {
    /// Ends the live leases that the new grant `b` takes over from. If the response to `b` arrived
    /// after that of a later grant, it is the lease of `b` that has ended.
    pub(super) fn end_self_renewed_leases(&mut self, b: &mut Grant) {
        if !self.self_renewing {
            return;
        }
        let mut ended: Vec<GrantId> = Vec::new();
        let mut overtaken: Option<Stamp> = None;
        for a in self.live_rivals(b.key, b.mode).filter(|a| a.conflicts(b)) {
            if b.is_superseded_by(a) {
                overtaken = overtaken.or(Some(a.ok).filter(|ok| may_have_expired(b, *ok)));
            } else if may_have_expired(a, b.ok) && self.follows(b, a) {
                ended.push(a.id);
            }
        }
        if let Some(at) = overtaken {
            take_over(b, at);
        }
        for id in ended {
            if let Some(a) = self.grants.get_mut(id) {
                take_over(a, b.ok);
            }
        }
    }

    /// Whether `b`, which was returned after `a`, was also granted after it. A waiter without a
    /// fencing token may have sent its request first, so a fault may have delayed an older grant.
    /// That grant must have expired before `a` was returned, so only faults until then count.
    fn follows(&self, b: &Grant, a: &Grant) -> bool {
        a.is_superseded_by(b)
            || b.outlasts(a.ok)
            || !self.faults.touch(b.worker, b.acquire.time, a.ok.time)
    }
}

fn may_have_expired(g: &Grant, at: Stamp) -> bool {
    let lease = g.lease().filter(|_| g.self_renewing);
    lease.is_some_and(|lease| lease.takeover().is_none() && lease.earliest_expiry.time < at.time)
}

fn take_over(g: &mut Grant, at: Stamp) {
    if let Some(mut lease) = g.lease {
        lease.taken_over(at);
        g.lease = Some(lease);
    }
}
