//! Decides whether the machine has room for a further cluster. It reads the kernel's count of idle
//! processor time once per `PERIOD`, and finds room if enough processors were idle in between.
//!
//! The cases of a light service mostly wait for leases and elections, so more of them can run at
//! once than of a heavy one. Starting a cluster does not show which kind a service is, but its
//! cases do.

use std::time::{Duration, Instant};

use procfs::{CurrentSI, KernelStats};

use crate::workers::overload::cores;

/// The period over which the processors are watched. It covers most of a new cluster's start.
const PERIOD: Duration = Duration::from_millis(1500);
/// How many processors must have been idle on average. A cluster needs about a quarter of one.
const IDLE_PROCESSORS: f64 = 0.4;

#[derive(Clone, Copy)]
struct Reading {
    time: Instant,
    /// For how long the processors have been idle in total.
    idle: Duration,
}

impl Reading {
    /// Returns `None` if the kernel's statistics cannot be read. It also does if this process may
    /// use only a part of the machine, because the kernel counts the idle time of all processors.
    fn take() -> Option<Reading> {
        let stats = KernelStats::current().ok()?;
        let idle = stats.total.idle_duration() + stats.total.iowait_duration().unwrap_or_default();
        (stats.cpu_time.len() == cores()).then(|| Reading {
            time: Instant::now(),
            idle,
        })
    }
}

pub(super) struct IdleMeter {
    /// The reading that began the current period. It is `None` once a reading has failed, and the
    /// meter then never finds room again.
    period_start: Option<Reading>,
}

impl IdleMeter {
    pub(super) fn start() -> IdleMeter {
        IdleMeter {
            period_start: Reading::take(),
        }
    }

    /// If the current period is over, starts a new one and returns whether the machine had room in
    /// the old one. Otherwise returns false, so the result is true at most once per period.
    pub(super) fn poll_for_room(&mut self) -> bool {
        let Some(earlier) = self
            .period_start
            .filter(|earlier| earlier.time.elapsed() >= PERIOD)
        else {
            return false;
        };

        self.period_start = Reading::take();
        self.period_start.is_some_and(|later| {
            let idle = later.idle.saturating_sub(earlier.idle);
            idle.div_duration_f64(later.time - earlier.time) >= IDLE_PROCESSORS
        })
    }
}
