//! Fails a request of an acquire, and has the client try again before any rival uses the lock. A
//! rival could repair what the failure has left, for example by inserting the row that A believes
//! to exist. If only the response was lost, the retry meets the entry of the first attempt.

use super::api::*;

/// The field says whether the request fails, or is applied and loses its response.
pub(super) struct Retry(pub StopAt);

impl Disturbance for Retry {
    fn about(&self) -> About {
        let (name, description) = match self.0 {
            StopAt::Request => ("retry", "fails, and A tries again before any rival does"),
            StopAt::Response => (
                "applied/retry",
                "is applied but loses its response, and A tries again before any rival does",
            ),
        };
        About {
            name,
            description,
            stop_at: self.0,
            // The history records the action `Fail` as the fault, and not the held request.
            has_own_fault: true,
            ..About::default()
        }
    }

    /// Applies to an acquire of a free or abandoned lock. `needs_own_case` excludes the requests
    /// that the cases of a simpler operation cover.
    fn applies(&self, at: &Position) -> bool {
        at.needs_own_case && matches!(at.operation, Operation::Acquire | Operation::Takeover)
    }

    /// Losing the response to a read equals losing the request, because a read changes nothing.
    fn is_duplicate(&self, at: &Position) -> bool {
        self.0 == StopAt::Response && at.is_read
    }

    /// The request or its response fails, and the acquire returns. A, the client under test, must
    /// then get the lock with a new acquire.
    fn actions(&self, _: Operation, _: &Lock) -> Vec<Action> {
        vec![Fail, Finish, Obtain(A)]
    }
}
