//! Lease arithmetic for the etcd and raftlock clients, whose locks expire with a session that can
//! be older than the grant. It computes when the next keepalive is due, and how much of the
//! session's TTL is left for a new grant.

use std::time::{Duration, Instant};

/// A session, kept alive by the grants that need it.
#[derive(Clone, Debug)]
pub(crate) struct Session<Id> {
    pub id: Id,
    pub ttl: Duration,
    /// When the last successful keepalive, or the request that opened the session, was sent.
    pub sent: Instant,
}

impl<Id> Session<Id> {
    /// Returns true if a new grant can use the session without a keepalive first.
    pub(crate) fn is_fresh(&self) -> bool {
        self.sent.elapsed() < self.ttl / 2
    }

    /// When the next keepalive is due.
    pub(crate) fn due(&self) -> Instant {
        self.sent + self.ttl / 3
    }

    /// Returns the `ttl` and `sent` of a grant whose acquire started at `began`. The TTL is what
    /// was left of the session then. The service counts from the last keepalive, but the controller
    /// counts from the acquire's invocation.
    pub(crate) fn lease(&self, began: Instant) -> (Duration, Instant) {
        let end = self.sent + self.ttl;
        let left = end.saturating_duration_since(began);
        (self.ttl.min(left), self.sent.max(began))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_promises_no_more_than_its_session_has_left() {
        let sent = Instant::now();
        let ttl = Duration::from_secs(2);
        let session = Session { id: (), ttl, sent };
        let later = Duration::from_millis(700);
        assert_eq!(session.lease(sent + later), (ttl - later, sent + later));
        let earlier = sent.checked_sub(later).unwrap_or(sent);
        assert_eq!(
            session.lease(earlier),
            (ttl, sent),
            "kept alive while waiting"
        );
    }
}
