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

/// The system's clock may be set back to before this process began.
pub(crate) const BEFORE: Duration = Duration::from_secs(86_400 * 365);

static SET: Notify = Notify::const_new();

struct Clock {
    begun: Instant,
    steady: Steady,
}

#[cfg(not(test))]
static CLOCK: LazyLock<Clock> = LazyLock::new(Clock::new);
// A test may advance tokio's time, which is that of its own runtime.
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
                "the system's monotonic clock was set; time goes on from where it was"
            );
            // Tests have clocks of their own, and their timers go by them.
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

/// Now.
pub(crate) fn now() -> Instant {
    #[cfg(test)]
    return process::now().unwrap_or_else(|| CLOCK.with(Clock::now));
    #[cfg(not(test))]
    CLOCK.now()
}

/// What the system's clock, by which tokio goes, will show at `at`, unless it is set until then;
/// see [`set`].
pub(crate) fn shown_at(at: Instant) -> Instant {
    #[cfg(test)]
    return process::true_time(at).unwrap_or_else(|| CLOCK.with(|clock| clock.shown_at(at)));
    #[cfg(not(test))]
    CLOCK.shown_at(at)
}

/// Resolves when the system's clock was set after this call.
pub(crate) fn set() -> Notified<'static> {
    SET.notified()
}
