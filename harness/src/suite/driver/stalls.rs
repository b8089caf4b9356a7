//! Records what the machine did to a case: stalls of its workers and servers, connections that were
//! left broken or refused, and steps of the wall clock. Only such a record can excuse a failure
//! that does not recur.

use std::time::{Duration, Instant, SystemTime};

use fencepost_history::F;
use fencepost_workloads::protocol::Answer;

use super::core::Driver;
use super::process::names_connection_limit;
use super::state::CallRecord;
use crate::suite::cases::Actor::{A, B, C};

/// A delay of more than a lease divided by this counts as a stall.
pub(super) const STALLS_PER_LEASE: u32 = 20;

/// The two clocks may differ by this much, because they are not read at the same moment.
const LEAST_STEP: Duration = Duration::from_millis(250);

impl Driver {
    /// The longest delay in a worker's response to a ping, or in a server's response to this case.
    /// Returns `None` unless it is long enough to count as a stall.
    pub(super) fn stall(&self) -> Option<Duration> {
        let mut longest = self.state.longest_silence;
        for (actor, process) in [A, B, C].map(|actor| (actor, self.process(actor))) {
            let Some(process) = process else { continue };
            for exchange in &process.proxy().capture().exchanges {
                let request = exchange.request.as_ref();
                let names_lock = request.is_some_and(|r| r.text.contains(&*self.prefix));
                let is_of_case = self.state.time(exchange.seen) > 0
                    && (actor == A || names_lock || !self.lock.shows_name);
                let times = exchange.forwarded.zip(exchange.responded);
                if let Some((sent, responded)) = times.filter(|_| is_of_case)
                    && !self.waits_for_holder(actor.worker(), sent)
                {
                    longest = longest.max(responded.saturating_duration_since(sent));
                }
            }
        }
        (longest > self.lock.lease / STALLS_PER_LEASE).then_some(longest)
    }

    /// Whether a client of `worker` was waiting for a held lock at `time`. Many servers respond to
    /// such a client only when its wait ends.
    fn waits_for_holder(&self, worker: usize, time: Instant) -> bool {
        self.state.calls.iter().any(|call| {
            let is_open = call.invoked <= time && call.result.as_ref().is_none_or(|r| time <= r.0);
            let is_wait = call.actor.worker() == worker && !call.wait.is_zero();
            is_wait && is_open && self.meets_holder(call)
        })
    }

    /// Whether another client had acquired the lock, and had not released it when `wait` began.
    fn meets_holder(&self, wait: &CallRecord) -> bool {
        let mut earlier = self.state.calls.iter().filter(|call| {
            let has_ended = call.result.as_ref().is_some_and(|r| r.0 <= wait.invoked);
            call.key == wait.key && call.actor != wait.actor && has_ended
        });
        let is_grant = |call: &CallRecord| matches!(call.result, Some((_, Answer::Granted(_))));
        let last = earlier.rfind(|call| is_grant(call) || call.f == F::Release);
        last.is_some_and(is_grant)
    }

    /// Whether a call has failed because the server had no connection left. The other cases'
    /// clients count towards that limit.
    pub(in crate::suite) fn has_met_connection_limit(&self) -> bool {
        let mut errors = self.state.events.iter().filter_map(|e| e.error.as_deref());
        errors.any(names_connection_limit)
    }

    /// Whether renewals have failed while A had not yet replaced all of its connections. A pool
    /// grows as its process is reused, and after a reset each of its connections can fail once.
    pub(in crate::suite) fn has_stale_connections(&self) -> bool {
        let capture = self.proxy().capture();
        let failed = self.state.renewals - self.state.good_renewals;
        failed > 1 && capture.open.len() < capture.most_open
    }
}

/// A reading of the machine's wall clock, together with its monotonic clock.
pub(in crate::suite) struct WallClock(SystemTime, Instant);

impl WallClock {
    pub(in crate::suite) fn read() -> WallClock {
        WallClock(SystemTime::now(), Instant::now())
    }

    /// A clause that says by how much the wall clock has stepped since, if it has. Many servers
    /// expire leases by that clock, so a case that it touches proves nothing.
    pub(in crate::suite) fn step(&self) -> Option<String> {
        let (size, direction) = match SystemTime::now().duration_since(self.0 + self.1.elapsed()) {
            Ok(ahead) => (ahead, "forward"),
            Err(behind) => (behind.duration(), "back"),
        };
        let seconds = size.as_secs_f64();
        (size > LEAST_STEP)
            .then(|| format!("the machine's wall clock stepped {direction} by {seconds:.1} s"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_of_the_wall_clock_is_noticed_in_both_directions() {
        let WallClock(wall, monotonic) = WallClock::read();
        let step = Duration::from_secs(45);
        let since = |wall| WallClock(wall, monotonic).step().unwrap_or_default();
        assert!(since(wall - step).contains("forward by 4"));
        assert!(since(wall + step).contains("back by 4"));
        assert_eq!(since(wall), "");
    }
}
