//! Tracks the grants that a worker believes it holds, and their deadlines.
//!
//! A grant counts as held from its response until it is released, is lost, or reaches its local
//! deadline. The deadline is the send time of the last successful acquire or renewal, plus the
//! granted TTL, minus a margin. Only this process's monotonic clock is used.
//!
//! If a grace period is configured, a grant is *in jeopardy* for that long after its deadline. The
//! worker then neither uses the grant nor reports it to the controller as held. It keeps trying to
//! renew the grant, and holds it again if a renewal succeeds (Burrows, The Chubby lock service,
//! section 2.8).

use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::HashMap;
use tokio_util::sync::CancellationToken;

use crate::locks::client::Grant;
use crate::protocol::{Claim, WorkerEvent};

/// The safety margin that a client subtracts from its lease, so that it stops before the service
/// expires the lease. The default is 5% of the TTL plus 10 ms.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Margin(pub Option<i64>);

impl Margin {
    /// How long the client trusts a lease. A negative margin, in milliseconds, extends it.
    fn shorten(self, ttl: Duration) -> Duration {
        match self.0 {
            None => ttl.saturating_sub(ttl / 20 + Duration::from_millis(10)),
            Some(ms @ 0..) => ttl.saturating_sub(Duration::from_millis(ms.unsigned_abs())),
            Some(ms) => ttl + Duration::from_millis(ms.unsigned_abs()),
        }
    }
}

/// One grant of one client.
#[derive(Clone)]
pub(crate) struct Held {
    pub grant: Grant,
    pub client: u32,
    /// `None` for a grant without a lease, which is held until it is lost or released.
    pub deadline: Option<Instant>,
    pub live: bool,
    /// Ends the watchdog.
    pub stop: CancellationToken,
}

/// All grants by owner.
pub(crate) struct Grants {
    held: HashMap<Arc<str>, Held>,
    margin: Margin,
    grace: Duration,
}

impl Grants {
    pub(crate) fn new(margin: Margin, grace: Duration) -> Self {
        Grants {
            held: HashMap::default(),
            margin,
            grace,
        }
    }

    fn deadline(&self, sent: Instant, ttl: Option<Duration>) -> Option<Instant> {
        ttl.map(|ttl| sent + self.margin.shorten(ttl))
    }

    /// Records a new grant, and returns the cancellation token that stops its watchdog.
    pub(crate) fn insert(&mut self, client: u32, grant: Grant) -> CancellationToken {
        let stop = CancellationToken::new();
        let deadline = self.deadline(grant.sent, grant.ttl);
        let held = Held {
            grant,
            client,
            deadline,
            live: true,
            stop: stop.clone(),
        };
        self.held.insert(held.grant.owner.clone(), held);
        stop
    }

    /// Moves a live grant's deadline after a renewal that was sent at `sent`.
    pub(crate) fn extend(&mut self, owner: &str, sent: Instant, ttl: Duration) {
        let deadline = self.deadline(sent, Some(ttl));
        if let Some(h) = self.held.get_mut(owner)
            && h.live
            && deadline > h.deadline
        {
            (h.grant.sent, h.grant.ttl, h.deadline) = (sent, Some(ttl), deadline);
        }
    }

    pub(crate) fn get(&self, owner: &str) -> Option<&Held> {
        self.held.get(owner)
    }

    /// Whether the grant is believed held at `now`.
    pub(crate) fn holds(&self, owner: &str, now: Instant) -> bool {
        self.held
            .get(owner)
            .is_some_and(|h| h.live && h.deadline.is_none_or(|d| now < d))
    }

    /// When a grant is lost unless it is renewed; `None` without a lease, or once it is lost.
    pub(crate) fn end(&self, held: &Held) -> Option<Instant> {
        held.deadline.filter(|_| held.live).map(|d| d + self.grace)
    }

    /// Whether a grant is past its deadline, and within its grace period.
    pub(crate) fn in_jeopardy(&self, held: &Held, now: Instant) -> bool {
        held.deadline.is_some_and(|d| d <= now) && self.end(held).is_some_and(|end| now < end)
    }

    /// Removes a grant that is about to be released. It returns even a lost grant, because the
    /// service may still consider it held.
    pub(crate) fn remove(&mut self, owner: &str) -> Option<Grant> {
        let held = self.held.remove(owner)?;
        held.stop.cancel();
        Some(held.grant)
    }

