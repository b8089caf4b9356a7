//! A monotonic clock that keeps advancing even if the system's monotonic clock steps back, as it
//! can after a VM migration or an injected fault. Raft must never see time go backwards, and leases
//! and waits must keep their length.

#[cfg(not(test))]
use std::sync::LazyLock;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::Instant;

use super::steady::Steady;
#[cfg(test)]
use crate::sim::process;

/// An offset that keeps readings positive if the system's clock is set back to before the process
/// started.
pub(crate) const BEFORE: Duration = Duration::from_secs(86_400 * 365);

static SET: Notify = Notify::const_new();

struct Clock {
    begun: Instant,
    steady: Steady,
}

#[cfg(not(test))]
static CLOCK: LazyLock<Clock> = LazyLock::new(Clock::new);
// One clock per thread, because a test may advance the time of its own tokio runtime.
#[cfg(test)]
thread_local!(static CLOCK: Clock = Clock::new());

impl Clock {
    fn new() -> Self {
        let (begun, steady) = (Instant::now(), Steady::default());
        Clock { begun, steady }
    }

    fn now(&self) -> Instant {
        let shown = || (Instant::now() + BEFORE).saturating_duration_since(self.begun);
        let (now, set) = self.steady.read(shown);
        if set {
            tracing::warn!(
                ahead_ms = self.steady.ahead().as_millis() as u64,
                "the system's monotonic clock jumped; continuing from the time before the jump"
            );
            // Each test has its own clock, which its timers follow.
            if cfg!(not(test)) {
                SET.notify_waiters();
            }
        }
        self.begun + now - BEFORE
    }

    fn shown_at(&self, at: Instant) -> Instant {
        at.checked_sub(self.steady.ahead()).unwrap_or(at)
    }
}

/// The current time.
pub(crate) fn now() -> Instant {
    #[cfg(test)]
    return process::now().unwrap_or_else(|| CLOCK.with(Clock::now));
    #[cfg(not(test))]
    CLOCK.now()
}

/// Converts `at` to the system's clock, which tokio uses. The result is invalid if that clock is
/// set in the meantime (see [`set`]).
pub(crate) fn shown_at(at: Instant) -> Instant {
    #[cfg(test)]
    return process::true_time(at).unwrap_or_else(|| CLOCK.with(|clock| clock.shown_at(at)));
    #[cfg(not(test))]
    CLOCK.shown_at(at)
}

/// Resolves when the system's clock is next set.
pub(crate) fn set() -> Notified<'static> {
    SET.notified()
}
