//! A case and an attempt at it, as the queue knows them.

use futures_util::future::LocalBoxFuture;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::ledger::{Attempt, Setting};

/// A case as the queue knows it. It may also hold what its subject remembers between attempts.
pub(crate) trait Case: Clone {
    fn id(&self) -> String;

    /// Whether it does everything that `smaller` does, and so would only repeat its failure.
    fn contains(&self, _smaller: &Self) -> bool {
        false
    }

    /// A case with a lower number waits nearer to the front of the queue.
    fn priority(&self) -> u16 {
        0
    }

    /// Whether `--repeat` applies to it.
    fn is_repeatable(&self) -> bool {
        true
    }

    /// Is called before the case runs again because its last attempt lacked evidence.
    fn prepare_retry(&mut self) {}
}

/// An order to make one attempt at a case.
pub(crate) struct Job<C> {
    pub case: C,
    pub setting: Setting,
    /// How many attempts the case has had.
    pub earlier_attempts: usize,
    /// Cancelling this token ends the attempt early.
    pub stop: CancellationToken,
}

/// An attempt under way. It yields the case with whatever it has to remember, and the attempt. It
/// yields `None` if it was stopped before it had anything to show.
pub(crate) type Running<'a, C> = LocalBoxFuture<'a, Option<(C, Attempt)>>;

/// Runs an attempt as a task of its own, so that it neither delays the others nor waits for them.
pub(crate) fn as_task<C: Send + 'static>(
    attempt: impl Future<Output = Option<(C, Attempt)>> + Send + 'static,
) -> Running<'static, C> {
    let task = AbortOnDropHandle::new(tokio::spawn(attempt));
    Box::pin(async {
        task.await
            .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
    })
}
