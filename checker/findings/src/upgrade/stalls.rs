//! Reads `evidence.json`, in which an older release could declare a stall of the machine to be the
//! trigger of a case's violation.

use std::path::Path;

use serde::Deserialize;

use crate::error::ReportError;
use crate::evidence::{EVIDENCE_FILE, Evidence, Trigger};
use crate::json;

/// The contents of `evidence.json`, whichever release wrote it.
#[derive(Deserialize)]
struct Stored {
    #[serde(flatten)]
    evidence: Evidence,
    #[serde(default)]
    stall_is_fault: bool,
}

impl Stored {
    fn upgraded(mut self) -> Evidence {
        // The trigger of the first step applies to every failure of the case.
        if self.stall_is_fault
            && let Some(first) = self.evidence.steps.first_mut()
        {
            first.trigger = first.trigger.max(Some(Trigger::Fault));
        }
        self.evidence
    }
}

impl Evidence {
    /// Reads the evidence in a case's folder.
    ///
    /// # Errors
    /// If it is missing or malformed.
    pub fn read(dir: &Path) -> Result<Evidence, ReportError> {
        json::read(&dir.join(EVIDENCE_FILE)).map(Stored::upgraded)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    #[test]
    fn an_old_stall_stays_the_trigger() {
        let trigger = |stall_is_fault: bool| {
            let steps = json!([{"action": "A acquires the lock", "began": 1}]);
            let file = json!({"steps": steps, "stall_is_fault": stall_is_fault});
            let stored: Stored = serde_json::from_value(file).unwrap();
            stored.upgraded().trigger_at(5)
        };

        assert_eq!(trigger(true), Trigger::Fault);
        assert_eq!(trigger(false), Trigger::OrdinaryUse);
    }
}
