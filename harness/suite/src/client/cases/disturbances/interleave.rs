//! Holds a request back while another client tries to acquire the lock or releases it. This exposes
//! a check and a write that are not atomic, and a waiter that misses the release.

use super::api::*;

pub(super) struct Interleave;

impl Disturbance for Interleave {
    fn about(&self) -> About {
        About {
            name: "interleave",
            description: "is held while a rival acts",
            // The holder gets a long lease, because a waiter that misses the release may sleep
            // until the holder's lease would have ended.
            long_lease_in: Some(Operation::Wait),
            // `--thorough` also uses this as the second of two faults.
            can_be_second_fault: true,
            depends_on_data: true,
            is_fruitful: true,
            ..About::default()
        }
    }

    /// Applies to every request of a wait. In most other operations, `needs_own_case` excludes the
    /// requests that the cases of a simpler operation cover.
    fn applies(&self, at: &Position) -> bool {
        match at.operation {
            Operation::Wait => true,
            // A restarted client may read its own name in the lock, and act on that in a later
            // request.
            Operation::Reclaim => !at.is_first,
            _ => at.needs_own_case,
        }
    }

    /// A rival acts while the request is held back, and the proxy then delivers the request.
    fn actions(&self, operation: Operation, _: &Lock) -> Vec<Action> {
        // A waiter must notice a release by itself, so the lock is left free for it. The holder B
        // releases the lock, and the rival C tries for it only if B no longer holds it.
        if operation == Operation::Wait {
            return vec![ReleaseOrTry, Deliver];
        }
        [rival_tries(operation), vec![Deliver]].concat()
    }
}
