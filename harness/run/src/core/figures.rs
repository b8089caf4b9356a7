//! Counts a run's operations and measures their latencies, for the progress display and for
//! `latency.json`. Its memory use does not grow with the length of the run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use fencepost_history::run::Served;
use fencepost_history::{Refusal, names};
use fencepost_workloads::protocol::{Answer, OpName};
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::throughput::{Cycles, Outcome, Throughput};

/// The operations whose latency is measured. `None` stands for the whole cycle.
const TIMED: [Option<OpName>; 7] = [
    Some(OpName::Acquire),
    Some(OpName::Read),
    Some(OpName::Write),
    Some(OpName::Add),
    Some(OpName::Release),
    Some(OpName::Renew),
    None,
];

/// The errors that the worker protocol defines (docs/reference/worker-protocol.md).
const MEANT: [&str; 6] = [
    Refusal::Busy.name(),
    Refusal::NotHeld.name(),
    Refusal::StaleFence.name(),
    Refusal::Conflict.name(),
    Refusal::Deadline.name(),
    names::WORKER_GONE,
];
/// The maximum number of distinct error messages that are counted.
const TEXTS: usize = 64;

#[derive(Clone, Debug)]
pub struct Series {
    pub ok: u64,
    pub fail: u64,
    pub info: u64,
    /// The latencies of successful operations, in microseconds.
    pub latency: Histogram<u64>,
}

impl Default for Series {
    fn default() -> Self {
        // Three significant digits from 1 µs to one hour take 200 kB in total.
        let latency =
            Histogram::new_with_bounds(1, 3_600_000_000, 3).expect("invariant: valid bounds");
        Series {
            ok: 0,
            fail: 0,
            info: 0,
            latency,
        }
    }
}

/// The counts and latencies of a run's load.
#[derive(Clone, Debug, Default)]
pub struct Figures {
    /// The number of cycles that have been due so far.
    pub due: u64,
    /// The number of cycles that have ended.
    pub ended: u64,
    /// The number of acquires that were refused, for example because the lock was busy.
    pub busy: u64,
    /// The number of cycles that were granted every lock that they requested.
    pub granted: u64,
    /// The number of operations sent, including those of the `[story]` clients.
    pub requests: u64,
    /// The duration of the load, in nanoseconds.
    pub load_ns: i64,
    pub(crate) between_faults: Throughput,
    whole_load: Cycles,
    /// Whether the run's rate is that between the faults, and not that of the whole load.
    is_between_faults: bool,
    /// The rate at which the load went on, if the service could not carry the target.
    pub(crate) lowered_rate: Option<f64>,
    series: [Series; TIMED.len()],
    /// How often each error message occurred. Only the first [`TEXTS`] distinct ones are counted.
    errors: BTreeMap<Arc<str>, u64>,
}

impl Figures {
    pub(crate) fn new(is_between_faults: bool) -> Figures {
        Figures {
            is_between_faults,
            ..Figures::default()
        }
    }

    /// Counts a cycle of the load that was sent at `sent`, and has ended.
    pub(crate) fn count_cycle(&mut self, outcome: Outcome, sent: i64, now: i64) {
        self.ended += 1;
        self.whole_load.add(outcome);
        self.between_faults.count_cycle(outcome, sent, now);
    }

    fn of(&mut self, op: Option<OpName>) -> Option<&mut Series> {
        let at = TIMED.iter().position(|o| *o == op)?;
        self.series.get_mut(at)
    }

    /// Counts a response. `ns` is its latency from the intended start.
    pub(crate) fn answered(&mut self, op: OpName, answer: &Answer, ns: i64) {
        if let Answer::Fail(text) | Answer::Info(text) = answer
            && (self.errors.len() < TEXTS || self.errors.contains_key(text))
        {
            *self.errors.entry(text.clone()).or_default() += 1;
        }
        let Some(s) = self.of(Some(op)) else { return };
        match answer {
            Answer::Fail(_) => s.fail += 1,
            Answer::Info(_) => s.info += 1,
            _ => {
                s.ok += 1;
                s.latency.saturating_record(micros(ns));
            }
        }
    }

    /// The number of acquires that were granted or found the lock busy, and the number that failed.
    pub(crate) fn acquires(&self) -> (u64, u64) {
        let acquire = self
            .timed()
            .find(|(name, _)| *name == OpName::Acquire.name());
        acquire.map_or((0, 0), |(_, s)| {
            let busy = self
                .errors
                .iter()
                .filter(|(text, _)| Refusal::Busy.is(text));
            let busy: u64 = busy.map(|(_, n)| n).sum();
            (s.ok + busy, (s.fail + s.info).saturating_sub(busy))
        })
    }

    /// The most frequent error, and its count. Errors that the protocol defines are chosen only if
    /// there is no other.
    pub(crate) fn most_frequent_error(&self) -> Option<(&str, u64)> {
        let meant = |text: &str| MEANT.iter().any(|m| text.starts_with(m));
        let most = |(text, n): &(&Arc<str>, &u64)| (!meant(text), **n);
        let (text, n) = self.errors.iter().max_by_key(most)?;
        Some((text, *n))
    }

    /// The failure message for a run in which every acquire failed.
    pub(crate) fn useless(&self) -> String {
        let (_, asked) = self.acquires();
        let (error, n) = self.most_frequent_error().unwrap_or(("", 0));
        format!(
            "no acquire was granted before any fault: {asked} failed; the worker's most frequent \
             error ({n} times) was: {error}; check that the worker is written for this service"
        )
    }

