//! Raises the load of an audited run to its rate, and finds a lower rate if the service cannot
//! carry it. It does no I/O.
//!
//! The rate changes after each window of half a second. A service is *cold* until it has answered
//! every worker and has had a window without a failure. The rate then doubles after each window in
//! which the service keeps up. The warm-up ends with a short period at the final rate, whose
//! acquires are the baseline for the `available` check.

use fencepost_history::Refusal;
use fencepost_workloads::protocol::Answer;

use super::api::Settings;

const WINDOW: i64 = 500_000_000;
/// The baseline period of a service that has warmed up, and of one that never stopped failing.
const BASELINE: i64 = 1_000_000_000;
const BASELINE_WHILE_FAILING: i64 = 3_000_000_000;
/// The first rate, as a share of the target.
const FIRST_SHARE: f64 = 0.25;
/// The warm-up never lowers the rate below this many cycles per second.
const LOWEST_RATE: f64 = 2.0;
/// A rate is too high after this many windows, so that one stall of the machine does not lower it.
const MAX_MISSES: u32 = 5;
/// A service keeps up if fewer than these shares of a window's cycles still wait, or have failed.
const MAX_BACKLOG: f64 = 0.2;
const MAX_FAILURES: f64 = 0.2;

/// Whether the response to an acquire shows that the service works.
pub(super) fn is_served(answer: &Answer) -> bool {
    match answer {
        Answer::Granted(_) => true,
        Answer::Fail(why) => Refusal::Busy.is(why),
        _ => false,
    }
}

/// What the load must do after a window.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Change {
    Rate(f64),
    /// The load goes on at this rate for the rest of the run.
    WarmedUp(f64),
}

#[derive(Default)]
struct Window {
    began: i64,
    served: u32,
    failed: u32,
}

pub(crate) struct WarmUp {
    target: f64,
    /// How long the service may stay cold.
    patience: i64,
    began: i64,
    rate: f64,
    /// The highest rate with which the service has kept up. It is `None` while the service is
    /// cold.
    carried: Option<f64>,
    /// The windows in which the service did not keep up with the current rate.
    misses: u32,
    window: Window,
    /// Whether the service has answered each worker.
    reached: Vec<bool>,
    /// When the baseline period ends, once it has begun.
    ends: Option<i64>,
}

impl WarmUp {
    pub(crate) fn new(cfg: &Settings) -> WarmUp {
        WarmUp {
            target: cfg.rate,
            patience: cfg.recovery.max(cfg.first_grant()),
            began: 0,
            rate: 0.0,
            carried: None,
            misses: 0,
            window: Window::default(),
            reached: vec![false; cfg.workers],
            ends: None,
        }
    }

    /// Returns the first rate.
    pub(crate) fn begin(&mut self, now: i64) -> f64 {
        (self.began, self.window.began) = (now, now);
        self.rate = self.at_least_lowest(self.target * FIRST_SHARE);
        self.rate
    }

    /// Counts the response to an acquire.
    pub(crate) fn answered(&mut self, worker: usize, answer: &Answer) {
        if is_served(answer) {
            self.window.served += 1;
            self.reached[worker] = true;
        } else {
            self.window.failed += 1;
        }
    }

    pub(crate) fn is_over(&self, now: i64) -> bool {
        self.ends.is_some_and(|end| now >= end)
    }

    /// Ends the window if it is over. `backlog` is the number of due cycles that wait for a client.
    pub(crate) fn tick(&mut self, backlog: usize, now: i64) -> Option<Change> {
        if self.ends.is_some() || now - self.window.began < WINDOW {
            return None;
        }
        let next = Window {
            began: now,
            ..Window::default()
        };
        let Window { served, failed, .. } = std::mem::replace(&mut self.window, next);

        let due = self.rate * WINDOW as f64 / 1e9;
        let is_behind = backlog as f64 > (due * MAX_BACKLOG).max(1.0);
        let keeps_up = !is_behind
            && match self.carried {
                Some(_) => f64::from(failed) <= f64::from(served + failed) * MAX_FAILURES,
                // A load with a very low rate may not reach every worker.
                None => failed == 0 && served > 0 && (self.has_reached_all() || due <= 1.0),
            };

        if keeps_up {
            (self.carried, self.misses) = (Some(self.rate), 0);
            if self.rate >= self.target {
                return Some(self.finish(self.target, now + BASELINE));
            }
            self.rate = (self.rate * 2.0).min(self.target);
        } else if let Some(carried) = self.carried {
            self.misses += 1;
            if self.misses >= MAX_MISSES {
                return Some(self.finish(carried, now + BASELINE));
            }
        } else if now - self.began >= self.patience {
            // If even the lowest rate gives no backlog, the rate is not why requests fail.
            let rate = if is_behind && served > 0 {
                self.rate
            } else {
                self.target
            };
            return Some(self.finish(rate, now + BASELINE_WHILE_FAILING));
        } else if is_behind {
            self.rate = self.at_least_lowest(self.rate / 2.0);
        }
        Some(Change::Rate(self.rate))
    }

    fn has_reached_all(&self) -> bool {
        self.reached.iter().all(|reached| *reached)
    }

    fn at_least_lowest(&self, rate: f64) -> f64 {
        rate.max(LOWEST_RATE).min(self.target)
    }

    fn finish(&mut self, rate: f64, ends: i64) -> Change {
        self.ends = Some(ends);
        Change::WarmedUp(rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::tests::settings;

    /// Warms up a service that carries `capacity` cycles per second, and fails every request for
    /// the first `cold_windows`. Returns the final rate, and the number of windows.
    fn warm_up(capacity: f64, cold_windows: i64) -> (f64, i64) {
        let mut warm_up = WarmUp::new(&Settings {
            recovery: 20 * WINDOW,
            ..settings(1)
        });
        let mut rate = warm_up.begin(0);

        for window in 1.. {
            let is_cold = window <= cold_windows;
            let error = if is_cold { "timeout" } else { "busy" };
            warm_up.answered(0, &Answer::Fail(error.into()));

            let backlog = (rate - if is_cold { 0.0 } else { capacity }) / 2.0;
            match warm_up.tick(backlog as usize, window * WINDOW) {
                Some(Change::WarmedUp(rate)) => return (rate, window),
                Some(Change::Rate(next)) => rate = next,
                None => panic!("the window is over"),
            }
        }
        unreachable!()
    }

    #[test]
    fn reaches_the_target_after_a_cold_start() {
        assert_eq!(warm_up(1000.0, 0), (200.0, 3));
        assert_eq!(warm_up(1000.0, 6).0, 200.0);
    }

    #[test]
    fn settles_on_a_rate_that_the_service_carries() {
        for capacity in [10.0, 40.0, 120.0] {
            let (rate, _) = warm_up(capacity, 0);
            assert!(capacity / 2.0 < rate && rate <= capacity * 1.25, "{rate}");
        }
    }

    #[test]
    fn does_not_blame_the_rate_for_constant_failures() {
        assert_eq!(warm_up(1000.0, i64::MAX), (200.0, 20));
    }
}
