//! Holds a request back while another client acquires and releases the lock. This exposes an
//! acquire that relies on an earlier read, which is stale although the lock is free again.

use super::api::*;

pub(super) struct InterleaveCycle;

impl Disturbance for InterleaveCycle {
    fn about(&self) -> About {
        About {
            name: "interleave-cycle",
            description: "is held while a rival acquires and releases the lock",
            ..About::default()
        }
    }

    /// Applies to the requests of an acquire after the first, because only those can rely on an
    /// earlier read. It skips those that the cases of a simpler operation cover. For example, if
    /// `takeover` begins with the same two requests as `acquire`, the cases of `acquire` cover
    /// those two, and only the later ones need their own case.
    fn applies(&self, at: &Position) -> bool {
        at.needs_own_case && !at.is_first && at.operation.acquires()
    }

    /// A rival acquires and releases the lock, and the proxy then delivers the request of A, the
    /// client under test. If the rival does not get the lock, the case is skipped with the given
    /// reason.
    fn actions(&self, operation: Operation, _: &Lock) -> Vec<Action> {
        let rival = rival(operation);
        let mut actions = rival_tries(operation);
        actions.extend([
            SkipUnlessHolds(rival, "A's earlier requests keep a rival out"),
            Release(rival, Name::Lock),
            Deliver,
        ]);
        actions
    }
}
