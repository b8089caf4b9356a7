//! Fails a request and all later ones for a whole lease, by closing the client's connections and
//! refusing new ones. This exposes a holder that ignores failed renewals.

use super::api::*;

pub(super) struct Outage;

impl Disturbance for Outage {
    fn about(&self) -> About {
        About {
            name: "outage",
            description: "fails, and so does every later request for a whole lease",
            // The history records the disconnection as the fault, and not the held request.
            has_own_fault: true,
            ..About::default()
        }
    }

    /// An outage begins only at the first request of an operation. `needs_own_case` excludes the
    /// requests that the cases of a simpler operation cover.
    fn applies(&self, at: &Position) -> bool {
        at.needs_own_case && at.is_first
    }

    /// Disconnects A, the client under test, and waits up to a lease for its operation to return
    /// (`FinishWithin`). The rival B then tries to take the lock over, and A gets time to notice.
    /// Finally, A can connect again.
    fn actions(&self, _: Operation, lock: &Lock) -> Vec<Action> {
        let mut actions = vec![
            Disconnect(Reach::Nothing),
            FinishWithin {
                limit: lock.lease,
                note: None,
            },
        ];
        actions.extend(outlast_holder(lock));
        actions.push(Heal);
        actions
    }
}
