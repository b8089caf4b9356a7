//! Defines the operations that the lock state machine applies, such as acquiring a lock or expiring
//! a session. The log encodes each by its position in the enum, so a new one must go last and needs
//! a new format version (`format.rs`).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::moves::Step;
use super::types::{Acquire, Break, Name, Release, RequestId, SessionId, Token, Withdrawal};
use crate::buckets::StoredMap;

/// One operation of a log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Open a session under an id that the leader drew.
    Open {
        session: SessionId,
        ttl_ms: u32,
        label: Arc<str>,
        /// Its locks are of this namespace.
        namespace: Name,
        /// Refuse when the namespace has so many in this group already.
        max_sessions: u32,
    },
    /// Close a session and free its locks.
    Close { session: SessionId },
    /// End a session whose TTL passed, as the leader of `epoch` measured it.
    Expire { session: SessionId, epoch: u64 },
    /// Take a lock or queue for it.
    Acquire(Acquire),
    /// Stop waiting (the wait's deadline passed).
    Cancel {
        session: SessionId,
        request: RequestId,
    },
    /// Give a lock back.
    Release(Release),
    /// The lock-delay after the failed grant `token` is over.
    EndDelay { token: Token },
    /// A new leader announces itself; its term becomes the epoch.
    Lead { term: u64 },
    /// The bucket map after the one of version `expected`, 0 for the first.
    SetMap { expected: u64, map: StoredMap },
    /// Undo an acquire: leave its queue, or give back its grant.
    Withdraw(Withdrawal),
    /// Take a lock from its holders; their sessions live on.
    BreakLock(Break),
    /// End a session that is not the administrator's.
    BreakSession { session: SessionId, by: Arc<str> },
    /// What follows in this log, and its snapshots, may be of this format.
    Format(u32),
    /// A step in moving buckets.
    Move(Box<Step>),
}

impl Op {
    /// The lock that a client asks for by it.
    pub fn lock(&self) -> Option<&Name> {
        match self {
            Op::Acquire(Acquire { name, .. })
            | Op::Release(Release { name, .. })
            | Op::Withdraw(Withdrawal { name, .. })
            | Op::BreakLock(Break { name, .. }) => Some(name),
            _ => None,
        }
    }

    /// Does the leader propose it by itself because a time has passed? All of these may be applied
    /// twice.
    pub(crate) fn is_demanded_by_time(&self) -> bool {
        matches!(
            self,
            Op::Expire { .. } | Op::Cancel { .. } | Op::EndDelay { .. }
        )
    }
}
