//! What `fencepost test --servers` records about its crash points and its search.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// A disk operation before which a fault struck a server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct CrashPoint {
    /// Nanoseconds since the case began.
    pub time: i64,
    pub server: usize,
    pub phase: String,
    /// The point's number in this case's recording of the phase.
    pub number: usize,
    /// The operation that did not take effect before the fault, such as `sync wal/*.log`.
    pub operation: String,
    /// The server never reached the point, so the fault struck at the end of the phase, and
    /// `operation` is empty.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_missed: bool,
    /// The last operations that took effect, without repeats.
    pub preceding: Vec<String>,
    /// If the case has made different tries, the name of the case that makes only this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub case: Option<String>,
    /// That try in a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

impl CrashPoint {
    pub fn new(phase: &str, number: usize, operation: String) -> CrashPoint {
        CrashPoint {
            phase: phase.into(),
            number,
            operation,
            ..CrashPoint::default()
        }
    }
}

/// What a test has reached, including in the cases whose folders it has not kept.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Reached {
    /// The test's random seed.
    pub seed: u64,
    /// How often a fault struck at a crash point.
    pub crash_points: usize,
    /// The disk operations at which a fault struck, grouped by phase.
    pub operations: BTreeMap<String, BTreeSet<String>>,
    /// How many cases of the search ended with each status.
    pub searched: BTreeMap<String, usize>,
}
