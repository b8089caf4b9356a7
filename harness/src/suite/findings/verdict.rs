//! Decides the status of one test case, such as passed or failed, from its saved folder. It runs
//! the checker on the history, and looks for actions without evidence that they took place. A
//! failed case also gets its diagnosis, and a suggested fix if one fits.

use std::path::Path;

use fencepost_checker::checks;
use fencepost_checker::judge::judge;
use fencepost_checker::verdict::{Outcome, Verdict, VerdictFile};
use fencepost_reports::suite::{
    CLIENT_CRASH, CaseResult, CaseStatus, Evidence, Failure, GapKind, SERVICE, read_trace,
};

use super::diagnosis::{diagnose, run_file};
use super::{fixes, server_failure, stale_response};
use crate::suite::cases::Waiver;

/// Violations of these checks are proof on any machine.
const SAFETY: [&str; 7] = [
    checks::REVOKED_EARLY,
    checks::DOUBLE_HOLDER,
    checks::LINEARIZABLE,
    checks::FENCE_MONOTONIC,
    checks::OWNER_ONLY,
    checks::UNHELD_WRITE,
    checks::REENTRANT,
];

pub(in crate::suite) fn is_safety(check: &str) -> bool {
    SAFETY.iter().any(|name| check.starts_with(name))
}

/// Gives `result` the status that the evidence in its folder supports, and then checks the folder.
/// `waiver` has the note for the checks that only this case waives.
pub(in crate::suite) fn judge_case(
    dir: &Path,
    result: &mut CaseResult,
    waiver: Option<Waiver>,
) -> Result<(), String> {
    let evidence = Evidence::read(dir).map_err(|e| e.to_string())?;
    result.evidence = Some(evidence.tally());
    (result.status, result.reason) = match evidence.first_gap() {
        None => (CaseStatus::Passed, String::new()),
        Some(gap) => match gap.kind {
            GapKind::Impossible => (CaseStatus::NotApplicable, gap.reason),
            GapKind::Stuck => (CaseStatus::Unknown, gap.reason),
            _ => (CaseStatus::NotReached, gap.reason),
        },
    };
    let source = result.source.clone();
    check_history(dir, result, waiver)?;
    let is_open = result.status != CaseStatus::Failed && result.method != SERVICE;
    if is_open && let Some(failure) = failure_outside_history(dir, &evidence, &result.method) {
        (result.status, result.reason) = (CaseStatus::Failed, String::new());
        (result.failure, result.fix, result.advice) = (Some(failure), None, None);
        result.source = source;
    }
    if let Some(failure) = result.failure.as_mut().filter(|f| f.fault.is_none()) {
        add_trigger(failure, &evidence);
        let action = evidence.ending_at(failure.time);
        if let Some(action) = action.filter(|_| failure.method != result.method) {
            failure.explanation += &format!("; this came in the case's ending, at \"{action}\"");
        }
    }
    Ok(())
}

fn add_trigger(failure: &mut Failure, evidence: &Evidence) {
    failure.trigger = failure.trigger.max(Some(evidence.trigger_at(failure.time)));
    failure.follows_stall = evidence.stall_is_fault;
}

/// Takes the recorded stall of a failed case, if it has one, for the fault that triggered it. This
/// is for a violation that did not recur alone. `test` is the folder of the test.
pub(in crate::suite) fn count_stall_as_fault(test: &Path, result: &mut CaseResult) {
    if let Some(dir) = result.dir(test)
        && let Some(failure) = &mut result.failure
        && let Ok(mut evidence) = Evidence::read(&dir)
        && let Some(ms) = evidence.stall_ms
    {
        evidence.stall_is_fault = true;
        match evidence.write(&dir) {
            Ok(()) => add_trigger(failure, &evidence),
            Err(e) => return tracing::warn!("{}: {e}", dir.display()),
        }
        result.notes.push(format!(
            "A worker or a server stalled for {ms} ms, which counts as a fault in this case."
        ));
    }
}

/// A failure of the client that the checker cannot see.
fn failure_outside_history(dir: &Path, evidence: &Evidence, method: &str) -> Option<Failure> {
    match evidence.crash.clone() {
        Some(crash) => Some(Failure::new(CLIENT_CRASH, method, crash.text, crash.time)),
        // A case that ended before its first action has no trace.
        None => stale_response::find(&read_trace(dir).ok()?, method),
    }
}

