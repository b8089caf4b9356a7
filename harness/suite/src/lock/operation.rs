//! Lists the lock operations into whose requests `fencepost test` injects faults. Each includes the
//! state that it starts from: `acquire` takes a free lock, and `takeover` takes the lock of a
//! crashed holder.
//!
//! A is the client under test, and B is a rival. `Operation::describe` says what each operation
//! does.

use std::time::Duration;

use fencepost_history::words;

use super::description::{Lock, Need};

words! {
    /// A lock operation together with the state that it starts from.
    #[derive(PartialOrd, Ord)]
    Operation {
        Acquire = "acquire",
        AcquireHeld = "acquire-held",
        Takeover = "takeover",
        Wait = "wait",
        WaitTimeout = "wait-timeout",
        Reacquire = "reacquire",
        Reclaim = "reclaim",
        Connect = "connect",
        Renew = "renew",
        Release = "release",
    }
}

impl Operation {
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Operation::Acquire => "A acquires a free lock",
            Operation::AcquireHeld => "A tries a lock that B holds",
            Operation::Takeover => "A takes over the lock of a crashed holder",
            Operation::Wait => "A waits for a lock that B releases",
            Operation::WaitTimeout => "A waits for a lock until its wait times out",
            Operation::Reacquire => "A acquires the lock that it already holds",
            Operation::Reclaim => "A crashes, restarts, and acquires its own expired lock",
            Operation::Connect => "A connects again, and tries a lock that B holds",
            Operation::Renew => "A renews its lease",
            Operation::Release => "A releases its lock",
        }
    }

    /// The lock method that this operation calls: `acquire`, `renew` or `release`.
    pub(crate) fn method(self) -> &'static str {
        match self {
            Operation::Renew | Operation::Release => self.name(),
            _ => Operation::Acquire.name(),
        }
    }

    pub(crate) fn acquires(self) -> bool {
        self.method() == Operation::Acquire.method()
    }

    /// The features that a lock must have for this operation.
    pub(crate) fn needs(self) -> &'static [Need] {
        match self {
            Operation::Reacquire => &[Need::Reentrant],
            Operation::Reclaim => &[Need::Server, Need::Lease],
            Operation::Connect => &[Need::Server],
            Operation::Renew => &[Need::Renewal],
            Operation::Wait | Operation::WaitTimeout => &[Need::Waiting],
            _ => &[],
        }
    }

    /// A simpler operation that starts with the same requests, whose cases already cover those. For
    /// example, `wait` begins like `acquire-held`, so only its later requests need cases of their
    /// own.
    pub(crate) fn baseline(self) -> Option<Operation> {
        match self {
            Operation::Takeover => Some(Operation::Acquire),
            Operation::Wait | Operation::WaitTimeout => Some(Operation::AcquireHeld),
            _ => None,
        }
    }

    /// Whether the operation runs only in exclusive mode, and only with disturbances that opt in.
    pub(crate) fn is_special(self) -> bool {
        matches!(
            self,
            Operation::Reacquire | Operation::Reclaim | Operation::Connect
        )
    }

    /// Whether the setup kills a worker, which makes the operation too costly to record twice.
    pub(crate) fn follows_crash(self) -> bool {
        matches!(self, Operation::Takeover | Operation::Reclaim)
    }

    /// Whether client B holds the lock when the operation begins.
    pub(crate) fn starts_held(self) -> bool {
        matches!(
            self,
            Operation::AcquireHeld | Operation::Wait | Operation::WaitTimeout
        )
    }

    /// How long the operation's acquire may wait for the lock.
    pub(crate) fn wait(self, lock: &Lock) -> Duration {
        match self {
            Operation::Wait => lock.leases(3.0),
            Operation::Takeover => lock.lease,
            // A new process may have to watch the lock for a whole lease.
            Operation::Reclaim => lock.leases(2.0),
            Operation::WaitTimeout => lock.leases(0.3),
            _ => Duration::ZERO,
        }
    }
}
