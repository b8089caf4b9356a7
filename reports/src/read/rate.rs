//! The rate of a run, as `latency.json` records it. The line "Rate" of a result and the thresholds
//! `rate` and `served` of a gate all use this definition.

use fencepost_history::run::Served;
use serde::Deserialize;
use serde_json::Value;

/// The lock cycles of the period in which the rate is measured, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Rate {
    pub(crate) target: f64,
    /// The rate at which the load went on, if the service could not carry the target.
    pub(crate) lowered_to: Option<f64>,
    /// Whether the period is the time between the faults, and not the whole load.
    pub(crate) between_faults: bool,
    pub(crate) seconds: f64,
    pub(crate) granted: u64,
    pub(crate) busy: u64,
    /// The cycles that got their lock, but whose token the store rejected.
    pub(crate) rejected: u64,
    pub(crate) errors: u64,
}

impl Rate {
    /// Reads the rate from the contents of `latency.json`, if it has one.
    pub fn of(latency: &Value) -> Option<Rate> {
        let rate = Rate::deserialize(latency.get("rate")?).ok()?;
        let target = latency["target_rate"].as_f64()?;
        Some(Rate { target, ..rate })
    }

    pub(crate) fn cycles(&self) -> f64 {
        let counts = [self.granted, self.busy, self.rejected, self.errors];
        counts.into_iter().map(|count| count as f64).sum()
    }

    /// The cycles per second that got their lock or found it busy.
    pub fn served(&self) -> f64 {
        let served = self.granted.saturating_add(self.busy);
        let failed = self.rejected.saturating_add(self.errors);
        let offered = self.lowered_to.unwrap_or(self.target);
        Served::of_cycles(served, failed, self.seconds, offered).rate
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn served(rate: Value) -> f64 {
        let file = json!({"target_rate": 50.0, "rate": rate});
        Rate::of(&file).unwrap().served()
    }

    #[test]
    fn errors_and_rejections_are_not_served() {
        let rate = json!({"seconds": 2.0, "granted": 40, "busy": 10, "errors": 30, "rejected": 20});
        assert_eq!(served(rate), 25.0);
    }

    #[test]
    fn a_backlog_hides_no_error() {
        let rate = json!({"seconds": 2.0, "granted": 100, "errors": 100});
        assert_eq!(served(rate), 25.0);
    }
}
