//! Delays a request or its response until the lease has expired. A late request exposes an owner
//! check that is not atomic. A late response exposes a client that counts its lease from the
//! response instead of the request. Without a lease, the response is delayed until the client has
//! timed out, which exposes a grant that stays with a session although nobody knows of it.

use super::api::*;

/// The field says whether the request or its response is delayed.
pub(super) struct Delay(pub StopAt);

impl Disturbance for Delay {
    fn about(&self) -> About {
        let (name, description) = match self.0 {
            StopAt::Request => ("delay-past-lease", "is delayed past the lease"),
            StopAt::Response => (
                "delay-response",
                "is applied, and its response is delayed past the lease or the timeout",
            ),
        };
        About {
            name,
            description,
            stop_at: self.0,
            needs: match self.0 {
                StopAt::Request => &[Need::Lease],
                StopAt::Response => &[],
            },
            // A late renewal can shorten a rival's lease to the length of A's. To show that, the
            // rival gets a longer lease.
            long_lease_in: (self.0 == StopAt::Request).then_some(Operation::Renew),
            // `--thorough` also uses a late request as the second of two faults.
            can_be_second_fault: self.0 == StopAt::Request,
            is_fruitful: true,
            ..About::default()
        }
    }

    /// Applies to every request that the cases of a simpler operation do not cover
    /// (`needs_own_case`). A late request is also tested when a holder acquires its lock again.
    fn applies(&self, at: &Position) -> bool {
        at.needs_own_case || (at.operation == Operation::Reacquire && self.0 == StopAt::Request)
    }

    /// While the proxy holds back the traffic of A, the client under test, a rival keeps trying
    /// until it holds the lock (`TakeOver`). The proxy then delivers the late request or response.
    fn actions(&self, operation: Operation, lock: &Lock) -> Vec<Action> {
        if !lock.facts.lease {
            let timeout = operation.wait(lock) + lock.timeout() + lock.lease / 2;
            return vec![Admit(Passage::AllButResponse), GiveUp(timeout), Deliver];
        }

        let rival = rival(operation);
        let mut actions = Vec::new();
        if operation.starts_held() {
            actions.push(Release(B, Name::Lock));
        }
        actions.push(TakeOver(rival));
        if operation.acquires() {
            // An acquire starts its lease, or its session's, only now, so `Outlast` waits until
            // that has expired. If the rival does not renew, it needs a new lease after that.
            actions.extend([Outlast, TakeOver(rival)]);
        }

        actions.push(Deliver);
        if self.about().long_lease_in == Some(operation) {
            // If the late renewal has shortened the rival's lease, that lease expires in this time.
            actions.push(Sleep(lock.leases(1.3)));
        }
        actions
    }
}
