//! Decides whether `fencepost test` can start another case without overloading the machine.
//!
//! Cases mostly sleep, so many more can run at once than there are cores. The limit follows the
//! free memory and processor time. Late responses from workers or servers show that the processors
//! are busy.

use std::time::{Duration, Instant};

use procfs::process::{Process, Stat};
use procfs::{Current, Meminfo, WithCurrentSystemInfo};

use crate::workers::overload::cores;
use crate::workers::{Process as _, Worker};

/// The number of cases that may run at once even on an overloaded machine.
pub(crate) const MIN_JOBS: usize = 4;
/// While fewer cases than this run, new ones start without a pause. Further ones start one per
/// `RAMP`, so that their load has time to show as late responses.
const RAMP_FROM_JOBS: usize = 12;
const RAMP: Duration = Duration::from_millis(80);
/// No new case starts while the rivals or the servers respond later than a threshold. The threshold
/// is `LAG`, or the lease divided by `LEASE_TO_LAG_RATIO` if that is longer.
const LAG: Duration = Duration::from_millis(25);
const LEASE_TO_LAG_RATIO: u32 = 100;
/// How many leases a typical case lasts.
const CASE_LEASES: f64 = 4.0;
/// Memory that is left to the servers and to other programs.
const RESERVE: u64 = 256 << 20;
/// The memory that the workers may use by default, for each core and each second of the lease.
/// Cases with a longer lease sleep for longer, so more of them are needed to keep a core busy.
const WORKER_MEMORY: u64 = 750 << 20;
/// Workers besides those under test: two shared rivals, and about two that belong to single cases.
const OTHER_WORKERS: usize = 4;
/// Memory is kept free for this many further processes, because a running case may need a second
/// process and new rivals.
const SPARE_PROCESSES: u64 = 4;

/// The limits on concurrent cases, and the estimates from which they follow.
pub(crate) struct Capacity {
    /// The most cases that may run at once.
    jobs: usize,
    cores: usize,
    /// The memory that one worker process uses.
    worker_bytes: u64,
    lease: Duration,
    /// How long a case lasts, divided by the processor time of a worker's start.
    case_to_start_ratio: f64,
    last_start: Instant,
    /// The most cases that have run at once.
    peak: usize,
}

impl Capacity {
    /// Allows at most `jobs` cases at once, and estimates the cost of a process from `worker`.
    pub(crate) fn new(jobs: usize, worker: &Worker, lease: Duration) -> Capacity {
        let usage = Usage::of(worker.proc(0).pids().unwrap_or_default());
        Capacity {
            jobs,
            cores: cores(),
            worker_bytes: usage.bytes,
            lease,
            case_to_start_ratio: CASE_LEASES * lease.div_duration_f64(usage.time),
            last_start: Instant::now(),
            peak: 0,
        }
    }

    /// Lowers the concurrency so that large workers, such as JVMs, stay within `WORKER_MEMORY`.
    pub(crate) fn limit_memory(&mut self) {
        let budget = WORKER_MEMORY * self.cores as u64 * self.lease.as_secs().max(1);
        let workers = (budget / self.worker_bytes.max(1)) as usize;
        self.jobs = self
            .jobs
            .min(workers.saturating_sub(OTHER_WORKERS).max(MIN_JOBS));
    }

    /// Whether client A has more worker `processes` than there are cases that may run at once.
    pub(crate) fn has_surplus(&self, processes: usize) -> bool {
        processes > self.jobs
    }

    /// Records that a case has started. `running` includes that case.
    pub(crate) fn started(&mut self, running: usize) {
        self.last_start = Instant::now();
        self.peak = self.peak.max(running);
    }

    /// Limits the cases to half of the most that have run at once, or to half of the current limit
    /// if that is lower. Returns false and changes nothing if the result is below `MIN_JOBS`.
    pub(crate) fn try_halve_jobs(&mut self) -> bool {
        let half = self.peak.min(self.jobs) / 2;
        if half < MIN_JOBS {
            return false;
        }
        self.jobs = half;
        true
    }

    /// Whether one more process would save more time than its start takes.
    pub(crate) fn is_worth_starting(&self, running: usize, waiting: usize) -> bool {
        if running < MIN_JOBS {
            return true;
        }

        // The unit of time is the processor time of one start. With n processes, the waiting cases
        // take `serial_time / n`, so one more process saves about `serial_time / n²`.
        let serial_time = waiting as f64 * self.case_to_start_ratio;
        let time_saved = serial_time / (running * running) as f64;
        // A start occupies only one of the cores.
        let start_cost = 1.0 / self.cores as f64;
        time_saved > start_cost
    }

    /// Whether another case may start. `starting` is how many of the `running` cases are not
    /// connected yet, each of which keeps a core busy. `lag` is how late the rivals or the servers
    /// respond, or `None` while rivals are starting, which counts as busy.
    pub(crate) fn has_room(&self, running: usize, starting: usize, lag: Option<Duration>) -> bool {
        // Each starting case may need two processes.
        let needed = RESERVE + self.worker_bytes * (2 * starting as u64 + SPARE_PROCESSES);
        let has_memory = || running == 0 || free_bytes().is_none_or(|free| free > needed);

        let most_lag = LAG.max(self.lease / LEASE_TO_LAG_RATIO);
        let has_time = running < MIN_JOBS || lag.is_some_and(|lag| lag < most_lag);
        let is_due = running < RAMP_FROM_JOBS || self.last_start.elapsed() > RAMP;

        running < self.jobs && is_due && starting <= self.cores && has_time && has_memory()
    }
}

