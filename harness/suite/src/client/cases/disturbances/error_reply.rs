//! Gives a request an error reply instead of applying it. This exposes a client that takes the
//! error for a success, or whose state the error corrupts.
//!
//! The errors can also last, and then hit all of the client's requests or only some. The latter
//! exposes a holder that takes a successful read for a renewal.

use super::api::*;

pub(super) struct ErrorReply(pub Errors);

impl Disturbance for ErrorReply {
    fn about(&self) -> About {
        let (name, description) = match self.0 {
            Errors::Once => ("error-reply", "gets an error reply, and is not applied"),
            Errors::OfAll => (
                "error-replies",
                "gets an error reply, and so does every request for a whole lease",
            ),
            Errors::OfKind => (
                "kind-refused",
                "gets an error reply, and so does every request of its kind, until an outage follows",
            ),
            Errors::OfWrites => (
                "writes-refused",
                "gets an error reply, and so does every write for a whole lease, while reads work",
            ),
        };
        About {
            name,
            description,
            needs_error_reply: true,
            // `--thorough` also disturbs the requests with which the client reacts to a single
            // error.
            allows_second_fault: self.0 == Errors::Once,
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        let is_renewal = at.operation == Operation::Renew;
        let is_worth_a_case = match self.0 {
            Errors::Once => true,
            // Like an outage, these errors begin as early as they can.
            Errors::OfAll => !at.earlier_can_get_error,
            // An acquire or a release ends at its first error. A holder has to go on for a lease.
            Errors::OfKind => is_renewal && (at.is_first_write || at.is_last),
            Errors::OfWrites => is_renewal && at.is_first_write,
        };
        at.needs_own_case && is_worth_a_case
    }

    /// A rival first tries for the lock, and the proxy then gives the error reply to A, the client
    /// under test. No rival tries during a renewal. It would only be refused, which could use up
    /// A's lease and hide how A reacts to the error.
    fn actions(&self, operation: Operation, lock: &Lock) -> Vec<Action> {
        let mut actions = rival_tries_within_lease(operation);
        actions.push(ReplyWithError(self.0));

        match self.0 {
            Errors::Once => return actions,
            // A holder that reads its lock would notice the expiry, often before a rival can get
            // in. In the outage, it has only the deadline that it has taken from this renewal.
            Errors::OfKind => {
                let (limit, note) = (lock.leases(0.25), None);
                actions.extend([
                    FinishWithin { limit, note },
                    Heal,
                    Disconnect(Reach::Nothing),
                ]);
            }
            Errors::OfWrites | Errors::OfAll => {
                let (limit, note) = (lock.lease, None);
                actions.push(FinishWithin { limit, note });
            }
        }

        // A library has now had its writes refused for a whole lease. If it could still read, it
        // might see the takeover and give up before its worker is asked for its claim.
        if self.0 == Errors::OfWrites && lock.facts.self_renewing {
            actions.extend([Heal, Disconnect(Reach::Nothing)]);
        }

        // The rival B tries to take the lock over, and A gets time to notice.
        actions.extend(outlast_holder(lock));
        actions.push(Heal);
        actions
    }
}
