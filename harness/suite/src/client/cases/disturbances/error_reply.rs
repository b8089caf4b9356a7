//! Gives a request an error reply instead of applying it. In the `error-replies` variant, the
//! client's later requests also get errors, for the length of one lease. This exposes a client that
//! takes the error for a success, or whose state the error corrupts.

use super::api::*;

pub(super) struct ErrorReply {
    /// Whether later requests get errors too, as in `error-replies`.
    pub is_lasting: bool,
}

impl Disturbance for ErrorReply {
    fn about(&self) -> About {
        let (name, description) = if self.is_lasting {
            (
                "error-replies",
                "gets an error reply, and so does every request for a whole lease",
            )
        } else {
            ("error-reply", "gets an error reply, and is not applied")
        };
        About {
            name,
            description,
            needs_error_reply: true,
            // `--thorough` also disturbs the requests with which the client reacts to a single
            // error.
            allows_second_fault: !self.is_lasting,
            ..About::default()
        }
    }

    /// Applies only to requests that the cases of a simpler operation do not cover. For example, if
    /// `takeover` begins with the same two requests as `acquire`, the cases of `acquire` cover
    /// those two, and only the later ones need their own case.
    fn applies(&self, at: &Position) -> bool {
        if self.is_lasting {
            // Like an outage, lasting errors begin as early as they can. They are therefore skipped
            // if an earlier request of the operation can get an error reply.
            at.needs_own_case && !at.earlier_can_get_error
        } else {
            at.needs_own_case
        }
    }

    /// A rival first tries for the lock, and the proxy then gives the error reply to A, the client
    /// under test. No rival tries during a renewal. It would only be refused, which could use up
    /// A's lease and hide how A reacts to the error.
    fn actions(&self, operation: Operation, lock: &Lock) -> Vec<Action> {
        let is_lasting = self.is_lasting;
        let mut actions = rival_tries_within_lease(operation);
        actions.push(ReplyWithError { is_lasting });

        // While the errors last, wait up to a lease for A's operation to return. The rival B then
        // tries to take the lock over, and A gets time to notice. Finally, A's requests pass again.
        if is_lasting {
            actions.push(FinishWithin {
                limit: lock.lease,
                note: None,
            });
            actions.extend(outlast_holder(lock));
            actions.push(Heal);
        }
        actions
    }
}
