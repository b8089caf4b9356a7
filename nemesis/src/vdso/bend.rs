//! Computes a skewed clock's reading from the true time, for the `clock` fault. A `Bend` describes
//! the skew: an offset, a change of rate, and a period with which the offset turns on and off. The
//! machine code that the fault injects into its target does the same calculation.

use std::time::{Duration, SystemTime};

/// The skew of one clock. All zeros means no skew. The target's memory uses the same layout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub struct Bend {
    /// The offset to add, in nanoseconds.
    pub offset: i64,
    /// Reading of the true clock at which drift and strobe begin, nanoseconds.
    pub since: i64,
    /// The extra speed, in units of 2⁻³² of the true speed.
    pub rate: i64,
    /// If nonzero, the offset applies only in every other period of this many nanoseconds.
    pub period: i64,
}

/// The skews of the two clocks, which are independent. The target's memory uses the same layout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub struct Bends {
    /// `CLOCK_REALTIME`, its coarse and alarm kinds, `CLOCK_TAI`; `gettimeofday`, `time`.
    pub wall: Bend,
    /// `CLOCK_MONOTONIC`, its raw and coarse kinds, `CLOCK_BOOTTIME`.
    pub monotonic: Bend,
}

impl Bend {
    /// Converts a true reading in nanoseconds to the skewed one, which is never negative.
    pub fn apply(&self, now: i64) -> i64 {
        let gone = now.wrapping_sub(self.since);
        let drift = ((i128::from(gone) * i128::from(self.rate)) >> 32) as i64;
        let holds = self.period == 0 || (gone / self.period) & 1 == 0;
        now.wrapping_add(drift)
            .wrapping_add(if holds { self.offset } else { 0 })
            .max(0)
    }

    pub(crate) fn is_nothing(&self) -> bool {
        self.offset == 0 && self.rate == 0
    }
}

impl Bends {
    pub const SIZE: usize = size_of::<Bends>();

    pub fn bytes(&self) -> Vec<u8> {
        [self.wall, self.monotonic]
            .iter()
            .flat_map(|b| [b.offset, b.since, b.rate, b.period])
            .flat_map(i64::to_le_bytes)
            .collect()
    }
}

/// Our own wall clock, nanoseconds since the epoch.
pub(crate) fn wall_now() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    nanos(since.unwrap_or_default())
}

/// Our own monotonic clock, nanoseconds.
pub(crate) fn monotonic_now() -> i64 {
    let now = nix::time::clock_gettime(nix::time::ClockId::CLOCK_MONOTONIC);
    now.map_or(0, |t| nanos(Duration::from(t)))
}

fn nanos(d: Duration) -> i64 {
    i64::try_from(d.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jump_drift_strobe() {
        let jump = Bend {
            offset: -50,
            ..Bend::default()
        };
        assert_eq!((jump.apply(100), jump.apply(20)), (50, 0));
        let half_again = Bend {
            since: 1000,
            rate: 1 << 31,
            ..Bend::default()
        };
        assert_eq!(
            (half_again.apply(1000), half_again.apply(3000)),
            (1000, 4000)
        );
        let strobe = Bend {
            offset: 7,
            since: 100,
            period: 10,
            ..Bend::default()
        };
        assert_eq!(
            (strobe.apply(105), strobe.apply(115), strobe.apply(125)),
            (112, 115, 132)
        );
        assert_eq!(Bend::default().apply(42), 42);
    }
}
