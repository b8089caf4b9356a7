//! Tells the requests of an operation from those that the worker sends on a timer meanwhile, such
//! as the renewals of a lock during a write to a store.
//!
//! The signature alone cannot decide that, because a renewal and a write may both end with
//! `COMMIT`. The previous request on the same connection then shows whose `COMMIT` it is.

use super::decode::{Request, ends_transaction};

/// What the worker sends in the background during the operation under test.
#[derive(Clone, Debug, Default)]
pub struct Background {
    /// For each task that runs on a timer, the signatures of its requests, in order.
    pub tasks: Vec<Vec<String>>,
    /// The signatures that the operation itself is known to send.
    pub own: Vec<String>,
    /// Whether a task with unknown requests runs too. A transaction is then the operation's only
    /// if its last statement is in `own`.
    pub has_unknown_task: bool,
}

/// The request that was sent last on a connection.
#[derive(Clone, Copy)]
pub(super) struct Previous<'a> {
    pub signature: &'a str,
    pub is_background: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sender {
    Operation,
    Task,
    /// A task has sent this request, and also the previous one on its connection.
    TaskWithPrevious,
}

impl Background {
    fn is_own(&self, signature: &str) -> bool {
        self.own.iter().any(|own| own == signature)
    }

    pub(super) fn sender(&self, request: &Request, previous: Option<Previous>) -> Sender {
        let signature = request.signature.as_str();
        let is_own = self.is_own(signature);
        let follows_task = previous.is_some_and(|previous| previous.is_background);
        let follows_unknown_task = self.has_unknown_task
            && previous.is_some_and(|previous| !self.is_own(previous.signature));
        if (follows_task || follows_unknown_task) && ends_transaction(&request.command) {
            return Sender::Task;
        }

        let is_next_step = previous.is_some_and(|previous| {
            let mut steps = self.tasks.iter().flat_map(|task| task.windows(2));
            steps.any(|step| step[0] == previous.signature && step[1] == signature)
        });
        if is_next_step && (follows_task || !is_own) {
            return Sender::TaskWithPrevious;
        }

        // A connection pool may send a later step of a task on another connection than its first.
        let follows_operation = previous.is_some() && !follows_task;
        let can_be_of_task = self.tasks.iter().any(|task| {
            let position = task.iter().position(|step| step == signature);
            position.is_some_and(|position| position == 0 || !follows_operation)
        });
        if can_be_of_task && !is_own {
            Sender::Task
        } else {
            Sender::Operation
        }
    }
}
