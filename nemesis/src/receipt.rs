//! `Receipt`, the result of installing or healing a fault: a status, and evidence such as process
//! states or probe results. It is recorded in the history, and claims only what was verified.

use std::fmt;

use fencepost_history::body::FaultStatus;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The field of a receipt that lists for how many milliseconds each target was stopped by the
/// injection itself.
pub(crate) const STALLED_MS: &str = "stalled_ms";

/// Explains why something cannot be done, in one lower-case line with a hint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason(pub String);

impl Reason {
    pub fn new(text: impl Into<String>) -> Self {
        Reason(text.into())
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<E: std::error::Error> From<E> for Reason {
    fn from(e: E) -> Self {
        Reason(e.to_string())
    }
}

/// The verified result of one install or heal.
///
/// `evidence` holds what was observed, such as thread states, probe results or clock offsets. It is
/// keyed by target if there are several.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Receipt {
    pub status: FaultStatus,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    #[serde(default)]
    pub evidence: Map<String, Value>,
}

impl Receipt {
    pub fn installed() -> Self {
        Self::with(FaultStatus::Installed, None)
    }

    pub fn healed() -> Self {
        Self::with(FaultStatus::Healed, None)
    }

    pub fn skipped(reason: impl Into<Reason>) -> Self {
        Self::with(FaultStatus::Skipped, Some(reason.into()))
    }

    pub(crate) fn indeterminate(reason: impl Into<Reason>) -> Self {
        Self::with(FaultStatus::Indeterminate, Some(reason.into()))
    }

    fn with(status: FaultStatus, reason: Option<Reason>) -> Self {
        Receipt {
            status,
            reason,
            evidence: Map::new(),
        }
    }

    /// Adds one piece of evidence.
    #[must_use]
    pub fn proof(mut self, name: impl Into<String>, value: impl Serialize) -> Self {
        self.evidence.insert(name.into(), json!(value));
        self
    }

    /// Replaces the evidence gathered so far.
    #[must_use]
    pub fn evidence(mut self, evidence: Map<String, Value>) -> Self {
        self.evidence = evidence;
        self
    }
}
