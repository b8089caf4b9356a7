//! Lets the server apply a request, and cancels the acquire before the response arrives. This
//! exposes a cancelled acquire that keeps the lock.

use super::api::*;

pub(super) struct Cancel;

impl Disturbance for Cancel {
    fn about(&self) -> About {
        About {
            name: "cancel",
            description: "is applied, and the acquire is cancelled before the response",
            stop_at: StopAt::Response,
            needs: &[Need::Cancellation],
            ..About::default()
        }
    }

    /// Applies to every request of an acquire. `needs_own_case` excludes the requests that the
    /// cases of a simpler operation cover.
    fn applies(&self, at: &Position) -> bool {
        at.needs_own_case && at.operation.acquires()
    }

    /// While the response is held back, the acquire is cancelled and a rival tries for the lock.
    /// The proxy then delivers the response.
    fn actions(&self, operation: Operation, _: &Lock) -> Vec<Action> {
        [vec![Action::Cancel], rival_tries(operation), vec![Deliver]].concat()
    }
}
