//! Kills the client just before a request reaches the server, or just after it is applied. This
//! exposes an operation that can leave a lock without an expiry.

use super::api::*;

/// The field says whether the client is killed before the request arrives, or before its response.
pub(super) struct Kill(pub StopAt);

impl Disturbance for Kill {
    fn about(&self) -> About {
        let (name, description) = match self.0 {
            StopAt::Request => ("kill-before", "never arrives, because A is killed"),
            StopAt::Response => ("kill-after", "is applied, and then A is killed"),
        };
        About {
            name,
            description,
            stop_at: self.0,
            is_fruitful: self.0 == StopAt::Request,
            // `--thorough` also uses `kill-before` as the second of two faults.
            can_be_second_fault: self.0 == StopAt::Request,
            // The history records the kill as the fault, and not the holding back of the request.
            has_own_fault: true,
            ..About::default()
        }
    }

    /// A kill before the first request of an acquire is left out, because the server has then seen
    /// nothing. `needs_own_case` excludes the requests that the cases of a simpler operation cover.
    fn applies(&self, at: &Position) -> bool {
        match self.0 {
            StopAt::Request => at.needs_own_case && !(at.is_first && at.operation.acquires()),
            // After any other response, this is the same as a kill before the next request.
            StopAt::Response => at.needs_own_case && at.is_last,
        }
    }

    /// A read changes nothing, so a kill just after a read leaves the same state as a kill before
    /// it.
    fn is_duplicate(&self, at: &Position) -> bool {
        // No kill during a wait is a duplicate, because the holder's release changes the state
        // between two requests.
        if at.operation == Operation::Wait {
            return false;
        }
        match self.0 {
            // Before its first request, an operation is the same as a crash of an idle holder.
            StopAt::Request => at.is_first || at.follows_read,
            StopAt::Response => at.is_read,
        }
    }

    /// Kills A, the client under test, and waits until its lease has expired.
    fn actions(&self, _: Operation, _: &Lock) -> Vec<Action> {
        vec![Action::Kill(A), Expire]
    }
}