    /// Marks a grant as lost and returns the event. Returns `None` if it was not believed held.
    pub(crate) fn lose(&mut self, owner: &str, reason: &str, after: u64) -> Option<WorkerEvent> {
        let held = self.held.get_mut(owner).filter(|h| h.live)?;
        held.live = false;
        held.stop.cancel();
        Some(WorkerEvent::Lost {
            key: held.grant.key.clone(),
            owner: held.grant.owner.clone(),
            fence: held.grant.fence,
            reason: reason.into(),
            after,
        })
    }

    /// Marks every grant as lost whose deadline and grace period have passed.
    pub(crate) fn sweep(&mut self, now: Instant, after: u64) -> Vec<WorkerEvent> {
        let mut over: Vec<Arc<str>> = self
            .held
            .values()
            .filter(|h| self.end(h).is_some_and(|end| end <= now))
            .map(|h| h.grant.owner.clone())
            .collect();
        over.sort();
        over.iter()
            .filter_map(|o| self.lose(o, "deadline", after))
            .collect()
    }

    /// The grants that are believed held and not in jeopardy. It does not check for expiry, so call
    /// `sweep` first.
    pub(crate) fn claims(&self, now: Instant) -> Vec<Claim> {
        self.held
            .values()
            .filter(|h| h.live && !self.in_jeopardy(h, now))
            .map(|h| Claim {
                key: h.grant.key.clone(),
                owner: h.grant.owner.clone(),
                fence: h.grant.fence,
            })
            .collect()
    }

    /// Removes all grants, and returns the live ones for `close` to release.
    pub(crate) fn drain(&mut self) -> Vec<Held> {
        self.held
            .drain()
            .map(|(_, h)| {
                h.stop.cancel();
                h
            })
            .filter(|h| h.live)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::protocol::{Fence, Mode};

    const TTL: Duration = Duration::from_millis(1000);

    fn grant(owner: &str, sent: Instant, ttl: Option<Duration>) -> Grant {
        Grant {
            key: "L0".into(),
            mode: Mode::Exclusive,
            owner: owner.into(),
            fence: Some(Fence(1)),
            ttl,
            sent,
        }
    }

    #[test]
    fn a_lease_ends_a_margin_before_the_service_ends_it() {
        let mut g = Grants::new(Margin(None), Duration::ZERO);
        let t = Instant::now();
        g.insert(0, grant("a", t, Some(TTL)));
        let end = t + Duration::from_millis(940); // 1000 - 5 % - 10
        assert!(g.holds("a", end - Duration::from_nanos(1)));
        assert!(!g.holds("a", end));
        assert!(g.sweep(end - Duration::from_nanos(1), 7).is_empty());
        assert_eq!(g.sweep(end, 7).len(), 1);
        assert!(g.sweep(end, 7).is_empty(), "lost once only");
        assert!(g.claims(t).is_empty());
    }

    #[test]
    fn a_renewal_counts_from_its_sending_and_revives_nothing() {
        let mut g = Grants::new(Margin(Some(0)), Duration::ZERO);
        let t = Instant::now();
        g.insert(0, grant("a", t, Some(TTL)));
        g.extend("a", t + TTL / 2, TTL);
        assert!(g.holds("a", t + TTL));
        assert!(!g.holds("a", t + TTL + TTL / 2));
        g.lose("a", "not-held", 3).unwrap();
        g.extend("a", t + TTL, TTL);
        assert!(!g.holds("a", t + TTL));
        assert!(g.lose("a", "again", 3).is_none());
        assert!(
            g.remove("a").is_some(),
            "a lost grant can still be released"
        );
        assert!(g.remove("a").is_none());
    }

    #[test]
    fn in_jeopardy_a_grant_is_neither_held_nor_lost() {
        let mut g = Grants::new(Margin(Some(0)), TTL * 2);
        let t = Instant::now();
        g.insert(0, grant("a", t, Some(TTL)));
        let late = t + TTL * 2;
        assert!(g.sweep(late, 1).is_empty());
        assert!(!g.holds("a", late) && g.claims(late).is_empty());
        g.extend("a", late, TTL);
        assert!(g.holds("a", late) && g.claims(late).len() == 1);
        assert_eq!(g.sweep(late + TTL * 3, 1).len(), 1);
    }

    #[test]
    fn without_a_lease_only_loss_and_release_end_it() {
        let mut g = Grants::new(Margin(None), Duration::ZERO);
        let t = Instant::now();
        let stop = g.insert(0, grant("a", t, None));
        assert!(g.sweep(t + TTL * 1000, 1).is_empty());
        assert_eq!(g.claims(t).len(), 1);
        g.remove("a");
        assert!(stop.is_cancelled());
    }
}
