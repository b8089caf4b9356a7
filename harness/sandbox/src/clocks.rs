//! Shifts the clocks of processes, and reads them as those processes do.

use std::time::Duration;

use fencepost_nemesis::vdso::bend::Bends;
use fencepost_nemesis::vdso::patch::{self, State};
use nix::time::{ClockId, clock_gettime};

use crate::error::SandboxError;
use crate::threads;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clock {
    Wall,
    Monotonic,
}

/// How far the clocks of a process are ahead of the machine's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offsets {
    pub wall: Duration,
    pub monotonic: Duration,
}

impl Offsets {
    /// Gives these offsets to processes that are running. One that has exited is skipped.
    ///
    /// # Errors
    /// If the clocks of a process cannot be changed.
    pub fn apply(self, processes: &[i32]) -> Result<(), SandboxError> {
        (processes.iter()).try_for_each(|pid| self.apply_to(*pid, State::Running))
    }

    pub(crate) fn apply_to(self, pid: i32, state: State) -> Result<(), SandboxError> {
        let mut bends = Bends::default();
        bends.wall.offset = self.wall.as_nanos() as i64;
        bends.monotonic.offset = self.monotonic.as_nanos() as i64;

        match patch::set(pid, &bends, state) {
            Err(why) if threads::has_memory(pid) => Err(SandboxError::Clock(why.0)),
            _ => Ok(()),
        }
    }

    pub(crate) fn of(self, clock: Clock) -> Duration {
        match clock {
            Clock::Wall => self.wall,
            Clock::Monotonic => self.monotonic,
        }
    }

    /// What a process with these offsets reads now.
    pub(crate) fn now(self, clock: Clock) -> Duration {
        let id = match clock {
            Clock::Wall => ClockId::CLOCK_REALTIME,
            Clock::Monotonic => ClockId::CLOCK_MONOTONIC,
        };
        clock_gettime(id).map_or(Duration::ZERO, Duration::from) + self.of(clock)
    }
}
