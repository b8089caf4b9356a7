//! Silences one connection, while the client's other and new connections work. A client that times
//! out and reconnects keeps its session, so this exposes an entry that it then leaves behind.

use super::api::*;

/// The field says whether the silence begins with the request or with its response.
pub(super) struct SilentConnection(pub StopAt);

impl Disturbance for SilentConnection {
    fn about(&self) -> About {
        let (name, description) = match self.0 {
            StopAt::Request => (
                "silent-request",
                "is lost, and its connection goes silent while new ones work",
            ),
            StopAt::Response => (
                "silent-response",
                "is applied, but its connection goes silent while new ones work",
            ),
        };
        About {
            name,
            description,
            stop_at: self.0,
            ..About::default()
        }
    }

    /// An entry is left behind if the request that creates it is applied, or if the request that
    /// removes it is not. An acquire that gives up sends both. Reads are left out, and so are
    /// requests that the cases of a simpler operation cover (`needs_own_case` is false).
    fn applies(&self, at: &Position) -> bool {
        let can_leave_entry = match self.0 {
            StopAt::Request => {
                at.operation == Operation::Release || (at.operation.starts_held() && at.is_last)
            }
            StopAt::Response => at.operation.acquires(),
        };
        at.needs_own_case && !at.is_read && can_leave_entry
    }

    /// The proxy lets the client's other connections work, and the rival B releases any hold.
    /// `FinishWithin` waits until the call returns or should have timed out, and adds no note. The
    /// proxy then discards what it has held back, and resets the connections.
    fn actions(&self, operation: Operation, lock: &Lock) -> Vec<Action> {
        let patience = operation.wait(lock) + lock.timeout() + lock.lease / 2;
        let mut actions = vec![Admit(Passage::OtherConnections)];
        if operation.starts_held() {
            actions.push(Release(B, Name::Lock));
        }
        actions.extend([
            FinishWithin {
                limit: patience,
                note: None,
            },
            Discard,
        ]);
        actions
    }
}
