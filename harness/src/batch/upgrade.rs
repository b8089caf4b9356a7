//! Stands in for what the results of older releases did not record, so that they can be listed and
//! compared with new ones.

use fencepost_reports::suite::{CaseResult, CaseStatus, Failure, Results};
use serde_json::Value;

/// The throughput of a `latency.json` without `rate`. It includes the cycles that failed.
pub(super) fn throughput(latency: &Value) -> Option<f64> {
    latency["achieved_rate"].as_f64()
}

/// Whether most cases of `other` failed with the symptom of `case`, and `case` did not pass there.
/// Test folders of older releases record no triggers, so their findings are matched in this way
/// instead.
pub(crate) fn is_pervasive_in(other: &Results, case: &CaseResult) -> bool {
    let passed: Vec<&CaseResult> = other.with_status(CaseStatus::Passed).collect();
    let symptom = case.failure.as_ref().map(Failure::kind);
    let is_alike = |old: &Failure| old.trigger.is_none() && Some(old.kind()) == symptom;
    let is_pervasive = |cases: &Vec<&CaseResult>| {
        cases.len() > passed.len() && cases[0].failure.as_ref().is_some_and(is_alike)
    };
    other.is_whole()
        && other.run.is_none()
        && passed.iter().all(|old| old.stable_id() != case.stable_id())
        && other.findings().iter().any(is_pervasive)
}
