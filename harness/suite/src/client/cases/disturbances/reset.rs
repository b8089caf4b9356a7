//! Drops a request or its response, and resets the connection. This exposes swallowed errors,
//! unsafe clean-up, and retries that are not idempotent.

use super::api::*;

/// The field says whether the request or its response is dropped.
pub(super) struct Reset(pub StopAt);

impl Disturbance for Reset {
    fn about(&self) -> About {
        let (name, description) = match self.0 {
            StopAt::Request => ("drop-request", "is dropped, and the connection is reset"),
            StopAt::Response => (
                "drop-response",
                "is applied, but the connection is reset before the response",
            ),
        };
        About {
            name,
            description,
            stop_at: self.0,
            // `--thorough` uses this both as the first and as the second of two faults.
            allows_second_fault: true,
            can_be_second_fault: true,
            is_fruitful: true,
            ..About::default()
        }
    }

    /// Dropping the response to a read equals dropping the request, because a read changes nothing.
    fn is_duplicate(&self, at: &Position) -> bool {
        self.0 == StopAt::Response && at.is_read
    }

    /// A rival first tries for the lock, except during a renewal. The proxy then discards what it
    /// has held back, and resets the client's connections.
    fn actions(&self, operation: Operation, _: &Lock) -> Vec<Action> {
        [rival_tries_within_lease(operation), vec![Discard]].concat()
    }
}
