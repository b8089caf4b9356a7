//! Fails a request of an acquire, and has the client try again before any rival uses the lock. A
//! rival could repair what the failure has left, for example by inserting the row that A believes
//! to exist.

use super::api::*;

pub(super) struct Retry;

impl Disturbance for Retry {
    fn about(&self) -> About {
        About {
            name: "retry",
            description: "fails, and A tries again before any rival does",
            has_own_fault: true,
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_new && matches!(at.operation, Operation::Acquire | Operation::Takeover)
    }

    fn actions(&self, _: Operation, _: &Lock) -> Vec<Action> {
        vec![Fail, Finish, Obtain(A)]
    }
}
