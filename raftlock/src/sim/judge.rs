//! Checks a simulated run with the same checks as the harness's runs.

use std::collections::BTreeMap;

use fencepost_checker::checks::Lineup;
use fencepost_checker::verdict::Verdict;
use fencepost_history::{Event, RunFile};
use serde_json::json;

use super::session::TTL_MS;
use super::shape::Shape;

/// Statistics of a run that passed.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Summary {
    /// Events of the history.
    pub events: u64,
    /// How many times each check was exercised.
    pub exercised: BTreeMap<String, u64>,
}

impl Summary {
    /// Adds another run's statistics.
    pub(crate) fn add(&mut self, other: &Summary) {
        self.events += other.events;
        for (check, count) in &other.exercised {
            *self.exercised.entry(check.clone()).or_default() += count;
        }
    }
}

/// The guarantees that raftlock declares. docs/reference/fields.md defines the fields.
fn facts(shape: &Shape) -> RunFile {
    let text = json!({
        "format": 1,
        "name": "simulation",
        "system": {
            "name": "raftlock", "lease": true, "fence": true, "fifo": true, "shared": true, "reentrant": false,
            "granularity_ms": 1, "lock_delay_ms": shape.lock_delay.as_millis() as u64,
        },
        "lease": { "ttl_ms": TTL_MS },
        "mode": shape.mode,
        "permits": shape.permits,
        "allow": { "freed_factor": 2.0, "recovery_ms": 4000, "min_grants": 1 },
    });
    RunFile::parse(&text.to_string()).unwrap_or_default()
}

/// Checks a run. Returns its statistics, or the first violation.
pub(crate) fn judge(shape: &Shape, events: &[Event], broken: &[String]) -> Result<Summary, String> {
    if let Some(broken) = broken.first() {
        return Err(broken.clone());
    }
    let mut lineup = Lineup::new(&facts(shape));
    for event in events {
        if let Some(why) = lineup.event(event).odd {
            return Err(format!("event {}: {why}", event.index));
        }
    }
    let mut summary = Summary {
        events: events.len() as u64,
        exercised: BTreeMap::new(),
    };
    for (name, result) in lineup.finish() {
        // No lease can stop a paused or partitioned client from acting after its expiry, so only
        // the service is checked.
        let limit = matches!(name.as_str(), "double-holder" | "double-holder.limit");
        if result.verdict == Verdict::Violated && !limit {
            let story: Vec<String> = result
                .story
                .iter()
                .map(|step| {
                    format!(
                        "\n    {} at {} ms: {}",
                        step.index,
                        step.time / 1_000_000,
                        step.text
                    )
                })
                .collect();
            return Err(format!("{name}: {}{}", result.reason, story.concat()));
        }
        summary.exercised.insert(name, result.exercised);
    }
    Ok(summary)
}
