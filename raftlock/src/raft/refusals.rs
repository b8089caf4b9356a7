//! Defines and logs the reasons why a node rejects a connection from another replica, such as a
//! wiped data directory. A rejected replica retries about sixteen times a second, so each reason is
//! logged only once a minute for each replica.

use std::time::Duration;

use foldhash::{HashMap, HashMapExt};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::host;

/// Why a peer is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerError {
    /// It has a different protocol or cluster, or it addressed another replica.
    #[error("peer {from} does not belong here: {what}")]
    Stranger {
        /// The replica number that it claims.
        from: u64,
        /// What differs.
        what: &'static str,
    },
    /// Its directory was wiped.
    #[error(
        "replica {from} has a new data directory: it was wiped; replace it by one with a new number (raftlock member replace)"
    )]
    Wiped {
        /// The replica.
        from: u64,
    },
    /// Its directory is older than what it acknowledged.
    #[error(
        "replica {from} was rolled back: it had acknowledged flush {seen} and now is at {now}; replace it by one with a new number (raftlock member replace)"
    )]
    RolledBack {
        /// The replica.
        from: u64,
        /// The flush count that it had acknowledged.
        seen: u64,
        /// Its current flush count.
        now: u64,
    },
    /// This node's own directory is older than what it acknowledged.
    #[error(
        "this replica was rolled back: it had acknowledged flush {seen} and began at {began}; replace it by one with a new number (raftlock member replace)"
    )]
    SetBack {
        /// The flush count that it had acknowledged.
        seen: u64,
        /// Its flush count when the process started.
        began: u64,
    },
    /// It was removed.
    #[error(
        "replica {from} was removed from this cluster; a new one takes a new number and an empty directory (raftlock member add)"
    )]
    Removed {
        /// The replica.
        from: u64,
    },
    /// It was never added to the cluster.
    #[error("replica {from} is not a member of this cluster; add it (raftlock member add)")]
    NoMember {
        /// The replica.
        from: u64,
    },
    /// This handshake was delayed. The replica has since reported a higher flush count.
    #[error("a handshake from replica {from} is out of date; the replica will reconnect")]
    Late {
        /// The replica.
        from: u64,
    },
    /// It refused us.
    #[error("the peer refuses this replica: {0}")]
    Refused(String),
}

impl PeerError {
    /// A short, stable label for the reason, used to deduplicate log messages.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            PeerError::Stranger { what, .. } => what,
            PeerError::Wiped { .. } => "wiped",
            PeerError::RolledBack { .. } => "rolled back",
            PeerError::Removed { .. } => "removed",
            PeerError::NoMember { .. } => "no member",
            PeerError::Late { .. } => "late",
            PeerError::SetBack { .. } => "set back",
            PeerError::Refused(_) => "refused",
        }
    }
}

const EVERY: Duration = Duration::from_secs(60);
/// The maximum number of refusals logged per minute. An unknown peer can claim any replica number.
const MOST: usize = 64;

/// When a refusal was last logged for each peer and reason.
pub(crate) struct Refusals(Mutex<HashMap<(u64, &'static str), Instant>>);

impl Refusals {
    pub(crate) fn new() -> Self {
        Refusals(Mutex::new(HashMap::new()))
    }

    /// Logs a refusal, unless the same one was logged in the last minute.
    pub(crate) fn tell(&self, from: u64, error: &PeerError) {
        if self.is_news(from, error) {
            tracing::warn!(%error, "refused a peer; its further attempts are logged once a minute");
        }
    }

    fn is_news(&self, from: u64, error: &PeerError) -> bool {
        let now = host::now();
        let mut told = self.0.lock();
        told.retain(|_, at| now.saturating_duration_since(*at) < EVERY);
        let of = (from, error.reason());
        !told.contains_key(&of) && told.len() < MOST && told.insert(of, now).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_peer_and_reason_is_told_of_once_a_minute() {
        let refusals = Refusals::new();
        let wiped = |from| PeerError::Wiped { from };
        let rolled_back = |now| PeerError::RolledBack {
            from: 1,
            seen: 9,
            now,
        };
        assert!(refusals.is_news(1, &wiped(1)));
        assert!(!refusals.is_news(1, &wiped(1)));
        assert!(refusals.is_news(2, &wiped(2)));
        assert!(refusals.is_news(1, &rolled_back(1)));
        assert!(!refusals.is_news(1, &rolled_back(2)), "the same reason");
        tokio::time::advance(EVERY).await;
        assert!(refusals.is_news(1, &wiped(1)));
        let all = (0..1000).filter(|from| refusals.is_news(*from, &wiped(*from)));
        assert_eq!(all.count(), MOST - 1);
    }
}
