//! Provides `sleep` and `timeout` functions that, unlike tokio's, keep their length if the system's
//! monotonic clock is set back. They use the corrected time from `clock.rs`.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use pin_project_lite::pin_project;
use tokio::sync::futures::Notified;
use tokio::task::unconstrained;
use tokio::time::Instant;

use super::clock;
use super::late::{self, Ticket};

pin_project! {
    /// A sleep on the corrected monotonic clock. It keeps its length even if the system's clock is
    /// set.
    #[must_use = "a sleep that nobody awaits ends nothing"]
    pub struct Sleep {
        at: Instant,
        #[pin]
        set: Notified<'static>,
        #[pin]
        timer: tokio::time::Sleep,
        late: Option<Ticket>,
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let mut this = self.project();
        while this.set.as_mut().poll(cx).is_ready() {
            this.set.set(clock::set());
            this.timer.as_mut().reset(clock::shown_at(*this.at));
        }
        for _ in 0..2 {
            ready!(this.timer.as_mut().poll(cx));
            if clock::now() >= *this.at {
                return Poll::Ready(());
            }
            // The timer fired early. Either the clock was set, or tokio treats every time as past
            // until it catches up.
            this.timer.as_mut().reset(clock::shown_at(*this.at));
        }
        let ticket = this.late.get_or_insert_with(Ticket::draw);
        // In tests, finish now: a simulated clock may be off by a rounding error.
        match !cfg!(test) && ticket.wake_at(*this.at, cx.waker()) {
            true => Poll::Pending,
            false => Poll::Ready(()),
        }
    }
}

/// Sleeps until the corrected monotonic clock reaches `at`.
pub(crate) fn sleep_until(at: Instant) -> Sleep {
    if cfg!(not(test)) {
        late::watch();
    }
    // Subscribe first, so that no change of the clock after the conversion is missed.
    let set = clock::set();
    let timer = tokio::time::sleep_until(clock::shown_at(at));
    Sleep {
        at,
        set,
        timer,
        late: None,
    }
}

/// Sleeps for this long on the corrected monotonic clock.
pub(crate) fn sleep(duration: Duration) -> Sleep {
    sleep_until(after(duration))
}

/// The error of a timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the operation timed out")]
pub struct Elapsed;

impl From<Elapsed> for io::Error {
    fn from(_: Elapsed) -> Self {
        io::ErrorKind::TimedOut.into()
    }
}

pin_project! {
    /// A future with a time limit.
    #[must_use = "futures do nothing unless they are awaited"]
    pub struct Timeout<F> {
        #[pin]
        future: F,
        #[pin]
        limit: Sleep,
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if let Poll::Ready(output) = this.future.poll(cx) {
            return Poll::Ready(Ok(output));
        }
        // The timeout must fire even if the future uses up the task's budget on every poll.
        let limit = pin!(unconstrained(this.limit));
        limit.poll(cx).map(|()| Err(Elapsed))
    }
}

/// Limits a future to the deadline `at` on the corrected monotonic clock.
pub(crate) fn timeout_at<F: Future>(at: Instant, future: F) -> Timeout<F> {
    let limit = sleep_until(at);
    Timeout { future, limit }
}

/// Limits a future to this duration.
pub(crate) fn timeout<F: Future>(duration: Duration, future: F) -> Timeout<F> {
    timeout_at(after(duration), future)
}

fn after(duration: Duration) -> Instant {
    let now = clock::now();
    // On overflow, use a time in the far future, as tokio does.
    now.checked_add(duration)
        .unwrap_or_else(|| now + Duration::from_secs(86_400 * 365 * 30))
}
