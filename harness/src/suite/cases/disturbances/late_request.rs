//! Resets the connection of a release request, and delivers the request after the client has
//! acquired the lock again. This exposes a release that can free the same client's later hold.

use super::api::*;

pub(super) struct LateRequest;

impl Disturbance for LateRequest {
    fn about(&self) -> About {
        About {
            name: "late-request",
            description: "arrives after A has given up on it and has acquired the lock again",
            needs: &[Need::Lease],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.operation == Operation::Release
    }

    fn actions(&self, _: Operation, _: &Lock) -> Vec<Action> {
        vec![
            Admit(Passage::OtherConnectionsAfterReset),
            Finish,
            Obtain(A),
            Deliver,
        ]
    }
}
