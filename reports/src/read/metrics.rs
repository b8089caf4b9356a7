//! Computes the performance figures in a run's report: the target and achieved rates of the load,
//! and each operation's counts and latency percentiles.

use std::collections::BTreeMap;

use fencepost_history::F;
use serde_json::Value;

use crate::read::rate::Rate;
use crate::read::scan::Scan;
use crate::read::scan::latency::percentile_ms;
use crate::read::upgrade;
use crate::words::rate;

/// The performance figures of a run. Rates are per second of the load phase.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Figures {
    /// Length of the load phase in seconds.
    pub load_s: f64,
    /// The lock cycles per second that the scenario requested.
    pub target_rate: Option<f64>,
    /// The completed lock cycles per second or, without `latency.json`, the acquires sent.
    pub achieved_rate: f64,
    /// The completed operations of all kinds per second.
    pub requests_per_s: f64,
    pub operations: BTreeMap<String, Operation>,
    pub(crate) rate: Option<Rate>,
}

/// The counts and latencies of one kind of operation. A latency is `None` if no call was timed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Operation {
    pub ok: u64,
    pub failed: u64,
    pub unknown: u64,
    pub p50_ms: Option<f64>,
    pub p90_ms: Option<f64>,
    pub p99_ms: Option<f64>,
    pub p999_ms: Option<f64>,
    pub max_ms: Option<f64>,
}

impl Figures {
    /// A warning if the load reached less than 99% of its target rate.
    pub(crate) fn shortfall(&self) -> Option<String> {
        let target = self.target_rate.filter(|t| *t > 0.0)?;
        let share = self.achieved_rate / target;
        (share < 0.99 && self.achieved_rate > 0.0).then(|| {
            format!(
                "The load reached only {} of the requested {} lock cycles/s ({:.1} %), so the latencies may reflect an overloaded machine or service.",
                rate(self.achieved_rate),
                rate(target),
                share * 100.0
            )
        })
    }

    /// Computes the figures from the history, but prefers the rates in `latency.json` (`file`),
    /// because a history does not distinguish the load's cycles from those of a `[story]`.
    pub fn new(scan: &Scan, target_rate: Option<f64>, file: Option<&Value>) -> Figures {
        let (from, to) = scan.load_span();
        let load_s = (to - from) as f64 / 1e9;
        let per_s = |n: u64| if load_s > 0.0 { n as f64 / load_s } else { 0.0 };
        let series = &scan.latencies.series;
        let operations = series.iter().map(|(f, s)| {
            let p = |q| percentile_ms(&s.total.latency, q);
            let operation = Operation {
                ok: s.total.ok,
                failed: s.failed,
                unknown: s.unknown,
                p50_ms: p(50.0),
                p90_ms: p(90.0),
                p99_ms: p(99.0),
                p999_ms: p(99.9),
                max_ms: p(100.0),
            };
            (f.clone(), operation)
        });
        let answered = series.values().map(|s| s.total.ok + s.failed + s.unknown);
        let cycles = series.get(F::Acquire.name()).map_or(0, |s| s.total.invoked);
        let told = |name: &str| file.filter(|f| f["format"] == 1)?[name].as_f64();
        Figures {
            load_s: told("load_s").unwrap_or(load_s),
            target_rate: told("target_rate").or(target_rate),
            achieved_rate: told("achieved_rate").unwrap_or(per_s(cycles)),
            requests_per_s: told("requests_per_second").unwrap_or(per_s(answered.sum())),
            operations: operations.collect(),
            rate: file.and_then(|file| Rate::of(file).or_else(|| upgrade::rate(file))),
        }
    }

    /// Operations in the order of a lock cycle, then by name.
    pub fn ordered(&self) -> Vec<(&str, &Operation)> {
        const FIRST: [F; 6] = [F::Acquire, F::Read, F::Write, F::Add, F::Renew, F::Release];
        let rank = |f: &str| FIRST.iter().position(|x| x.is(f)).unwrap_or(FIRST.len());
        let mut all: Vec<(&str, &Operation)> =
            self.operations.iter().map(|(f, o)| (&**f, o)).collect();
        all.sort_by_key(|(f, _)| (rank(f), *f));
        all
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_controller_tells_the_pace_and_the_history_the_rest() {
        let file = json!({"format": 1, "target_rate": 50.0, "achieved_rate": 49.0, "requests_per_second": 196.0,
            "load_s": 10.0, "ops": {"acquire": {"ok": 490}}});
        let figures = Figures::new(&Scan::default(), None, Some(&file));
        assert!(figures.operations.is_empty());
        let short = figures.shortfall().unwrap_or_default();
        assert!(
            short.contains("49 of the requested 50 lock cycles/s (98.0 %)"),
            "{short}"
        );
        let other = json!({"format": 2, "achieved_rate": 49.0});
        let figures = Figures::new(&Scan::default(), Some(3.0), Some(&other));
        assert_eq!(
            (figures.achieved_rate, figures.target_rate),
            (0.0, Some(3.0))
        );
    }
}
