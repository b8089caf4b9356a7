//! Delays a response by almost half a lease, and then blocks all further requests, so that the
//! client cannot renew. This exposes a client that counts its lease from the response instead of
//! the request. The delay stays below half a lease so that the response still comes within the
//! client's timeout.

use super::api::*;

pub(super) struct SlowResponse;

impl Disturbance for SlowResponse {
    fn about(&self) -> About {
        About {
            name: "slow-response",
            description: "gets a slow response, and an outage follows",
            stop_at: StopAt::Response,
            needs: &[Need::Lease],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_last && matches!(at.operation, Operation::Acquire | Operation::Renew)
    }

    fn actions(&self, _: Operation, lock: &Lock) -> Vec<Action> {
        vec![
            // Keep holding the response back. The client's own latency is part of the delay.
            Sleep(lock.leases(0.45).saturating_sub(lock.latency)),
            // Deliver the response but hold back further requests, and wait briefly for the
            // operation to return. If A, the client under test, then has no lock, skip the case.
            Admit(Passage::Responses),
            FinishWithin {
                limit: lock.leases(0.25),
                note: None,
            },
            SkipUnlessHolds(
                A,
                "A does not accept a response that takes almost half a lease",
            ),
            // The rival B takes the lock once it has expired, and A gets time to notice. The proxy
            // then discards A's requests.
            TakeOver(B),
            Notice,
            Discard,
        ]
    }
}
