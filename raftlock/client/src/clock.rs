//! The clock that a client uses for leases and waits.
//!
//! Unlike [`std::time::Instant`], it keeps running while the machine is suspended. It also never
//! goes backwards: if the system's clock is set back, as in a migrated virtual machine, it
//! continues from its last reading. If in doubt, a lease ends too early rather than too late.

use std::future::Future;
use std::sync::LazyLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// How often the clock is read. At most this much time is lost if it is set back, which is within
/// the margin of a lease of 1 s or more.
const LOOK: Duration = Duration::from_millis(50);
/// How often the clock is read while tokio's timers are unusable. Until the clock catches up, they
/// treat every time that it has already reached as past.
const TICK: Duration = Duration::from_millis(5);

static CLOCK: Mutex<Clock> = Mutex::new(Clock::new());
/// Wakes all sleepers after a clock jump, so that they read the clock again.
static LEAPT: Notify = Notify::const_new();
static WATCHED: LazyLock<()> = LazyLock::new(watch);

#[derive(Debug)]
struct Clock {
    latest: Duration,
    /// How far this clock is ahead of the system's.
    ahead: Duration,
    /// The highest reading of the system's clock so far.
    highest: Duration,
    /// Whether the system's clock is currently below `highest`.
    behind: bool,
}

impl Clock {
    const fn new() -> Self {
        Clock {
            latest: Duration::ZERO,
            ahead: Duration::ZERO,
            highest: Duration::ZERO,
            behind: false,
        }
    }

    /// Converts a reading of the system's clock to this clock's time. A forward jump is always
    /// accepted, because the time may really have passed between readings.
    fn read(&mut self, shown: Duration) -> Duration {
        let now = shown + self.ahead;
        self.ahead += self.latest.saturating_sub(now);
        self.latest = self.latest.max(now);
        self.highest = self.highest.max(shown);
        // Allow for the timers' resolution of one millisecond.
        self.behind = shown + Duration::from_millis(1) < self.highest;
        self.latest
    }
}

#[cfg(target_os = "linux")]
fn shown() -> Duration {
    let shown = nix::time::clock_gettime(nix::time::ClockId::CLOCK_BOOTTIME);
    shown.map_or(Duration::ZERO, Duration::from)
}

#[cfg(not(target_os = "linux"))]
fn shown() -> Duration {
    static BEGUN: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    BEGUN.elapsed()
}

/// A reading of this clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(Duration);

impl Moment {
    pub(crate) fn after(self, duration: Duration) -> Self {
        Moment(self.0.saturating_add(duration))
    }

    /// The time remaining until this moment, or zero if it has passed.
    pub(crate) fn left(self) -> Duration {
        self.0.saturating_sub(now().0)
    }
}

/// The current time.
pub(crate) fn now() -> Moment {
    LazyLock::force(&WATCHED);
    look().0
}

/// Returns the time, and whether tokio's timers are currently unusable.
fn look() -> (Moment, bool) {
    let mut clock = CLOCK.lock();
    let now = clock.read(shown());
    (Moment(now), clock.behind)
}

pub(crate) async fn sleep_until(at: Moment) {
    loop {
        // Subscribe before reading the clock, so that no jump after the reading is missed.
        let leapt = LEAPT.notified();
        let left = at.left();
        if left.is_zero() {
            return;
        }
        let (_, behind) = look();
        tokio::select! {
            () = leapt => {}
            () = tokio::time::sleep(left), if !behind => {}
        }
    }
}

pub(crate) async fn sleep(duration: Duration) {
    sleep_until(now().after(duration)).await;
}

/// Runs the future, and returns `None` if it takes longer than `limit`.
pub(crate) async fn timeout<F: Future>(limit: Duration, future: F) -> Option<F::Output> {
    tokio::select! {
        biased;
        done = future => Some(done),
        () = sleep(limit) => None,
    }
}

/// Starts the thread that watches for clock jumps.
fn watch() {
    let thread = std::thread::Builder::new().name("raftlock-clock".to_owned());
    let started = thread.spawn(|| {
        let (mut last, mut behind) = look();
        loop {
            std::thread::sleep(if behind { TICK } else { LOOK });
            let (now, still) = look();
            // tokio's timers also miss forward jumps, because they stop while the machine is
            // suspended.
            if behind || still || now > last.after(2 * LOOK) {
                LEAPT.notify_waiters();
            }
            (last, behind) = (now, still);
        }
    });
    if let Err(error) = started {
        tracing::warn!(%error, "cannot start the clock monitor; if the clock is set back, an expired lease may appear valid");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds these system readings in seconds to a clock. Returns its times, and whether the timers
    /// are unusable at each.
    fn seen<const N: usize>(shown: [u64; N]) -> [(u64, bool); N] {
        let mut clock = Clock::new();
        shown.map(|s| (clock.read(Duration::from_secs(s)).as_secs(), clock.behind))
    }

    #[test]
    fn set_back_it_goes_on_and_what_leaps_forward_is_believed() {
        let shown = [70, 10, 15, 69, 75, 135, 100, 101];
        let said = [70, 70, 75, 129, 135, 195, 195, 196];
        let behind = [false, true, true, true, false, false, true, true];
        let wanted = std::array::from_fn(|at| (said[at], behind[at]));
        assert_eq!(seen(shown), wanted);
    }
}
