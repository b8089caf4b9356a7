//! The benchmark's closed-loop load: each client acquires a lock, releases it, and repeats.

use std::sync::Arc;
use std::time::Duration;

use fencepost_workloads::locks::client::{BoxedLock, CallError, LockClient, Want};
use fencepost_workloads::protocol::Mode;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Which locks the clients request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Work {
    /// Each client has its own lock
    Free,
    /// All clients wait for the same lock
    Contended,
}

impl Work {
    pub fn word(self) -> &'static str {
        match self {
            Work::Free => "free",
            Work::Contended => "contended",
        }
    }
}

/// The settings for one measurement (a turn) of one service.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    pub work: Work,
    /// The lease to request, or `None` if the service has no leases.
    pub ttl: Option<Duration>,
    /// The warm-up time, which is not measured.
    pub warm: Duration,
    /// The duration of the measurement, after the warm-up.
    pub length: Duration,
}

/// How long an acquire may wait for a contended lock.
const WAIT: Duration = Duration::from_secs(30);
/// How long a client waits after a failure before it retries.
const AGAIN: Duration = Duration::from_millis(5);

/// The results of one measurement (a turn) of one service.
pub struct Outcome {
    /// The number of acquire-release cycles that finished within the turn.
    pub cycles: u64,
    pub failures: u64,
    /// The error of the first failed call.
    pub why: Option<String>,
    /// Acquire latencies in microseconds, after the warm-up. This includes acquires that finished
    /// after the end of the turn, since a slow service would otherwise seem to have no latency.
    acquire: Histogram<u64>,
    length: Duration,
}

impl Outcome {
    fn new(length: Duration) -> Self {
        let mut acquire = Histogram::new(3).expect("invariant: three digits are allowed");
        acquire.auto(true);
        Outcome {
            cycles: 0,
            failures: 0,
            why: None,
            acquire,
            length,
        }
    }

    fn add(&mut self, part: Outcome) {
        self.cycles += part.cycles;
        self.failures += part.failures;
        self.why = self.why.take().or(part.why);
        // This cannot fail, because the histogram resizes itself.
        let _ = self.acquire.add(&part.acquire);
    }

    fn failed(&mut self, error: &CallError) {
        self.failures += 1;
        self.why.get_or_insert_with(|| error.to_string());
    }

    /// The first error, or a hint if no cycle completed. It is `None` if the measurement went well.
    pub fn trouble(&self) -> Option<String> {
        let short =
            || "no lock cycle completed during the measurement; raise --duration".to_owned();
        let none = self.cycles == 0 && self.failures == 0;
        self.why.clone().or_else(|| none.then(short))
    }

    pub fn cycles_per_s(&self) -> f64 {
        self.cycles as f64 / self.length.as_secs_f64()
    }

    /// A quantile of the acquire latency, in milliseconds.
    pub fn acquire_ms(&self, quantile: f64) -> f64 {
        self.acquire.value_at_quantile(quantile) as f64 / 1000.0
    }
}

/// Runs every client until the plan's end, and closes their sessions.
pub async fn drive(clients: Vec<BoxedLock>, plan: Plan) -> Outcome {
    let begin = Instant::now() + plan.warm;
    let mut running = JoinSet::new();
    for (number, client) in clients.into_iter().enumerate() {
        let key = match plan.work {
            Work::Free => format!("L{number}"),
            Work::Contended => "L".to_owned(),
        };
        spawn_client(&mut running, client, key.into(), plan, begin);
    }
    let mut all = Outcome::new(plan.length);
    while let Some(part) = running.join_next().await {
        match part {
            Ok(part) => all.add(part),
            Err(error) => all.failed(&CallError::definite(error.to_string())),
        }
    }
    all
}

