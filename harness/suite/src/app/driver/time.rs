//! Lets hours pass in a moment, for the copies and the services together.
//!
//! A step of the clocks must never outrun a lease that a copy is keeping alive. Each step therefore
//! ends at the next timer of a copy, which gets to react before the clocks move again. Runtimes
//! also have short timers that tick all the time. Those may be overrun, by at most a quarter of the
//! time since the last request.

use std::time::{Duration, Instant};

use fencepost_findings::{Gap, GapKind, ProofKind};
use fencepost_proxy::Purpose;
use fencepost_sandbox::Timer;

use super::copy::{Copy, Moment, request_of};
use super::halt::Halt;
use super::stage::Stage;

/// This is taken to be longer than any lease.
pub(super) const TWO_HOURS: Duration = Duration::from_secs(2 * 3600);
pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);

const SHORTEST_STRIDE: Duration = Duration::from_millis(100);

/// A server that is asleep may still respond by a timer, as PostgreSQL does a second after a
/// deadlock. Those timers are not traced, so the stage waits for them in real time.
const SERVER_TIMERS: Duration = Duration::from_millis(1500);
const SLOWEST_SERVER_TIMERS: Duration = Duration::from_secs(10);
/// How long a server that expires leases by a timer needs to notice that its clock has moved.
const EXPIRY_DELAY: Duration = Duration::from_millis(300);

/// For how long a case may wait in real time if the clocks cannot be moved.
const LONGEST_REAL_WAIT: Duration = Duration::from_secs(30);
const REAL_STEP: Duration = Duration::from_millis(50);

/// A round with nothing but keepalives counts this much less than another.
const KEEPALIVES_PER_ROUND: usize = 5;

/// When the passing of time ends, unless its goal is reached first.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub limit: Duration,
    /// The most steps after which a copy may have sent something. Each costs real time.
    pub rounds: usize,
}

/// How far the clocks may move at once. `quiet` is the time since the last request.
fn next_step(timers: &[Timer], quiet: Duration, remaining: Duration) -> Duration {
    let stride = SHORTEST_STRIDE.max(quiet / 4);
    let until_due = |timer: &Timer| {
        if timer.length < stride {
            stride
        } else {
            timer.remaining
        }
    };
    timers.iter().map(until_due).fold(remaining, Duration::min)
}

fn out_of_reach(what: &str) -> Halt {
    let reason =
        format!("the case needs time to pass, but Fencepost cannot advance the timers of {what}");
    Halt::Gap(Gap::new(GapKind::Unsupported, reason))
}

/// A time such as `40 s` or `2 h`.
pub(super) fn describe(time: Duration) -> String {
    match time.as_secs_f64() {
        seconds @ ..1.0 => format!("{:.0} ms", seconds * 1000.0),
        seconds @ ..10.0 => format!("{seconds:.1} s"),
        seconds @ ..300.0 => format!("{seconds:.0} s"),
        seconds @ ..7000.0 => format!("{:.0} min", seconds / 60.0),
        seconds => format!("{:.0} h", seconds / 3600.0),
    }
}

