//! Generates the load for `raftlock bench`, and measures its throughput and latency. Each client
//! acquires and releases a lock in a loop, and waits for each response before its next request.

use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tokio::sync::mpsc;

use super::stream::{Caller, Work};

/// The warm-up time, which is not measured.
pub const WARM: Duration = Duration::from_secs(2);
/// How often each client sends a keepalive. These are not measured.
const KEEP: Duration = Duration::from_secs(15);

/// The kind, length and rate of a load.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// The operations that the clients perform.
    pub work: Work,
    /// The measured time.
    pub seconds: Duration,
    /// If set, the load ends after this many responses instead, divided evenly among the clients.
    pub operations: Option<u64>,
    /// The total cycles per second of all clients. By default they go as fast as the responses
    /// allow.
    pub rate: Option<f64>,
}

/// The measurements of a load.
pub struct Outcome {
    /// The number of successful requests.
    pub operations: u64,
    /// The number of acquire-release cycles.
    pub cycles: u64,
    /// The number of failed requests.
    pub failures: u64,
    /// The error of the first failure.
    pub why: Option<String>,
    /// The measured time.
    pub elapsed: Duration,
    /// The latencies of acquires, in microseconds.
    pub acquire: Histogram<u64>,
    /// The latencies of all operations, in microseconds.
    pub all: Histogram<u64>,
}

impl Outcome {
    fn new(elapsed: Duration) -> Self {
        Outcome {
            operations: 0,
            cycles: 0,
            failures: 0,
            why: None,
            elapsed,
            acquire: histogram(),
            all: histogram(),
        }
    }

    fn add(&mut self, part: &Outcome) {
        self.operations += part.operations;
        self.cycles += part.cycles;
        self.failures += part.failures;
        self.why = self.why.take().or_else(|| part.why.clone());
        let _ = self.acquire.add(&part.acquire);
        let _ = self.all.add(&part.all);
    }

    /// Acquire-release cycles per second.
    pub fn cycles_per_s(&self) -> f64 {
        self.cycles as f64 / self.elapsed.as_secs_f64()
    }

    /// A quantile of the acquire latency, in milliseconds.
    pub fn acquire_ms(&self, quantile: f64) -> f64 {
        self.acquire.value_at_quantile(quantile) as f64 / 1000.0
    }
}

/// Creates an auto-resizing histogram for microseconds, with three significant digits.
pub fn histogram() -> Histogram<u64> {
    let mut histogram = Histogram::new(3).expect("three digits are allowed");
    histogram.auto(true);
    histogram
}

/// Runs each client in a closed loop, as the plan says.
pub async fn drive(clients: Vec<Caller>, plan: Plan) -> Outcome {
    let count = clients.len();
    let part = plan.operations.map(|all| all.div_ceil(count as u64));
    let (tx, mut rx) = mpsc::unbounded_channel();
    let begin = Instant::now() + WARM;
    for (number, client) in clients.into_iter().enumerate() {
        let gap = plan
            .rate
            .map(|rate| Duration::from_secs_f64(count as f64 / rate));
        let meter = Meter {
            begin,
            part,
            outcome: Box::new(Outcome::new(Duration::ZERO)),
        };
        let tx = tx.clone();
        tokio::spawn(async move {
            let outcome = one_client(number as u64, client, plan, gap, meter).await;
            let _ = tx.send(outcome);
        });
    }
    drop(tx);
    let mut outcome = Outcome::new(plan.seconds);
    while let Some(part) = rx.recv().await {
        outcome.add(&part);
    }
    if plan.operations.is_some() {
        outcome.elapsed = begin.elapsed();
    }
    outcome
}

struct Meter {
    begin: Instant,
    /// This client's number of operations, if the load is limited by count rather than by time.
    part: Option<u64>,
    outcome: Box<Outcome>,
}

impl Meter {
    fn is_over(&self, end: Instant) -> bool {
        match self.part {
            Some(part) => self.outcome.operations + self.outcome.failures >= part,
            None => Instant::now() >= end,
        }
    }

    /// Records an operation that was due at `due`. Returns false if it failed.
    fn count(&mut self, acquire: bool, due: Instant, done: anyhow::Result<()>) -> bool {
        let ok = done.is_ok();
        if due < self.begin {
            return ok;
        }
        if let Err(error) = done {
            self.outcome.failures += 1;
            self.outcome.why.get_or_insert_with(|| error.to_string());
            return ok;
        }
        let micros = due.elapsed().as_micros() as u64;
        self.outcome.operations += 1;
        let _ = self.outcome.all.record(micros);
        if acquire {
            let _ = self.outcome.acquire.record(micros);
        }
        ok
    }
}

async fn one_client(
    number: u64,
    mut client: Caller,
    plan: Plan,
    gap: Option<Duration>,
    mut meter: Meter,
) -> Box<Outcome> {
    let end = meter.begin + plan.seconds;
    let spread = (number * 61 % 97) as f64 / 97.0;
    let mut due = Instant::now() + gap.unwrap_or_default().mul_f64(spread);
    let mut turn = number;
    let mut kept = Instant::now();
    while !meter.is_over(end) {
        if kept.elapsed() > KEEP {
            kept = Instant::now();
            // A failed keepalive shows up as failures of the following requests.
            let _ = client.keepalive().await;
        }
        match gap {
            // Measure from the due time, so that a slow response does not hide the delay of later
            // requests.
            Some(gap) => {
                tokio::time::sleep_until(due.into()).await;
                let taken = client.acquire().await;
                let ok = meter.count(true, due, taken);
                due += gap;
                if !ok {
                    continue;
                }
            }
            None => {
                let sent = Instant::now();
                let taken = client.acquire().await;
                if !meter.count(true, sent, taken) {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                    continue;
                }
            }
        }
        let sent = Instant::now();
        let released = client.release().await;
        let ok = meter.count(false, sent, released);
        meter.outcome.cycles += u64::from(ok && sent >= meter.begin);
        turn += 1;
        // Of every ten cycles, two are followed by a keepalive and three by a read, for a mix of
        // 20:20:4:6.
        let sent = Instant::now();
        if plan.work == Work::Mix && turn % 10 < 2 {
            let kept = client.keepalive().await;
            meter.count(false, sent, kept);
        } else if plan.work == Work::Mix && turn % 10 < 5 {
            let seen = client.read().await;
            meter.count(false, sent, seen);
        }
    }
    meter.outcome
}

/// Rounds to two decimals for display.
pub(super) fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}