/// Not async, so that the client's loop is compiled with this crate's optimisation.
#[inline(never)]
fn spawn_client(
    running: &mut JoinSet<Outcome>,
    client: BoxedLock,
    key: Arc<str>,
    plan: Plan,
    begin: Instant,
) {
    running.spawn(async move {
        let outcome = one(client.as_ref(), key, plan, begin).await;
        client.close().await;
        outcome
    });
}

async fn one(client: &dyn LockClient, key: Arc<str>, plan: Plan, begin: Instant) -> Outcome {
    let mut outcome = Outcome::new(plan.length);
    let contended = plan.work == Work::Contended;
    let mut want = Want {
        key,
        mode: Mode::Exclusive,
        ttl: plan.ttl,
        wait: if contended { WAIT } else { Duration::ZERO },
        permits: None,
        request: 0,
    };
    let end = begin + plan.length;
    while Instant::now() < end {
        want.request += 1;
        let sent = Instant::now();
        let taken = client.acquire(&want).await;
        let had = Instant::now();
        let released = match &taken {
            Ok(grant) => client.release(grant).await,
            Err(error) => Err(error.clone()),
        };
        let failure = match released {
            Ok(true) => None,
            Ok(false) => Some(CallError::not_held()),
            Err(error) => Some(error),
        };
        let over = Instant::now();
        if over > begin && taken.is_ok() {
            // This cannot fail, because the histogram resizes itself.
            let _ = outcome.acquire.record((had - sent).as_micros() as u64);
        }
        match failure {
            None => outcome.cycles += u64::from(over > begin && over <= end),
            Some(error) => {
                if over > begin {
                    outcome.failed(&error);
                }
                tokio::time::sleep(AGAIN).await;
            }
        }
    }
    outcome
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use async_trait::async_trait;
    use fencepost_workloads::locks::client::Grant;

    use super::*;

    /// A fake lock that grants after this many milliseconds. Every third release finds the lock not
    /// held.
    struct Forgetful(u64, AtomicU64);

    async fn turn(answers_after_ms: u64) -> Outcome {
        let plan = Plan {
            work: Work::Free,
            ttl: None,
            warm: Duration::from_millis(35),
            // Long enough for three cycles and the pause after the third.
            length: Duration::from_millis(350),
        };
        let client = Forgetful(answers_after_ms, AtomicU64::new(0));
        let clients: Vec<BoxedLock> = vec![Box::new(client)];
        drive(clients, plan).await
    }

    #[async_trait]
    impl LockClient for Forgetful {
        async fn acquire(&self, want: &Want) -> Result<Grant, CallError> {
            tokio::time::sleep(Duration::from_millis(self.0)).await;
            Ok(Grant {
                key: want.key.clone(),
                mode: want.mode,
                owner: "me".into(),
                fence: None,
                ttl: want.ttl,
                sent: Instant::now().into_std(),
            })
        }

        async fn renew(&self, _: &Grant, ttl: Duration) -> Result<Duration, CallError> {
            Ok(ttl)
        }

        async fn release(&self, _: &Grant) -> Result<bool, CallError> {
            let count = self.1.fetch_add(1, Ordering::Relaxed) + 1;
            Ok(!count.is_multiple_of(3))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lock_that_was_lost_meanwhile_is_a_failure_and_no_cycle() {
        let outcome = turn(10).await;
        assert_eq!((outcome.cycles, outcome.failures), (20, 10));
        assert_eq!(outcome.why.as_deref(), Some("not-held"));
        assert!((10.0..10.1).contains(&outcome.acquire_ms(0.99)));
    }

    #[tokio::test(start_paused = true)]
    async fn answers_that_take_longer_than_the_turn_are_told_of() {
        let outcome = turn(1000).await;
        assert_eq!((outcome.cycles, outcome.failures), (0, 0));
        assert!(
            outcome
                .trouble()
                .is_some_and(|why| why.contains("--duration"))
        );
        assert!((1000.0..1001.0).contains(&outcome.acquire_ms(0.5)));
    }
}
