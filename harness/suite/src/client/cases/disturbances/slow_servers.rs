//! Exposes a quorum client that does not subtract the total time of its requests from its lease.
//! Each server's response to an acquire or renewal is delayed, which uses up much of the lease. The
//! client's later requests are then blocked, so that it cannot renew before a rival takes the lock.

use super::api::*;

pub(super) struct SlowServers;

impl Disturbance for SlowServers {
    fn about(&self) -> About {
        About {
            name: "slow-servers",
            description: "gets a slow response from each server, and an outage follows",
            needs: &[Need::Lease, Need::Quorum],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_first && matches!(at.operation, Operation::Acquire | Operation::Renew)
    }

    fn actions(&self, _: Operation, lock: &Lock) -> Vec<Action> {
        // The delays add up to most of a lease. Each stays below a client's timeout for one server,
        // which is usually its lease divided by the number of servers, or less.
        let total = lock.leases(0.75);
        vec![
            Admit(Passage::Slowly(total / lock.endpoints as u32)),
            // Wait for the operation to return. If A, the client under test, then has no lock,
            // skip the case.
            FinishWithin {
                limit: total + SLACK,
                note: None,
            },
            SkipUnlessHolds(A, "A does not accept responses that take most of a lease"),
            // Hold back A's further requests until the rival B has taken the lock and A has had
            // time to notice.
            Admit(Passage::Responses),
            TakeOver(B),
            Notice,
            Discard,
        ]
    }
}
