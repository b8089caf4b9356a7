//! The proxy holds back a request of a release and resets the client's side of the connection. It
//! delivers the request to the server after the client has acquired the lock again. This exposes a
//! release that can free the same client's later hold.

use super::api::*;

/// The reason that is reported if A, the client under test, does not keep its second hold.
const LOSES_LOCK: &str = "A gives up its new hold before a rival can probe it";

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

    fn actions(&self, _: Operation, lock: &Lock) -> Vec<Action> {
        // Reset A's side of the connection, let its other connections work, and wait for its
        // release to return.
        let mut actions = vec![Admit(Passage::OtherConnectionsAfterReset), Finish];

        // The rival B uses the lock once, so that it is connected, unless its try would block. A
        // rival that must first connect would be slower than A's next renewal, which reports a loss
        // before the rival can become a second holder.
        if lock.refusal.is_some() {
            actions.extend([Try(B, Target::LOCK), Release(B, Name::Lock)]);
        }

        // A acquires the lock again, the old request arrives, and rivals try for the lock.
        actions.extend([Obtain(A), Deliver, Probe, ExpectsHolder(A, LOSES_LOCK)]);
        actions
    }
}
