//! Measures how the machine disturbs a case: steps of its wall clock, and the time that processes
//! wait for a processor or a disk. These disturbances are the case's *noise*, which can excuse a
//! failure that depends on timing. A slow response to a client is not noise, because the client may
//! have asked the server to wait.
//!
//! A [`Meter`] collects the noise of one case, and [`Waits`] is one reading of the kernel's
//! counters. [`probe_overload`] tests whether other programs keep the machine busy. A time of the
//! type `i64` is in nanoseconds since the case began.

use std::collections::HashMap;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use fencepost_reports::suite::{ClockStep, Delay, Noise};
use procfs::process::{Process, Schedstat};
use procfs::{FromRead, IoPressure};

/// The wall clock and the monotonic clock are read in turn, so a smaller difference is no step.
const LEAST_STEP: Duration = Duration::from_millis(250);
/// The shortest delay that is recorded, in nanoseconds. Shorter ones are normal.
const LEAST_DELAY: i64 = 20_000_000;

pub(crate) struct Meter {
    pub noise: Noise,
    /// The last reading of the wall clock and of the monotonic clock.
    clocks: (SystemTime, Instant),
    /// The last reading of the kernel's counters, and its time.
    waits: Option<(Waits, i64)>,
}

/// The kernel's counters of waiting time, in nanoseconds. A kernel without them reports none.
pub(crate) struct Waits {
    threads: HashMap<i32, ThreadTimes>,
    /// How long every active process of the machine has waited for a disk.
    disk: u64,
}

/// How long a thread has used a processor, and how long it has waited for one.
#[derive(Clone, Copy, Default)]
struct ThreadTimes {
    ran: u64,
    waited: u64,
}

pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The file that measures this machine's or this container's waits for a disk. Inside a container,
/// `/proc/pressure` would measure the whole host.
fn disk_pressure_file() -> &'static str {
    let markers = [
        "/.dockerenv",
        "/run/.containerenv",
        "/sys/fs/cgroup/cgroup.type",
    ];
    if markers.iter().any(|path| Path::new(path).exists()) {
        "/sys/fs/cgroup/io.pressure"
    } else {
        "/proc/pressure/io"
    }
}

impl Waits {
    /// The counters of these processes, and of those that their main threads have started.
    pub(crate) fn of(mut pids: Vec<i32>) -> Waits {
        let mut threads = HashMap::new();
        while let Some(pid) = pids.pop() {
            let tasks = Process::new(pid).and_then(|process| process.tasks());
            for task in tasks.into_iter().flatten().flatten() {
                if let Ok(stat) = task.schedstat() {
                    let (ran, waited) = (stat.sum_exec_runtime, stat.run_delay);
                    threads.insert(task.tid, ThreadTimes { ran, waited });
                }
                if task.tid == pid {
                    pids.extend(task.children().into_iter().flatten().map(u32::cast_signed));
                }
            }
        }
        Waits { threads, disk: 0 }
    }

    /// Adds the counter of the waits for a disk. The kernel reports it in microseconds.
    pub(crate) fn with_disk(self) -> Waits {
        let disk = IoPressure::from_file(disk_pressure_file())
            .map_or(0, |pressure| pressure.full.total * 1000);
        Waits { disk, ..self }
    }

    /// The longest processor wait of any thread since `earlier`, plus the wait for the disk. The
    /// time for which the other measured threads kept the processors busy does not count, because a
    /// livelock would otherwise excuse itself. For example, if a thread waited for 750 ms while the
    /// others ran for 1,000 ms in total on two cores, 250 ms count.
    pub(crate) fn since(&self, earlier: &Waits, cores: usize) -> u64 {
        let growth = |(thread, total): (&i32, &ThreadTimes)| {
            let before = earlier.threads.get(thread).copied().unwrap_or_default();
            ThreadTimes {
                ran: total.ran.saturating_sub(before.ran),
                waited: total.waited.saturating_sub(before.waited),
            }
        };
        let threads: Vec<ThreadTimes> = self.threads.iter().map(growth).collect();

        let all_ran: u64 = threads.iter().map(|thread| thread.ran).sum();
        let wait_for_other_programs = |thread: &ThreadTimes| {
            let own_load = (all_ran - thread.ran) / cores as u64;
            thread.waited.saturating_sub(own_load)
        };
        let longest_wait = threads.iter().map(wait_for_other_programs).max();

        longest_wait.unwrap_or(0) + self.disk.saturating_sub(earlier.disk)
    }
}

