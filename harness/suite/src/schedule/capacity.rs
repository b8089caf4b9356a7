//! Decides whether `fencepost test` can start another case without overloading the machine.
//!
//! Cases mostly sleep, so many more can run at once than there are cores. The limit follows the
//! free memory and processor time. Late responses from workers or servers show that the processors
//! are busy.

use std::time::{Duration, Instant};

use procfs::process::{Process, Stat};
use procfs::{Current, Meminfo, WithCurrentSystemInfo};

use crate::driver::{Process as _, Worker, cores};

/// The number of cases that may run at once even on an overloaded machine.
pub(super) const FEWEST: usize = 4;
/// How many cases may start at once. Further ones start one per `RAMP`, so that their load has time
/// to show as late responses.
const AT_ONCE: usize = 12;
const RAMP: Duration = Duration::from_millis(80);
/// No new case starts while the rivals or the servers lag by more than this. With a long lease, the
/// threshold is `1 / LAGS_PER_LEASE` of the lease instead.
const LAG: Duration = Duration::from_millis(25);
const LAGS_PER_LEASE: u32 = 100;
/// How many leases a typical case lasts.
const CASE_LEASES: f64 = 4.0;
/// Memory that is left to the servers and to other programs.
const RESERVE: u64 = 256 << 20;
/// The memory that the workers may use by default, for each core and each second of the lease.
/// Cases with a longer lease sleep for longer, so more of them are needed to keep a core busy.
const WORKER_MEMORY: u64 = 600 << 20;
/// Workers besides those under test: two shared rivals, and about two that belong to single cases.
const OTHER_WORKERS: usize = 4;

/// The limits on concurrent cases, and the estimates from which they follow.
pub(super) struct Capacity {
    /// The most cases that may run at once.
    jobs: usize,
    cores: usize,
    /// The memory that one worker process uses.
    worker_bytes: u64,
    lease: Duration,
    /// How long a case lasts, divided by the processor time of a worker's start.
    starts_per_case: f64,
    last_start: Instant,
    /// The most cases that have run at once.
    peak: usize,
}

impl Capacity {
    /// Allows at most `jobs` cases at once, and estimates the cost of a process from `worker`.
    pub(super) fn new(jobs: usize, worker: &Worker, lease: Duration) -> Capacity {
        let usage = Usage::of(worker.proc(0).pids().unwrap_or_default());
        Capacity {
            jobs,
            cores: cores(),
            worker_bytes: usage.bytes,
            lease,
            starts_per_case: CASE_LEASES * lease.div_duration_f64(usage.time),
            last_start: Instant::now(),
            peak: 0,
        }
    }

    /// Lowers the concurrency so that large workers, such as JVMs, stay within `WORKER_MEMORY`.
    pub(super) fn limit_memory(&mut self) {
        let budget = WORKER_MEMORY * self.cores as u64 * self.lease.as_secs().max(1);
        let workers = (budget / self.worker_bytes.max(1)) as usize;
        self.jobs = self
            .jobs
            .min(workers.saturating_sub(OTHER_WORKERS).max(FEWEST));
    }

    /// Whether client A has more worker `processes` than there are cases that may run at once.
    pub(super) fn has_surplus(&self, processes: usize) -> bool {
        processes > self.jobs
    }

    /// Records that a case has started. `running` includes that case.
    pub(super) fn started(&mut self, running: usize) {
        self.last_start = Instant::now();
        self.peak = self.peak.max(running);
    }

    /// Halves the concurrency, and returns false if it is too low for that.
    pub(super) fn halve(&mut self) -> bool {
        let half = self.peak.min(self.jobs) / 2;
        if half >= FEWEST {
            self.jobs = half;
        }
        half >= FEWEST
    }

    /// Whether one more process would save more time than its start takes. With n processes, the
    /// waiting cases take `waiting / n` case times, so the next one saves `waiting / n²` of them.
    pub(super) fn is_worth_starting(&self, running: usize, waiting: usize) -> bool {
        let saved_starts = waiting as f64 * self.starts_per_case * self.cores as f64;
        running < FEWEST || saved_starts > (running * running) as f64
    }

