//! Builds the actions in which A, the client under test, acquires, renews or releases a lock while
//! it can reach only a minority, or only a bare majority, of the servers.

use crate::lock::Action::{self, *};
use crate::lock::Actor::A;
use crate::lock::{Lock, Operation, Reach};

/// The parts of the servers that A can reach in these cases.
pub(super) const REACHES: [Reach; 2] = [Reach::Minority, Reach::Majority];

/// The note for a client without a quorum of its own that does not get the lock from a majority.
const NO_LEADER: &str =
    "A client that could reach a majority of the servers did not get a free lock.";

/// The actions in which A performs `operation` while it can reach only the servers in `reach`.
pub(super) fn actions(lock: &Lock, operation: Operation, reach: Reach) -> Vec<Action> {
    let mut actions = Vec::new();

    // To renew or release the lock, A must first hold it with most of its lease left.
    if operation != Operation::Acquire {
        actions.push(Regain);
    }
    actions.extend([Disconnect(reach), Start(operation)]);

    if operation == Operation::Renew {
        // The rival B keeps trying for more than a lease, so it gets the lock if the renewals fail.
        actions.push(Contest(lock.leases(1.2)));
    } else {
        // Wait until A's call returns or should have timed out. `None` adds no note if it does not.
        actions.push(FinishWithin {
            limit: lock.lease + lock.timeout(),
            note: None,
        });
    }

    // A client that asks the servers for a quorum must get a free lock from a majority. Any other
    // client only gets a note if it does not, because a service with a leader may need exactly the
    // server that A cannot reach.
    if (operation, reach) == (Operation::Acquire, Reach::Majority) {
        actions.push(if lock.uses_quorum {
            Obtain(A)
        } else {
            NoteUnlessHeld(NO_LEADER)
        });
    }

    // Rivals try for the lock while A is still partitioned, and the partition then ends.
    actions.extend([Probe, Heal]);
    actions
}