/// Keeps up to two processors busy for a moment. Returns the delay if that work waited for more
/// than half of the time. The caller must be idle, so that only other programs can cause it.
pub fn probe_overload() -> Option<Delay> {
    const PERIOD: Duration = Duration::from_millis(500);

    // Spins for the period, and returns for how long this thread waited for a processor.
    let spin = || {
        let waited = || Schedstat::from_file("/proc/thread-self/schedstat").ok();
        let (before, end) = (waited()?, Instant::now() + PERIOD);
        while Instant::now() < end {}
        Some(waited()?.run_delay - before.run_delay)
    };

    let waited = std::thread::scope(|scope| {
        let other = (cores() > 1).then(|| scope.spawn(spin));
        spin().max(other.and_then(|thread| thread.join().ok().flatten()))
    });

    let delay = Delay::new(0..PERIOD.as_nanos() as i64, waited? as i64);
    (delay.waited > delay.end / 2).then_some(delay)
}

impl Meter {
    pub(crate) fn new() -> Meter {
        Meter {
            noise: Noise::default(),
            clocks: (SystemTime::now(), Instant::now()),
            waits: None,
        }
    }

    /// Records a step of the wall clock since the last call, if there was one.
    pub(crate) fn compare_clocks(&mut self, time: i64) {
        let before = Instant::now();
        let (wall, monotonic) = (SystemTime::now(), Instant::now());
        // If this thread was suspended between the readings, they cannot be compared.
        if monotonic - before > LEAST_STEP / 2 {
            return;
        }

        let (last_wall, last_monotonic) = self.clocks;
        let expected = last_wall + (monotonic - last_monotonic);
        self.clocks = (wall, monotonic);

        let (size, sign) = match wall.duration_since(expected) {
            Ok(ahead) => (ahead, 1),
            Err(behind) => (behind.duration(), -1),
        };
        if size > LEAST_STEP {
            let step = ClockStep::new(time, sign * size.as_nanos() as i64);
            self.noise.clock_steps.push(step);
        }
    }

    /// Records that a process did not respond throughout `period`.
    pub(crate) fn add_silence(&mut self, period: Range<i64>) {
        let length = period.end - period.start;
        self.add(Delay::new(period, length));
    }

    /// Records how much the kernel's counters have grown since the last call.
    pub(crate) fn add_waits(&mut self, waits: Waits, time: i64) {
        if let Some((earlier, start)) = self.waits.take() {
            self.add(Delay::new(
                start..time,
                waits.since(&earlier, cores()) as i64,
            ));
        }
        self.waits = Some((waits, time));
    }

    pub(crate) fn add(&mut self, delay: Delay) {
        if delay.waited >= LEAST_DELAY {
            self.noise.delays.push(delay);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_that_only_wait_for_each_other_are_no_overload() {
        let waits = |count: i32, ran, waited| Waits {
            threads: (0..count)
                .map(|id| (id, ThreadTimes { ran, waited }))
                .collect(),
            disk: 0,
        };
        assert_eq!(waits(8, 250, 750).since(&waits(8, 0, 0), 2), 0);
        assert_eq!(waits(1, 250, 750).since(&waits(1, 0, 0), 2), 750);
    }

    #[test]
    fn a_step_of_the_wall_clock_is_noticed_in_both_directions() {
        let (mut meter, step) = (Meter::new(), Duration::from_secs(45));
        meter.compare_clocks(1);
        meter.clocks.0 -= step;
        meter.compare_clocks(2);
        meter.clocks.0 += step;
        meter.compare_clocks(3);
        let steps = meter.noise.clock_steps.iter();
        let steps: Vec<_> = steps.map(|s| (s.time, s.size.signum())).collect();
        assert_eq!(steps, [(2, 1), (3, -1)]);
    }
}
