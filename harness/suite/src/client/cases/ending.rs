//! Builds the actions that are appended to every test case, called its ending. They acquire and
//! release the lock again, to expose bad state that the case has left on the servers or in A, the
//! client under test.
//!
//! B and C are A's rivals, and B2 and C2 are second callers in their processes. The ending has two
//! parts. First the rivals try for the lock, all clients release it, and one rival acquires it.
//! Then, if A is still alive, A tries the rival's lock, acquires it once it is free, and releases
//! it.

use fencepost_history::Mode;

use super::case::Case;
use crate::lock::Action::*;
use crate::lock::Actor::{A, B, C, C2};
use crate::lock::{Action, Lock, Name, Operation, Target};

/// The ending of `case`, whose own actions were `earlier`.
pub(crate) fn actions(lock: &Lock, case: &Case, earlier: &[Action]) -> Vec<Action> {
    let mode = case.mode;

    // Prefer C2 as the rival, because a client that has not taken part yet is in a clean state.
    let rival = match mode {
        _ if lock.clients == 1 => C,
        // C2 keeps the semaphore's other permit, and B2 is absent if B has a process of its own.
        Mode::Semaphore => B,
        _ => C2,
    };

    // Rivals try for the lock (`Probe`), and try again after A has kept any hold for more than a
    // lease (`Keep`). After the release, the rival must get every lock (`Obtain`).
    let mut actions = vec![Probe, Keep, ReleaseAll, ObtainOthers(rival), Obtain(rival)];
    if Action::leave_a_dead(earlier) {
        return actions;
    }

    let other_mode = other_mode_to_test(lock, mode, earlier);

    // A tries for the lock that the rival holds. The other mode is tried only if the client can be
    // refused, and does not block instead.
    if lock.refusal.is_some() {
        actions.extend(other_mode.map(|target| Try(A, target)));
    }
    actions.push(Try(A, Target::LOCK));

    // A acquires the lock again. If it renews, it keeps the lock for more than a lease, to show
    // that renewal still works. `Recover` first waits until no earlier fault can excuse a loss. A
    // lock that is a command skips this, because it has a new process for each hold.
    if lock.renews && !lock.is_command && case.tests_later_renewals() {
        actions.extend([Recover, Release(rival, Name::Lock), Obtain(A), Keep]);
    } else {
        actions.extend([Release(rival, Name::Lock), Obtain(A), Probe]);
    }
    actions.push(ReleaseAll);

    if let Some(target) = other_mode {
        actions.extend([Acquire(A, target), Probe, ReleaseAll]);
    }
    actions.push(Obtain(rival));
    actions
}

/// After a case that tests a release, A also uses a read-write lock in the opposite mode, because a
/// release that fails can leave the client believing that it holds the lock in either mode. This
/// returns the request in that mode, or `None` for any other case or lock.
fn other_mode_to_test(lock: &Lock, mode: Mode, earlier: &[Action]) -> Option<Target> {
    if !earlier.contains(&Start(Operation::Release)) {
        return None;
    }
    match mode {
        Mode::Exclusive if lock.promised.shared => Some(Target::in_mode(Mode::Shared)),
        Mode::Shared => Some(Target::in_mode(Mode::Exclusive)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_that_outlives_its_holds_keeps_the_lock_a_second_time() {
        let long_holds = |is_command| {
            let lock = Lock {
                renews: true,
                is_command,
                ..Lock::default()
            };
            let ending = actions(&lock, &Case::default(), &[]);
            ending.iter().filter(|action| **action == Keep).count()
        };
        assert_eq!((long_holds(false), long_holds(true)), (2, 1));
    }
}
