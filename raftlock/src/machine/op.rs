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
    /// Open a session with an id that the leader chose at random.
    Open {
        session: SessionId,
        ttl_ms: u32,
        label: Arc<str>,
        /// The namespace that its locks belong to.
        namespace: Name,
        /// Refuse if the namespace already has this many sessions in this group.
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
    /// Release a lock.
    Release(Release),
    /// The lock-delay after the failed grant `token` is over.
    EndDelay { token: Token },
    /// A new leader announces itself; its term becomes the epoch.
    Lead { term: u64 },
    /// Replace the bucket map if its version is `expected`. The first map expects 0.
    SetMap { expected: u64, map: StoredMap },
    /// Undo an acquire: leave the queue, or release the grant.
    Withdraw(Withdrawal),
    /// Revoke a lock from its holders. Their sessions stay alive.
    BreakLock(Break),
    /// End a client's session at an administrator's request.
    BreakSession { session: SessionId, by: Arc<str> },
    /// Allow later entries and snapshots of this group to use this format version.
    Format(u32),
    /// A step in moving buckets.
    Move(Box<Step>),
}

impl Op {
    /// The lock that the operation names, if any.
    pub fn lock(&self) -> Option<&Name> {
        match self {
            Op::Acquire(Acquire { name, .. })
            | Op::Release(Release { name, .. })
            | Op::Withdraw(Withdrawal { name, .. })
            | Op::BreakLock(Break { name, .. }) => Some(name),
            _ => None,
        }
    }

    /// Returns true if the leader proposes this operation when a timer fires. All such operations
    /// are idempotent.
    pub(crate) fn is_demanded_by_time(&self) -> bool {
        matches!(
            self,
            Op::Expire { .. } | Op::Cancel { .. } | Op::EndDelay { .. }
        )
    }
}
