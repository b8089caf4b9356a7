//! Defines the state of one lock: its holders and its queue of waiters. It also decides whether an
//! exclusive, shared or semaphore request is compatible with the current holders.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::types::{Mode, RequestId, SessionId, Token};

/// One grant of a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Session that holds it.
    pub session: SessionId,
    /// The acquire request that led to the grant.
    pub request: RequestId,
    /// Its fencing token.
    pub token: Token,
    /// Mode of the grant.
    pub mode: Mode,
    /// Re-entrant count, 1 at first.
    pub count: u32,
    /// The lock-delay that applies if this holder fails, in milliseconds.
    pub delay_ms: u32,
    /// The leader's wall clock at the grant, in milliseconds since the Unix epoch. For display
    /// only.
    pub granted_at_ms: u64,
    /// Owner id of a re-entrant grant.
    pub owner: Option<Arc<str>>,
}

/// One client in the queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiter {
    /// Session that waits.
    pub session: SessionId,
    /// The id of its acquire request.
    pub request: RequestId,
    /// Mode it wants.
    pub mode: Mode,
    /// Its total wait timeout, in milliseconds.
    pub wait_ms: u32,
    /// The lock-delay that its grant will have, in milliseconds.
    pub delay_ms: u32,
    /// Owner id of a re-entrant grant.
    pub owner: Option<Arc<str>>,
}

/// The holders and waiters of one lock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// Current grants.
    pub holders: Vec<Holder>,
    /// The waiters in order of arrival. A map lets one in the middle leave in O(log n).
    pub queue: BTreeMap<u64, Waiter>,
    /// During a lock-delay, the token of the failed grant that started it.
    pub delay: Option<Token>,
}

impl Lock {
    /// Returns true if `mode` is compatible with the current holders and no lock-delay is active.
    pub(crate) fn admits(&self, mode: Mode) -> bool {
        if self.delay.is_some() {
            return false;
        }
        match mode {
            Mode::Exclusive => self.holders.is_empty(),
            Mode::Shared => self
                .holders
                .iter()
                .all(|holder| holder.mode == Mode::Shared),
            Mode::Semaphore(permits) => {
                self.holders.len() < permits as usize
                    && self.holders.iter().all(|holder| holder.mode == mode)
            }
        }
    }

    /// Returns true if the lock is in use as a semaphore with a different number of permits.
    pub(crate) fn mismatches(&self, mode: Mode) -> bool {
        let Mode::Semaphore(permits) = mode else {
            return false;
        };
        let other = |held: &Mode| matches!(held, Mode::Semaphore(size) if *size != permits);
        self.holders
            .first()
            .is_some_and(|holder| other(&holder.mode))
            || self
                .queue
                .first_key_value()
                .is_some_and(|(_, waiter)| other(&waiter.mode))
    }

    /// Returns true if the lock has no holders, no waiters and no active lock-delay.
    pub(crate) fn is_idle(&self) -> bool {
        self.holders.is_empty() && self.queue.is_empty() && self.delay.is_none()
    }
}