    /// Whether another case may start. `starting` is how many of the `running` cases are not
    /// connected yet, each of which keeps a core busy. `lag` is how late the rivals or the servers
    /// respond, or `None` while rivals are starting, which counts as busy.
    pub(super) fn has_room(&self, running: usize, starting: usize, lag: Option<Duration>) -> bool {
        // There must be memory for two processes per starting case, and for four more, because a
        // case may need a second process and new rivals.
        let needed = RESERVE + self.worker_bytes * (2 * starting as u64 + 4);
        let has_memory = || running == 0 || free_bytes().is_none_or(|free| free > needed);

        let most_lag = LAG.max(self.lease / LAGS_PER_LEASE);
        let has_time = running < FEWEST || lag.is_some_and(|lag| lag < most_lag);
        let is_due = running < AT_ONCE || self.last_start.elapsed() > RAMP;

        running < self.jobs && is_due && starting <= self.cores && has_time && has_memory()
    }
}

/// The processor time and the memory that a set of processes has used so far.
#[derive(Clone, Copy)]
pub(super) struct Usage {
    /// The total processor time, rounded up to at least one clock tick.
    time: Duration,
    bytes: u64,
}

impl Usage {
    pub(super) fn of(pids: impl IntoIterator<Item = i32>) -> Usage {
        let stat = |pid| Process::new(pid).ok()?.stat().ok();
        let stats: Vec<Stat> = pids.into_iter().filter_map(stat).collect();
        let ticks: u64 = stats.iter().map(|stat| stat.utime + stat.stime).sum();
        Usage {
            time: Duration::from_secs(ticks.max(1)) / procfs::ticks_per_second() as u32,
            bytes: stats.iter().map(|stat| stat.rss_bytes().get()).sum(),
        }
    }

    /// Whether a second set of these processes fits in memory, and can start within half a lease.
    pub(super) fn is_affordable(self, lease: Duration) -> bool {
        let has_memory = free_bytes().is_some_and(|free| free > 2 * (RESERVE + self.bytes));
        has_memory && self.time / (cores() as u32) < lease / 2
    }
}

/// The memory that both the machine and this process's container have left.
fn free_bytes() -> Option<u64> {
    let of_container = |file: &str| {
        let text = std::fs::read_to_string(format!("/sys/fs/cgroup/{file}")).ok()?;
        // The page cache can be reclaimed, so only anonymous memory counts as used.
        let number = text.trim_start_matches("anon ").split_whitespace().next()?;
        number.parse::<u64>().ok()
    };
    let limit = of_container("memory.max").zip(of_container("memory.stat"));
    let in_container = limit.map(|(most, used)| most.saturating_sub(used));
    let on_machine = Meminfo::current().ok().and_then(|info| info.mem_available);
    on_machine.into_iter().chain(in_container).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_that_need_every_core_for_a_lease_are_not_started_beside_cases() {
        let lease = Duration::from_secs(1);
        let usage = |time, bytes| Usage { time, bytes };
        assert!(usage(lease / 10, 0).is_affordable(lease));
        assert!(!usage(lease * cores() as u32, 0).is_affordable(lease));
        assert!(!usage(lease / 10, 1 << 50).is_affordable(lease));
    }

    fn capacity(jobs: usize, worker_bytes: u64) -> Capacity {
        Capacity {
            jobs,
            cores: 2,
            worker_bytes,
            lease: Duration::from_secs(1),
            starts_per_case: 2.0,
            last_start: Instant::now(),
            peak: jobs,
        }
    }

    #[test]
    fn large_workers_run_fewer_cases_at_once() {
        let jobs = |megabytes: u64| {
            let mut capacity = capacity(48, megabytes << 20);
            capacity.limit_memory();
            capacity.jobs
        };
        assert_eq!([jobs(20), jobs(120), jobs(2000)], [48, 6, FEWEST]);
    }

    #[test]
    fn lag_stops_new_cases_but_never_the_first_few() {
        let mut capacity = capacity(10, 0);
        assert!(capacity.is_worth_starting(9, 25) && !capacity.is_worth_starting(10, 25));
        let (idle, busy) = (Some(Duration::ZERO), Some(LAG));
        assert!(capacity.has_room(FEWEST - 1, 0, busy) && !capacity.has_room(FEWEST, 0, busy));
        assert!(capacity.has_room(9, 2, idle) && !capacity.has_room(9, 3, idle));
        assert!(capacity.halve() && !capacity.has_room(5, 0, idle));
        assert!(!capacity.halve() && capacity.has_room(4, 0, idle));
        capacity.lease = Duration::from_secs(30);
        assert!(capacity.has_room(FEWEST, 0, busy));
    }
}