/// Writes the folder's `verdict.json`. A violation or a harness failure overrides the status of
/// `result`.
pub(in crate::suite) fn check_history(
    dir: &Path,
    result: &mut CaseResult,
    waiver: Option<Waiver>,
) -> Result<(), String> {
    let failed = |e: &dyn std::fmt::Display| format!("{}: {e}", dir.display());
    let verdict = judge(dir).map_err(|e| failed(&e))?;
    // A read-only copy of a folder can still be checked.
    if let Err(e) = std::fs::write(dir.join("verdict.json"), verdict.to_json()) {
        tracing::warn!("{}", failed(&e));
    }
    let is_server_case = result.method == SERVICE;
    let diagnosis = (!is_server_case)
        .then(|| diagnose(dir, &verdict, result))
        .flatten();
    let fix = diagnosis.as_ref().and_then(fixes::choose);
    result.fix = fix.map(|fix| fix.name.into());
    result.advice = fix.map(|fix| fix.text.into());
    result.failure = if is_server_case {
        server_failure::describe(dir, &verdict)
    } else {
        diagnosis.map(|diagnosis| diagnosis.failure)
    };
    // The disturbed request says nothing about a failure that points to another method.
    if (result.failure.as_ref()).is_none_or(|failure| failure.method != result.method) {
        result.source = None;
    }
    let is_passed = matches!(result.status, CaseStatus::Passed | CaseStatus::Failed);
    match verdict.outcome {
        Outcome::Violated => (result.status, result.reason) = (CaseStatus::Failed, String::new()),
        // A history without a grant counts as a harness failure, and the evidence says more.
        Outcome::HarnessFailure | Outcome::Malformed if has_failed(dir) || is_passed => {
            (result.status, result.reason) = (CaseStatus::Error, verdict.reason.clone());
        }
        _ if result.status == CaseStatus::Failed => result.status = CaseStatus::Passed,
        _ => {}
    }
    for note in notes(&verdict, waiver) {
        if !is_server_case && result.failure.is_none() && !result.notes.contains(&note) {
            result.notes.push(note);
        }
    }
    Ok(())
}

/// The note for a `step` of the wall clock. The attempt will be replaced, so the note keeps its
/// failure.
pub(in crate::suite) fn clock_step_note(step: &str, attempt: &CaseResult) -> String {
    match &attempt.failure {
        Some(failure) => {
            let headline = failure.headline();
            format!("During an attempt, {step}, so this failure does not count: {headline}")
        }
        None => format!("During an attempt, {step}."),
    }
}

/// Whether a worker or the harness failed during the case.
fn has_failed(dir: &Path) -> bool {
    run_file(dir).is_some_and(|run| run.failure.is_some())
}

fn notes(verdict: &VerdictFile, waiver: Option<Waiver>) -> Vec<String> {
    let violated = |check: &str| {
        verdict
            .checks
            .get(check)
            .is_some_and(|c| c.verdict == Verdict::Violated)
    };
    let waiver = waiver.filter(|waiver| waiver.checks.iter().any(|check| violated(check)));
    let note = if let Some(waiver) = waiver {
        waiver.note
    } else if violated(checks::LOST_UPDATE) {
        "A client that was paused past its lease overwrote another client's write. Every lease allows this. Only a fencing token that the store checks prevents it."
    } else if violated(checks::LEASE_OVERRUN) {
        "A client that was paused past its lease sent a late write, and the store rejected its fencing token. Your own store must check the token too."
    } else if violated(checks::DOUBLE_HOLDER_LIMIT) {
        "A client that was paused or disconnected still believed that it held the lock after another client had acquired it. No lock can prevent this."
    } else if violated(checks::LOST_EARLY) {
        "A client gave up a lease that was still valid."
    } else if violated(checks::HERD) {
        "A release wakes more than one waiter."
    } else {
        return Vec::new();
    };
    vec![note.into()]
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use fencepost_reports::suite::Trigger;

    use super::*;

    #[test]
    fn a_stall_becomes_the_trigger_in_the_result_and_in_the_folder() {
        for (stall_ms, trigger) in [(None, Trigger::OrdinaryUse), (Some(300), Trigger::Fault)] {
            let test = tempfile::tempdir().unwrap();
            let dir = test.path().join("case");
            std::fs::create_dir(&dir).unwrap();
            let mut evidence = Evidence::default();
            evidence.stall_ms = stall_ms;
            evidence.write(&dir).unwrap();
            let mut failure = Failure::new(checks::DOUBLE_HOLDER, "renew", String::new(), 0);
            failure.trigger = Some(Trigger::OrdinaryUse);
            let mut result = CaseResult::new("long-hold", String::new(), "renew");
            (result.folder, result.failure) = (Some("case".into()), Some(failure));

            count_stall_as_fault(test.path(), &mut result);

            let failure = result.failure.unwrap();
            assert_eq!(failure.trigger, Some(trigger));
            assert_eq!(failure.follows_stall, stall_ms.is_some());
            assert_eq!(Evidence::read(&dir).unwrap().trigger_at(0), trigger);
        }
    }
}
