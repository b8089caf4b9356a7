//! Leaves a request without a response, and keeps its connection open. This exposes a call without
//! a timeout.

use super::api::*;

pub(super) struct NoResponse;

impl Disturbance for NoResponse {
    fn about(&self) -> About {
        About {
            name: "no-response",
            description: "gets no response, and the connection stays open",
            ..About::default()
        }
    }

    /// The proxy keeps holding back the traffic of A, the client under test, until A's call should
    /// have timed out. It then discards the traffic and resets the connections.
    fn actions(&self, operation: Operation, lock: &Lock) -> Vec<Action> {
        // The result gets this note if the call does not return in time. A renewal gets none.
        let note = (operation != Operation::Renew).then(|| {
            let method = operation.method();
            format!(
                "{method}() did not return within its timeout while the server did not respond."
            )
        });
        let patience = operation.wait(lock) + lock.timeout() + lock.lease / 2;

        // The rival B releases any hold and tries to take the lock over, and A gets time to notice.
        // `FinishWithin` then waits for A's call to return.
        let mut actions = Vec::new();
        if operation.starts_held() {
            actions.push(Release(B, Name::Lock));
        }
        actions.extend(outlast_holder(lock));
        actions.push(FinishWithin {
            limit: patience,
            note,
        });

        // If B cannot renew, its lease has run out meanwhile, so it acquires the lock again.
        if lock.facts.lease && !lock.renews {
            actions.push(TakeOver(B));
        }
        actions.push(Discard);
        actions
    }
}
