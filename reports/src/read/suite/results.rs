//! `test.json`: the result of every case of a test.

use std::path::{Component, Path, PathBuf};

use fencepost_checker::exit;
use fencepost_checker::verdict::Symptom;
use fencepost_history::run::Facts;
use fencepost_history::words;
use serde::{Deserialize, Serialize};

use crate::error::ReportError;

pub const RESULTS_FILE: &str = "test.json";

words! {
    /// How a case ended.
    #[non_exhaustive]
    CaseStatus {
        Passed = "passed",
        Failed = "failed",
        /// The client did not get to the request or state that the case is about.
        NotReached = "not-reached",
        NotApplicable = "not-applicable",
        /// The case ran, but showed neither a violation nor a working lock.
        Unknown = "unknown",
        /// A worker or the harness failed.
        Error = "error",
    }
}

/// The violation that failed a case.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Failure {
    pub check: String,
    /// The method of the lock that the evidence points to: `acquire`, `renew` or `release`.
    pub method: String,
    /// The check's reason, with the clients named as in the trace.
    pub explanation: String,
    /// When the violation was complete, in nanoseconds since the case began.
    pub time: i64,
    /// Tokens that were issued out of order would explain the violation too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub assumes_token_order: bool,
    /// Which rule of `usable` is violated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub symptom: Option<Symptom>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CaseResult {
    pub id: String,
    pub description: String,
    /// The method of the lock that the case is about.
    pub method: String,
    pub status: CaseStatus,
    /// Why it neither passed nor failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Its run folder, relative to the test's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// The command that runs this case alone.
    pub repeat: Vec<String>,
}

/// The commands that an undisturbed operation sent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recorded {
    pub operation: String,
    pub requests: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Results {
    pub format: u32,
    /// The command that repeats the test.
    pub command: Vec<String>,
    /// What the lock was found to offer.
    pub lock: Facts,
    pub lease_ms: Option<u64>,
    pub renews: bool,
    pub operations: Vec<Recorded>,
    /// From the simplest to the most involved.
    pub cases: Vec<CaseResult>,
    pub seconds: f64,
    pub interrupted: bool,
    /// The test ended at its first failure, because of `--fail-fast` or because every case would hang.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped_early: bool,
    /// A failure of the harness or a server that concerns the whole test.
    pub failure: Option<String>,
}

impl Failure {
    pub fn new(check: &str, method: &str, explanation: String, time: i64) -> Failure {
        Failure {
            check: check.into(),
            method: method.into(),
            explanation,
            time,
            assumes_token_order: false,
            symptom: None,
        }
    }
}

impl Recorded {
    pub fn new(operation: &str, requests: Vec<String>) -> Recorded {
        let operation = operation.into();
        Recorded {
            operation,
            requests,
        }
    }
}

impl CaseResult {
    /// A case that has not run.
    pub fn new(id: &str, description: String, method: &str) -> CaseResult {
        CaseResult {
            id: id.into(),
            description,
            method: method.into(),
            status: CaseStatus::NotReached,
            reason: String::new(),
            failure: None,
            notes: Vec::new(),
            folder: None,
            repeat: Vec::new(),
        }
    }

    /// Its run folder, if it has one inside the test's folder `test`.
    pub fn dir(&self, test: &Path) -> Option<PathBuf> {
        let folder = Path::new(self.folder.as_ref()?);
        let inside = folder
            .components()
            .all(|part| matches!(part, Component::Normal(_)));
        inside.then(|| test.join(folder))
    }
}

impl Results {
    /// A test in which no case has run.
    pub fn new(command: Vec<String>, lock: Facts) -> Results {
        Results {
            format: 1,
            command,
            lock,
            lease_ms: None,
            renews: false,
            operations: Vec::new(),
            cases: Vec::new(),
            seconds: 0.0,
            interrupted: false,
            stopped_early: false,
            failure: None,
        }
    }

    /// # Errors
    /// If the folder's `test.json` is missing or malformed.
    pub fn read(dir: &Path) -> Result<Results, ReportError> {
        let path = dir.join(RESULTS_FILE);
        let text = std::fs::read(&path).map_err(|source| ReportError::Read {
            path: path.clone(),
            source,
        })?;
        serde_json::from_slice(&text).map_err(|e| ReportError::Malformed {
            path,
            line: e.line() as u64,
            reason: e.to_string(),
        })
    }

    pub fn with_status(&self, status: CaseStatus) -> impl Iterator<Item = &CaseResult> {
        self.cases.iter().filter(move |case| case.status == status)
    }

    /// The first method whose undisturbed case was not reached. None of its requests was tested.
    pub fn untested_method(&self) -> Option<&str> {
        let mut unreached = self.with_status(CaseStatus::NotReached);
        let case = unreached.find(|case| case.id == case.method)?;
        Some(&case.method)
    }

    /// A finding comes first. A test has not passed if it missed a whole method or most of its
    /// cases.
    pub fn exit_code(&self) -> u8 {
        let count = |status| self.with_status(status).count();
        if count(CaseStatus::Failed) > 0 {
            exit::VIOLATED
        } else if self.interrupted {
            exit::INTERRUPTED
        } else if self.failure.is_some() || count(CaseStatus::Error) > 0 {
            exit::HARNESS
        } else if count(CaseStatus::NotReached) > count(CaseStatus::Passed)
            || self.untested_method().is_some()
        {
            exit::NOT_APPLIED
        } else if count(CaseStatus::Unknown) > 0 || count(CaseStatus::Passed) == 0 {
            exit::UNKNOWN
        } else {
            exit::OK
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_that_missed_a_whole_method_has_not_passed() {
        let exit_code = |unreached: &str| {
            let mut results = Results::new(Vec::new(), Facts::default());
            for id in ["acquire", "contention", "stale-release", "release"] {
                let mut case = CaseResult::new(id, String::new(), "release");
                case.status = if id == unreached {
                    CaseStatus::NotReached
                } else {
                    CaseStatus::Passed
                };
                results.cases.push(case);
            }
            results.exit_code()
        };
        assert_eq!(exit_code("stale-release"), exit::OK);
        assert_eq!(exit_code("release"), exit::NOT_APPLIED);
    }
}
