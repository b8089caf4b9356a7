//! Corrects readings of the system's monotonic clock so that time never goes backwards. If the
//! clock is set back by 5 s, for example, later readings get 5 s added. `clock.rs` uses this to
//! provide the node's time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The smallest change that counts as a jump, in nanoseconds. Smaller steps back, such as
/// differences between cores, are waited out. It exceeds the normal gap between two readings, so a
/// larger step forward is a jump too.
const STEP: u64 = 100_000_000;

/// A clock that keeps advancing if the system's clock is set back. Its fields are in nanoseconds.
#[derive(Debug, Default)]
pub(crate) struct Steady {
    latest: AtomicU64,
    /// How far this clock is ahead of the system's.
    ahead: AtomicU64,
}

impl Steady {
    /// Returns the current time, which never decreases, and whether the system's clock has been set
    /// since the last reading. `show` reads the system's clock.
    pub(crate) fn read(&self, show: impl Fn() -> Duration) -> (Duration, bool) {
        let mut set = false;
        loop {
            // Load these before reading the clock. A correct clock then cannot show less, however
            // long this thread is stalled here.
            let earlier = self.latest.load(Ordering::SeqCst);
            let ahead = self.ahead.load(Ordering::SeqCst);
            let now = nanos(show()).saturating_add(ahead);
            let right = if now.saturating_add(STEP) < earlier {
                ahead + (earlier - now)
            } else if ahead > 0 && now > earlier.saturating_add(STEP) {
                // Assume that the earlier step back was undone. If the time really passed
                // unobserved, leases only end that much later.
                ahead - ahead.min(now - earlier)
            } else {
                let latest = match now > earlier {
                    true => self.latest.fetch_max(now, Ordering::SeqCst).max(now),
                    false => earlier,
                };
                return (Duration::from_nanos(latest), set);
            };
            let order = Ordering::SeqCst;
            set |= self
                .ahead
                .compare_exchange(ahead, right, order, order)
                .is_ok();
        }
    }

    /// How far this clock is ahead of the system's.
    pub(crate) fn ahead(&self) -> Duration {
        Duration::from_nanos(self.ahead.load(Ordering::SeqCst))
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds these system readings in milliseconds to a clock, and returns its times.
    fn seen<const N: usize>(shown: [u64; N]) -> [u64; N] {
        let clock = Steady::default();
        shown.map(|ms| clock.read(|| Duration::from_millis(ms)).0.as_millis() as u64)
    }

    #[test]
    fn a_small_step_back_is_waited_out() {
        let shown = [1000, 1100, 1040, 1099, 1101, 1101, 1007];
        assert_eq!(seen(shown), [1000, 1100, 1100, 1100, 1101, 1101, 1101]);
    }

    #[test]
    fn time_goes_on_after_a_large_one_and_does_not_leap_when_the_clock_is_given_back() {
        let shown = [
            70_000, 10_000, 10_050, 10_100, 70_150, 70_200, 10_200, 10_250,
        ];
        let said = [
            70_000, 70_000, 70_050, 70_100, 70_150, 70_200, 70_200, 70_250,
        ];
        assert_eq!(seen(shown), said);
    }

    #[test]
    fn a_clock_that_only_leaps_forward_is_believed() {
        assert_eq!(seen([1000, 61_000, 61_001]), [1000, 61_000, 61_001]);
    }
}
