//! Defines `Event`, one record of a history, such as the invocation or the completion of an
//! operation. docs/reference/history-format.md describes its fields.

use std::sync::Arc;

use crate::value::Value;
use crate::words;

/// The type of an event, as in Jepsen.
///
/// `Fail` means that the operation definitely had no effect. `Info` means that its outcome is
/// unknown: it may take effect at any later time, and its process id must not be used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum EventType {
    Invoke,
    Ok,
    Fail,
    Info,
}

/// The source of an event.
///
/// A `Client` is a logical, sequential process, and only its events are operations. `Named` is any
/// other source: `nemesis`, `controller`, or a worker process (`w0`, `w1`, …) that reports its own
/// claims, renewals, losses and points.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Process {
    Client(u64),
    Named(Arc<str>),
}

/// One line of `history.jsonl`.
///
/// `index` gives the order of events. `time` is in nanoseconds since the run began, and was read
/// from the controller's monotonic clock when the index was assigned. An invocation is stamped
/// before it is sent and a completion after it is read, so the recorded interval always contains
/// the real one.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub index: u64,
    pub time: i64,
    pub process: Process,
    pub kind: EventType,
    /// The operation's name, such as `acquire` or `write`. [`crate::F`] lists those of lock
    /// histories.
    pub f: Arc<str>,
    /// The lock or register that the operation uses. `None` if the history has only one.
    pub key: Option<Arc<str>>,
    pub value: Value,
    /// Why the operation failed or has an unknown outcome. A successful one may have an error too.
    pub error: Option<Arc<str>>,
}

words! {
    /// The errors that have a defined meaning (docs/reference/worker-protocol.md).
    Refusal {
        /// Another client held the lock until the wait ended.
        Busy = "busy",
        /// The service reports that the grant has ended.
        NotHeld = "not-held",
        /// The store has seen a higher fencing token.
        StaleFence = "stale-fence",
        /// The store's value has changed since it was read.
        Conflict = "conflict",
        /// The client did not send the request, because its own deadline check failed.
        Deadline = "deadline",
    }
}

impl Refusal {
    /// Whether `error` is this refusal. Details may follow the name, as in `stale-fence: 3 < 4`.
    #[inline]
    pub fn is(self, error: &str) -> bool {
        // The gRPC timeout `deadline exceeded` must not match.
        let meant =
            |rest: &str| self != Refusal::Deadline || rest.is_empty() || rest.starts_with(':');
        error.strip_prefix(self.name()).is_some_and(meant)
    }
}

impl Event {
    /// Whether the event's error is this refusal.
    #[inline]
    pub fn says(&self, refusal: Refusal) -> bool {
        self.error.as_deref().is_some_and(|e| refusal.is(e))
    }
}

#[cfg(test)]
mod tests {
    use super::Refusal;

    #[test]
    fn a_refusal_may_go_on_but_a_timeout_is_none() {
        for refusal in Refusal::ALL {
            assert!(refusal.is(refusal.name()) && refusal.is(&format!("{refusal}: why")));
        }
        assert!(!Refusal::Deadline.is("deadline exceeded"));
    }
}
