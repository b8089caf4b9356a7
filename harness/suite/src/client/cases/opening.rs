//! Builds the actions that set up and start the lock operation that a case tests. For example,
//! client B first acquires the lock if the case tests how client A waits. This module also builds
//! the actions that run the operation to its end without a fault.
//!
//! A is the client under test, B and C are its rivals, and D is a holder that crashes.

use crate::lock::Actor::{A, B, C, D};
use crate::lock::{Action, Operation, Reach, Target};

impl Operation {
    /// The actions that put the lock into the operation's initial state, and then start the
    /// operation.
    pub(super) fn opening(self) -> Vec<Action> {
        let mut actions = match self {
            Operation::Acquire => Vec::new(),
            Operation::AcquireHeld | Operation::Wait | Operation::WaitTimeout => {
                vec![Action::Acquire(B, Target::LOCK)]
            }
            // `Regain` ensures that A holds the lock with most of its lease left.
            Operation::Reacquire | Operation::Renew | Operation::Release => vec![Action::Regain],
            // A's connections are closed, so that its next call must open a new one.
            Operation::Connect => vec![
                Action::Acquire(B, Target::LOCK),
                Action::Disconnect(Reach::Nothing),
            ],
            // A is killed while it holds the lock, and restarts once its lease has expired
            // (`Outlast`).
            Operation::Reclaim => vec![
                Action::Regain,
                Action::Kill(A),
                Action::Inspect(B),
                Action::Outlast,
                Action::Respawn,
            ],
            // Each client tries the dead holder's lock once (`Inspect`), because some locks expire
            // only for a client that has seen them unchanged for a whole lease.
            Operation::Takeover => vec![
                Action::Acquire(D, Target::LOCK),
                Action::Kill(D),
                Action::Inspect(A),
                Action::Inspect(B),
                Action::Inspect(C),
                Action::Outlast,
            ],
        };
        actions.push(Action::Start(self));
        actions
    }

    /// The action that the operation needs in order to send its next request or to finish, if any.
    /// In a wait, B must release the lock. After a reset, A must repeat its call until it has a new
    /// connection.
    pub(super) fn progress(self) -> Option<Action> {
        match self {
            Operation::Wait => Some(Action::HandOff),
            Operation::Connect => Some(Action::Reconnect),
            _ => None,
        }
    }

    /// The actions that set up this operation and run it to its end without a fault.
    pub(crate) fn undisturbed(self) -> Vec<Action> {
        let mut actions = self.opening();
        actions.extend(self.progress());
        actions.push(Action::Finish);
        if matches!(
            self,
            Operation::Acquire | Operation::Takeover | Operation::Reclaim | Operation::Wait
        ) {
            actions.push(Action::Granted(A));
        }
        actions
    }
}
