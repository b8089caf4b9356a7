//! Reads a run's history, and measures for how long the faults stopped the service granting locks.

use std::path::Path;

use fencepost_checker::fold::{Fold, Recovery};
use fencepost_checker::judge::history_of;
use fencepost_history::body::{Body, Phase};
use fencepost_history::{Reader, RunFile};
use fencepost_reports::Outages;

/// A run's outage and recovery times. Each is `None` if there was no fault, or no later grant.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Gaps {
    /// The longest of the faults' [`Outages`]. If the service never stopped granting locks, this
    /// is the load's ordinary interval between grants.
    pub outage_ms: Option<f64>,
    /// The time from the healing of the last fault to the next grant.
    pub recovery_ms: Option<f64>,
}

/// Measures the gaps of the run in `dir`. A truncated history is used as far as it goes.
pub(crate) fn read(dir: &Path) -> Gaps {
    let (mut fold, mut outages) = (Fold::new(&RunFile::default()), Outages::default());
    let mut recovery = Recovery::default();
    let records = Reader::open(&history_of(dir)).into_iter().flatten();
    for event in records.map_while(Result::ok).map(|record| record.event) {
        match Body::decode(&event) {
            // The fold is only needed to track the faults.
            Body::Fault(_) => drop(fold.step(&event)),
            Body::Phase {
                phase: Some(Phase::Healed),
                ..
            } => recovery.healed(event.time),
            Body::Granted(_) => {
                outages.granted(event.time, &fold.faults.all);
                recovery.granted(event.time);
            }
            _ => {}
        }
    }
    let faulted = fold.faults.all.iter().any(|fault| !fault.skipped);
    let ms = |ns: i64| ns as f64 / 1e6;
    Gaps {
        outage_ms: outages.of.iter().filter_map(|o| o.longest).max().map(ms),
        recovery_ms: recovery.time().filter(|_| faulted).map(ms),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value as Json, json};

    use super::*;

    fn gaps(lines: &[Json]) -> Gaps {
        let dir = tempfile::tempdir().unwrap();
        let text: Vec<String> = lines.iter().map(|l| format!("{l}\n")).collect();
        std::fs::write(dir.path().join("history.jsonl"), text.concat()).unwrap();
        read(dir.path())
    }

    /// Measures a history with events at these milliseconds. A grant takes no time.
    fn run(events: &[(i64, &str)]) -> Gaps {
        let mut lines: Vec<Json> = Vec::new();
        for (n, (ms, what)) in events.iter().enumerate() {
            let fault = |action: &str, status: &str| {
                json!({"process": "nemesis", "type": "info", "f": "fault",
                       "value": {"id": "f1", "action": action, "status": status}})
            };
            let process = n as u64;
            let acquire = |kind: &str| json!({"process": process, "type": kind, "f": "acquire", "key": "L0", "value": {}});
            let events = match *what {
                "grant" => vec![acquire("invoke"), acquire("ok")],
                "install" => vec![fault("install", "started"), fault("install", "installed")],
                "begin" => vec![fault("install", "started")],
                "prove" => vec![fault("install", "installed")],
                "skip" => vec![fault("install", "started"), fault("install", "skipped")],
                "heal" => vec![fault("heal", "started"), fault("heal", "healed")],
                _ => vec![
                    json!({"process": "controller", "type": "info", "f": "phase", "value": {"phase": "healed"}}),
                ],
            };
            for mut e in events {
                e["index"] = lines.len().into();
                e["time"] = (ms * 1_000_000).into();
                lines.push(e);
            }
        }
        gaps(&lines)
    }

    #[test]
    fn the_outage_begins_before_the_fault_and_the_recovery_after_it() {
        let g = run(&[
            (0, "grant"),
            (10, "grant"),
            (12, "install"),
            (14, "grant"),
            (500, "grant"),
            (600, "heal"),
            (601, "healed"),
            (606, "grant"),
            (5000, "grant"),
        ]);
        let wanted = Gaps {
            outage_ms: Some(486.0),
            recovery_ms: Some(5.0),
        };
        assert_eq!(g, wanted);
    }

    #[test]
    fn a_service_that_comes_back_only_after_the_heal_was_out_for_longer() {
        let g = run(&[
            (0, "grant"),
            (10, "install"),
            (100, "heal"),
            (100, "healed"),
            (250, "grant"),
        ]);
        assert_eq!((g.outage_ms, g.recovery_ms), (Some(250.0), Some(150.0)));
    }

    /// A replaced server can serve again before the fault's receipt is recorded.
    #[test]
    fn an_outage_may_be_over_before_the_receipt() {
        let g = run(&[
            (0, "grant"),
            (10, "begin"),
            (400, "grant"),
            (410, "prove"),
            (420, "grant"),
        ]);
        assert_eq!(g.outage_ms, Some(400.0));
    }

    #[test]
    fn without_a_fault_or_a_later_grant_there_is_neither() {
        let none = Gaps::default();
        assert_eq!(run(&[(0, "grant"), (900, "healed"), (990, "grant")]), none);
        let never = run(&[(0, "grant"), (10, "install"), (20, "heal"), (20, "healed")]);
        assert_eq!(never, none);
        let skipped = run(&[(0, "grant"), (10, "skip"), (900, "grant")]);
        assert_eq!(skipped.outage_ms, None);
    }
}