/// The processor time and the memory that a set of processes has used so far.
#[derive(Clone, Copy)]
pub(crate) struct Usage {
    /// The total processor time, rounded up to at least one clock tick.
    time: Duration,
    bytes: u64,
}

impl Usage {
    pub(crate) fn of(pids: impl IntoIterator<Item = i32>) -> Usage {
        let stat = |pid| Process::new(pid).ok()?.stat().ok();
        let stats: Vec<Stat> = pids.into_iter().filter_map(stat).collect();
        let ticks: u64 = stats.iter().map(|stat| stat.utime + stat.stime).sum();
        Usage {
            time: Duration::from_secs(ticks.max(1)) / procfs::ticks_per_second() as u32,
            bytes: stats.iter().map(|stat| stat.rss_bytes().get()).sum(),
        }
    }

    /// Whether the machine can afford a second set of these processes. The free memory must exceed
    /// twice the sum of their memory and `RESERVE`. Their processor time so far, spread over all
    /// cores, must be less than half a lease.
    pub(crate) fn is_affordable(self, lease: Duration) -> bool {
        let has_memory = free_bytes().is_some_and(|free| free > 2 * (RESERVE + self.bytes));
        has_memory && self.time / (cores() as u32) < lease / 2
    }

    /// How many sets of these processes may run while the processors are partly idle, if `jobs`
    /// sets run otherwise. Only memory limits that number: a server that is slow to start, such as
    /// a JVM, may still wait for most of a case.
    pub(crate) fn most_jobs(self, jobs: usize) -> usize {
        self.most_jobs_within(jobs, free_bytes().unwrap_or_default())
    }

    fn most_jobs_within(self, jobs: usize, free_bytes: u64) -> usize {
        // A cluster grows after its start, and has workers and simulated disks too.
        let cluster_bytes = 2 * (RESERVE + self.bytes);
        let fitting = (free_bytes / cluster_bytes) as usize;
        fitting.clamp(jobs, 2 * jobs)
    }
}

/// The memory that both the machine and this process's container have left.
fn free_bytes() -> Option<u64> {
    let in_container = free_bytes_in_container();
    let on_machine = Meminfo::current().ok().and_then(|info| info.mem_available);
    on_machine.into_iter().chain(in_container).min()
}

/// The memory that this process's container has left, or `None` if it has no known limit.
fn free_bytes_in_container() -> Option<u64> {
    // This file holds a number, or `max` if there is no limit.
    let max = std::fs::read_to_string("/sys/fs/cgroup/memory.max").ok()?;
    let limit: u64 = max.trim().parse().ok()?;

    // This file begins with `anon BYTES`. The page cache can be reclaimed, so only that anonymous
    // memory counts as used.
    let stat = std::fs::read_to_string("/sys/fs/cgroup/memory.stat").ok()?;
    let anonymous = stat.trim_start_matches("anon ").split_whitespace().next()?;
    let used: u64 = anonymous.parse().ok()?;

    Some(limit.saturating_sub(used))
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

    #[test]
    fn only_memory_limits_further_clusters() {
        let slow_to_start = Usage {
            time: Duration::from_secs(60),
            bytes: 256 << 20,
        };
        let most_jobs = |gigabytes: u64| slow_to_start.most_jobs_within(3, gigabytes << 30);
        assert_eq!([most_jobs(1), most_jobs(4), most_jobs(64)], [3, 4, 6]);
    }

    fn capacity(jobs: usize, worker_bytes: u64) -> Capacity {
        Capacity {
            jobs,
            cores: 2,
            worker_bytes,
            lease: Duration::from_secs(1),
            case_to_start_ratio: 2.0,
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
        assert_eq!([jobs(20), jobs(120), jobs(2000)], [48, 8, MIN_JOBS]);
    }

    #[test]
    fn lag_stops_new_cases_but_never_the_first_few() {
        let mut capacity = capacity(10, 0);
        assert!(capacity.is_worth_starting(9, 25) && !capacity.is_worth_starting(10, 25));
        let (idle, busy) = (Some(Duration::ZERO), Some(LAG));
        assert!(capacity.has_room(MIN_JOBS - 1, 0, busy) && !capacity.has_room(MIN_JOBS, 0, busy));
        assert!(capacity.has_room(9, 2, idle) && !capacity.has_room(9, 3, idle));
        assert!(capacity.try_halve_jobs() && !capacity.has_room(5, 0, idle));
        assert!(!capacity.try_halve_jobs() && capacity.has_room(4, 0, idle));
        capacity.lease = Duration::from_secs(30);
        assert!(capacity.has_room(MIN_JOBS, 0, busy));
    }
}
