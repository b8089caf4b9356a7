//! One run of many, as `matrix.json` has it.

use std::collections::BTreeMap;

use fencepost_checker::verdict::{Outcome, Verdict};
use fencepost_history::run::Facts;
use fencepost_history::words;
use serde::{Deserialize, Serialize};

/// How a run of many came out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "an outcome that docs/outcomes.md does not know")]
pub enum Came {
    Judged(Outcome),
    Not(Not),
}

words! {
    /// Why there is no verdict, although nothing failed.
    Not {
        /// The service does not offer what the scenario needs.
        Applicable = "not-applicable",
        /// The time of all runs was over before, or they were interrupted.
        Run = "not-run",
    }
}

impl Came {
    pub const WELL: Came = Came::Judged(Outcome::AsExpected);
    pub const UNFIT: Came = Came::Not(Not::Applicable);

    /// As it is written.
    pub fn name(self) -> &'static str {
        match self {
            Came::Judged(outcome) => outcome.name(),
            Came::Not(not) => not.name(),
        }
    }

    pub(crate) fn judged(self) -> Option<Outcome> {
        match self {
            Came::Judged(outcome) => Some(outcome),
            Came::Not(_) => None,
        }
    }
}

impl Default for Came {
    fn default() -> Self {
        Came::Not(Not::Run)
    }
}

/// One run of the matrix.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Row {
    pub system: String,
    pub fault: String,
    pub scenario: String,
    pub seed: Option<u64>,
    /// Run folder, relative to the folder of `matrix.json`.
    pub run: String,
    pub outcome: Came,
    /// Why it did not come out as expected.
    pub reason: String,
    /// What its report says first of the lock.
    pub says: String,
    pub version: Option<String>,
    pub promises: Option<Facts>,
    pub servers: Option<u64>,
    /// What was not demanded of the service, and why.
    pub undemanded: Vec<String>,
    pub checks: BTreeMap<String, Verdict>,
    pub acquire_p50_ms: Option<f64>,
    pub acquire_p99_ms: Option<f64>,
    /// Lock cycles a second.
    pub throughput: Option<f64>,
    /// The longest time without a grant that overlaps a fault.
    pub outage_ms: Option<f64>,
    /// From the last healing to the next grant.
    pub recovery_ms: Option<f64>,
}
