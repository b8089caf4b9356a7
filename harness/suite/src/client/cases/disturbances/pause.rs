//! Pauses a client past its lease before the last request of an acquire. Unlike a delay, a pause
//! does not end in the client's timeout. This exposes a token that is drawn in a request of its
//! own, and so can be higher than that of the next holder.

use super::api::*;

pub(super) struct PausePastLease;

impl Disturbance for PausePastLease {
    fn about(&self) -> About {
        About {
            name: "pause-past-lease",
            description: "is held back while A is paused past the lease",
            needs: &[Need::Lease, Need::Tokens],
            ..About::default()
        }
    }

    /// An earlier request must have changed something, or there is no lease that could expire.
    fn applies(&self, at: &Position) -> bool {
        let follows_write = !at.is_first && !at.follows_read;
        at.operation == Operation::Acquire && at.is_last && follows_write
    }

    /// The response is waiting for A, the client under test, when it resumes.
    fn actions(&self, _: Operation, _: &Lock) -> Vec<Action> {
        vec![
            Pause,
            Admit(Passage::Responses),
            TakeOver(B),
            Deliver,
            Resume,
        ]
    }
}
