//! Helpers that add jitter to a retry delay, and yield to other tasks.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

/// A random duration between half of `base` and `base`.
pub(crate) fn jitter(base: Duration) -> Duration {
    base.mul_f64(rand::random_range(0.5..1.0))
}

/// Yields to the tasks that are ready. Unlike `yield_now`, it does not also poll for I/O.
pub(crate) async fn let_others_run() {
    let mut went = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut went, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