impl Stage<'_> {
    /// Lets time pass until `is_done`, or to the end of `span`.
    pub(super) async fn pass_time(
        &mut self,
        span: Span,
        is_done: impl Fn(&Stage<'_>) -> bool,
    ) -> Result<(), Halt> {
        self.run_clocks(span, Duration::ZERO, is_done).await
    }

    /// Like [`Stage::pass_time`], but a server gets the chance to respond before each step.
    pub(super) async fn wait_for(
        &mut self,
        span: Span,
        is_done: impl Fn(&Stage<'_>) -> bool,
    ) -> Result<(), Halt> {
        self.run_clocks(span, SERVER_TIMERS, &is_done).await?;
        self.await_servers(SLOWEST_SERVER_TIMERS, &is_done).await
    }

    async fn run_clocks(
        &mut self,
        span: Span,
        server_timers: Duration,
        is_done: impl Fn(&Stage<'_>) -> bool,
    ) -> Result<(), Halt> {
        self.settle().await?;
        let began = self.now();
        let (mut last_request, mut weight) = (began, 0);

        while weight < span.rounds * KEEPALIVES_PER_ROUND {
            self.await_servers(server_timers, &is_done).await?;
            let now = self.now();
            let remaining = span.limit.saturating_sub(now.since(began));
            if remaining.is_zero() || is_done(self) {
                break;
            }

            let before = self.traffic();
            let timers = Vec::from_iter(self.awake().flat_map(|copy| copy.program.timers()));
            match self.unreachable_timers() {
                None => {
                    let step = next_step(&timers, now.since(last_request), remaining);
                    self.step(step).await?;
                }
                Some(what) if self.waited > LONGEST_REAL_WAIT => return Err(out_of_reach(what)),
                Some(_) => {
                    self.waited += REAL_STEP;
                    tokio::time::sleep(REAL_STEP).await;
                }
            }
            self.settle().await?;

            if self.traffic() != before {
                last_request = self.now();
                weight += if self.has_operation_since(now) {
                    KEEPALIVES_PER_ROUND
                } else {
                    1
                };
            }
        }

        self.note_time(began);
        Ok(())
    }

    /// Moves the clocks at once. No copy that is awake may depend on a lease.
    pub(super) async fn leap(&mut self, time: Duration) -> Result<(), Halt> {
        if let Some(what) = self.unreachable_timers() {
            return Err(out_of_reach(what));
        }

        // An expiry may start a further timer, such as Consul's lock-delay.
        let began = self.now();
        if self
            .world
            .services()
            .all(|service| service.uses_wall_clock())
        {
            self.step(time).await?;
        } else {
            for _ in 0..2 {
                self.step(time / 2).await?;
                tokio::time::sleep(EXPIRY_DELAY).await;
            }
        }
        self.note_time(began);
        self.settle().await
    }

    async fn step(&mut self, time: Duration) -> Result<(), Halt> {
        let skipped = self.now().skipped + time;
        self.world.advance(time).await?;
        for copy in self.copies.iter_mut().filter(|copy| copy.ended.is_none()) {
            copy.program.advance(time)?;
        }

        self.steps.push(Moment {
            real: Instant::now(),
            skipped,
        });
        Ok(())
    }

    fn note_time(&mut self, began: Moment) {
        let skipped = self.now().skipped - began.skipped;
        if skipped >= Duration::from_secs(1) {
            self.note(
                ProofKind::Time,
                None,
                format!("{} have passed", describe(skipped)),
                None,
            );
        }
    }

    /// Waits in real time while a request has been unanswered for less than `limit`.
    async fn await_servers(
        &mut self,
        limit: Duration,
        is_done: impl Fn(&Stage<'_>) -> bool,
    ) -> Result<(), Halt> {
        let is_recent = |copy: &Copy| {
            let mut requests = copy
                .unanswered()
                .into_iter()
                .filter(|exchange| request_of(exchange).is_some());
            requests.any(|exchange| {
                exchange
                    .forwarded
                    .is_some_and(|since| since.elapsed() < limit)
            })
        };

        // A copy that repeats a blocking request must not keep the clocks from moving.
        let began = Instant::now();
        while began.elapsed() < limit && !is_done(self) && self.awake().any(is_recent) {
            tokio::time::sleep(Duration::from_millis(10)).await;
            self.settle().await?;
        }
        Ok(())
    }

    fn awake(&self) -> impl Iterator<Item = &Copy> {
        self.copies.iter().filter(|copy| copy.is_awake())
    }

    /// Whose timers would not follow a step of the clocks, if anyone's.
    fn unreachable_timers(&self) -> Option<&'static str> {
        if !self.world.can_skip_time {
            return Some("this service");
        }
        (self
            .awake()
            .any(|copy| copy.program.has_unreachable_timer()))
        .then_some("this program")
    }

    /// A number that grows whenever a copy connects or sends.
    fn traffic(&self) -> u64 {
        let of_copy = |copy: &Copy| copy.exchanges() as u64 + copy.proxy.capture().accepted;
        self.copies.iter().map(of_copy).sum()
    }

    fn has_operation_since(&self, moment: Moment) -> bool {
        self.copies.iter().any(|copy| {
            let capture = copy.proxy.capture();
            let recent = (capture.exchanges.iter().rev())
                .take_while(|exchange| exchange.seen >= moment.real);
            recent
                .filter_map(request_of)
                .any(|request| request.purpose == Purpose::Operation)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timer(remaining_ms: u64, length_ms: u64) -> Timer {
        Timer {
            remaining: Duration::from_millis(remaining_ms),
            length: Duration::from_millis(length_ms),
        }
    }

    #[test]
    fn a_step_never_passes_a_long_timer() {
        let (tick, renewal) = (timer(20, 50), timer(700, 10_000));
        let step = |timers: &[Timer], quiet| next_step(timers, Duration::from_secs(quiet), DAY);

        assert_eq!(step(&[renewal], 0), renewal.remaining);
        assert_eq!(step(&[tick, renewal], 0), SHORTEST_STRIDE);
        assert_eq!(step(&[tick, renewal], 9), renewal.remaining);
        assert_eq!(step(&[tick], 8), Duration::from_secs(2));
        assert_eq!(step(&[], 0), DAY);
    }
}
