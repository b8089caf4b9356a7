//! Extends the ZooKeeper lock client's session, and tracks the earliest time at which it can
//! expire. The client's locks end with the session, so that time bounds their leases.
//!
//! A response alone does not prove that the session was extended, because only the leader expires
//! sessions. A follower just notes a request (ZooKeeper's `LearnerSessionTracker`), and reports it
//! in its reply to the leader's next ping (`LearnerHandler`). The leader pings twice per `tickTime`
//! (`Leader.lead`). If the follower stops before it replies, the leader still counts the session's
//! timeout from an older request.
//!
//! This module therefore counts the timeout from a request only after a second request has
//! confirmed it. The second request must be sent more than a ping interval later, and must be a
//! write. A `sync` is not enough, because an isolated leader answers it without a quorum.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::{sleep_until, timeout};
use zookeeper_client::{Client, Error, SessionState, StateWatcher};

use super::client::{CallError, Signals};

/// The ping interval at ZooKeeper's default `tickTime` of 2 s.
const DEFAULT_PING: Duration = Duration::from_secs(1);
/// A version check with this number passes for every version of a node.
const ANY_VERSION: i32 = -1;

/// A session and the grants that end with it.
pub(super) struct Session {
    pub client: Client,
    /// The session timeout that was requested.
    pub asked: Duration,
    pub owners: Mutex<Vec<Arc<str>>>,
    contact: Mutex<Contact>,
    timeout: Duration,
}

/// What the leader provably knows about a session's activity.
struct Contact {
    /// The leader has extended the session at or after this time.
    confirmed: Instant,
    /// When the oldest unconfirmed request was sent, and from when another one can confirm it.
    pending: Option<(Instant, Instant)>,
    /// How long a follower may take to report a request. It is zero without followers.
    report_delay: Duration,
}

impl Contact {
    /// Notes a successful request that went through the leader.
    fn record(&mut self, sent: Instant, responded: Instant) {
        if self.report_delay.is_zero() {
            self.confirmed = self.confirmed.max(sent);
            return;
        }
        if let Some((earlier, _)) = self.pending.take_if(|(_, reported)| *reported <= sent) {
            self.confirmed = self.confirmed.max(earlier);
        }
        self.pending
            .get_or_insert((sent, responded + self.report_delay));
    }
}

impl Session {
    /// The leader creates a session itself, so `sent`, the start of connecting, is confirmed.
    pub(super) fn new(
        client: Client,
        asked: Duration,
        sent: Instant,
        leader_ping: Option<Duration>,
        timeout: Duration,
    ) -> Self {
        // By default a session timeout is at least two ticks, which is four ping intervals.
        let ping = leader_ping.unwrap_or(DEFAULT_PING.min(client.session_timeout() / 4));
        let contact = Contact {
            confirmed: sent,
            pending: None,
            // Half an interval more allows for a ping that is late.
            report_delay: ping * 3 / 2,
        };
        Session {
            client,
            asked,
            owners: Mutex::default(),
            contact: Mutex::new(contact),
            timeout,
        }
    }

    /// The session lasts for at least its timeout from this time.
    pub(super) fn confirmed(&self) -> Instant {
        self.contact.lock().confirmed
    }

    /// Runs a write, which only a leader with a quorum can confirm.
    pub(super) async fn via_leader<T, F>(&self, request: impl FnOnce() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let sent = Instant::now();
        let response = timeout(self.timeout, request()).await;
        let value = response.unwrap_or(Err(Error::Timeout))?;
        self.contact.lock().record(sent, Instant::now());
        Ok(value)
    }

    /// Commits a transaction that changes nothing.
    pub(super) async fn touch(&self) -> Result<(), CallError> {
        let commit = || async {
            let mut transaction = self.client.new_multi_writer();
            transaction.add_check_version("/", ANY_VERSION)?;
            transaction.commit().await.map_err(Error::from)
        };
        let committed = self.via_leader(commit).await;
        committed.map(drop).map_err(|e| classify(&e))
    }

    /// Extends the session so that its timeout provably counts from this call or later.
    pub(super) async fn extend(&self) -> Result<(), CallError> {
        let sent = Instant::now();
        self.touch().await?;
        let delay = self.contact.lock().report_delay;
        if !delay.is_zero() {
            sleep_until((Instant::now() + delay).into()).await;
            self.touch().await?;
        }
        let mut contact = self.contact.lock();
        contact.confirmed = contact.confirmed.max(sent);
        Ok(())
    }

    /// Extends the session unless at least half of its timeout is provably left.
    pub(super) async fn refresh(&self) -> Result<(), CallError> {
        if self.confirmed().elapsed() < self.client.session_timeout() / 2 {
            return Ok(());
        }
        self.extend().await
    }

    /// Reports all of the session's grants as lost.
    pub(super) fn end(&self, signals: &Signals, reason: &str) {
        let owners = std::mem::take(&mut *self.owners.lock());
        for owner in owners {
            signals.lost(&owner, reason);
        }
    }
}

pub(super) fn has_ended(state: SessionState) -> bool {
    matches!(
        state,
        SessionState::Expired | SessionState::Closed | SessionState::AuthFailed
    )
}

/// Reports the grants of a session as lost when it ends.
pub(super) async fn watch(session: Weak<Session>, mut states: StateWatcher, signals: Signals) {
    loop {
        let state = states.changed().await;
        let Some(session) = session.upgrade() else {
            return;
        };
        if has_ended(state) {
            session.end(&signals, "session expired");
            return;
        }
    }
}

/// An error is definite only if it is the server's response to this very request.
///
/// The library gives `SessionExpired` and `AuthFailed` to every request in flight, whether it was
/// applied or not (`Depot::error` in the crate `zookeeper-client`). It also declares a session
/// expired when it cannot reconnect, although the service may still have it.
pub(super) fn classify(e: &Error) -> CallError {
    match e {
        Error::NoNode
        | Error::NoAuth
        | Error::NodeExists
        | Error::BadArguments(_)
        | Error::InvalidAcl
        | Error::NotReadOnly
        | Error::QuotaExceeded
        | Error::Throttled
        | Error::Unimplemented => CallError::definite(e.to_string()),
        _ => CallError::unknown(e.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_confirmed_only_by_one_sent_after_the_leaders_ping() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut contact = Contact {
            confirmed: start,
            pending: None,
            report_delay: Duration::from_millis(150),
        };
        contact.record(at(500), at(520));
        contact.record(at(660), at(900));
        assert_eq!(contact.confirmed, start);
        contact.record(at(900), at(910));
        assert_eq!(contact.confirmed, at(500));
    }

    #[test]
    fn the_end_of_a_session_leaves_a_request_in_flight_unknown() {
        for e in [
            Error::SessionExpired,
            Error::SessionMoved,
            Error::AuthFailed,
        ] {
            assert!(matches!(classify(&e), CallError::Unknown(_)), "{e}");
        }
        assert!(matches!(classify(&Error::NoNode), CallError::Definite(_)));
    }
}