    /// Counts a completed cycle. `ns` is its latency from the intended start.
    pub(crate) fn cycled(&mut self, ns: i64) {
        if let Some(s) = self.of(None) {
            s.ok += 1;
            s.latency.saturating_record(micros(ns));
        }
    }

    /// The name and statistics of each operation that occurred.
    pub fn timed(&self) -> impl Iterator<Item = (&'static str, &Series)> {
        TIMED
            .iter()
            .map(|op| op.map_or("cycle", OpName::name))
            .zip(&self.series)
            .filter(|(_, s)| s.ok + s.fail + s.info > 0)
    }

    /// The achieved rate, in cycles per second.
    pub fn achieved(&self) -> f64 {
        per_second(self.ended, self.load_ns)
    }

    /// The rate between the faults, or that of the whole load if a fault was always active.
    pub(crate) fn served(&self, target: f64, machine_busy: Option<f64>) -> Served {
        let (nanos, cycles) = match self.between_faults.nanos {
            0 => (self.load_ns, self.whole_load),
            nanos => (nanos, self.between_faults.cycles),
        };
        let seconds = nanos as f64 / 1e9;
        let (served, failed) = (
            cycles.granted + cycles.busy,
            cycles.rejected + cycles.errors,
        );

        let offered = self.lowered_rate.unwrap_or(target);
        Served {
            machine_busy,
            ..Served::of_cycles(served, failed, seconds, offered)
        }
    }

    pub fn requests_per_second(&self) -> f64 {
        per_second(self.requests, self.load_ns)
    }

    /// `latency.json`: counts, and latencies in microseconds from the intended start.
    pub fn to_json(&self, target_rate: f64) -> Value {
        let ops = self.timed().map(|(name, s)| {
            let q = |p: f64| s.latency.value_at_quantile(p);
            let row = json!({
                "ok": s.ok, "fail": s.fail, "info": s.info,
                "us": {"p50": q(0.5), "p90": q(0.9), "p99": q(0.99), "p999": q(0.999), "max": s.latency.max(),
                       "mean": s.latency.mean().round()},
            });
            (name.to_owned(), row)
        });
        let between = &self.between_faults;
        let (nanos, cycles) = if self.is_between_faults {
            (between.nanos, between.cycles)
        } else {
            (self.load_ns, self.whole_load)
        };
        let rate = json!({
            "between_faults": self.is_between_faults, "seconds": round(nanos as f64 / 1e9), "lowered_to": self.lowered_rate,
            "granted": cycles.granted, "busy": cycles.busy, "rejected": cycles.rejected, "errors": cycles.errors,
        });

        json!({
            "format": 1, "target_rate": target_rate, "achieved_rate": round(self.achieved()),
            "requests_per_second": round(self.requests_per_second()), "load_s": round(self.load_ns as f64 / 1e9),
            "cycles": {"due": self.due, "ended": self.ended, "busy": self.busy, "granted": self.granted}, "requests": self.requests,
            "between_faults": {"seconds": round(between.nanos as f64 / 1e9), "served": between.cycles.granted + between.cycles.busy, "granted": between.cycles.granted},
            "rate": rate,
            "ops": serde_json::Map::from_iter(ops),
        })
    }
}

fn micros(ns: i64) -> u64 {
    u64::try_from(ns / 1000).unwrap_or(0).max(1)
}

fn per_second(n: u64, ns: i64) -> f64 {
    if ns <= 0 {
        0.0
    } else {
        n as f64 * 1e9 / ns as f64
    }
}

fn round(x: f64) -> f64 {
    (x * 1000.0).round() / 1000.0
}

/// What the progress bar shows during a run.
#[derive(Debug, Default)]
pub struct Progress {
    pub cycles: AtomicU64,
    pub requests: AtomicU64,
    pub elapsed_ms: AtomicU64,
    pub phase: AtomicU8,
    /// Whether due cycles wait for a client although no fault is active.
    pub(crate) is_behind: AtomicBool,
    /// The latest notable event, such as a fault.
    pub note: Mutex<String>,
}

impl Progress {
    pub(crate) fn set_note(&self, text: String) {
        *self.note.lock() = text;
    }

    pub fn set(&self, figures: &Figures, phase: u8, elapsed: Duration) {
        self.cycles.store(figures.ended, Ordering::Relaxed);
        self.requests.store(figures.requests, Ordering::Relaxed);
        let ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        self.elapsed_ms.store(ms, Ordering::Relaxed);
        self.phase.store(phase, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_count_what_ended() {
        let mut f = Figures {
            due: 100,
            ended: 50,
            load_ns: 2_000_000_000,
            ..Figures::default()
        };
        f.answered(OpName::Acquire, &Answer::Done, 2_500_000);
        f.answered(OpName::Acquire, &Answer::Fail("busy".into()), 1);
        f.answered(OpName::Ping, &Answer::Done, 1);
        assert_eq!(f.achieved(), 25.0);
        let json = f.to_json(50.0);
        assert_eq!(json["ops"]["acquire"]["fail"], 1);
        let p50 = json["ops"]["acquire"]["us"]["p50"].as_u64().unwrap_or(0);
        assert!((2498..=2502).contains(&p50), "{p50}");
        assert!(json["ops"].get("write").is_none());
    }
}
