//! Turns the saved folder of one attempt, which is one execution of a case, into an `Attempt` for
//! the ledger that collects them. It runs the checker on the history, and adds the failures that
//! the checker cannot see and the notes for the user.
//!
//! It also reads the attempt's evidence, which records a proof for each action that took place. An
//! action without a proof is called a gap, and an attempt with a gap does not pass.
//!
//! `check_again` repeats this work for a saved result, on behalf of `fencepost check`.

use std::path::Path;

use fencepost_checker::checks;
use fencepost_checker::judge::judge;
use fencepost_checker::verdict::{Outcome, Verdict, VerdictFile};
use fencepost_findings::file::write_whole;
use fencepost_findings::fingerprint;
use fencepost_history::Status;
use fencepost_history::names::names_connection_limit;
use fencepost_reports::suite::{
    CLIENT_CRASH, CaseResult, CaseStatus, Evidence, Failure, GapCause, GapKind, SERVICE, STORE,
    read_trace,
};

use super::ledger::{Attempt, Violation};
use super::{excuses, violations};
use crate::client::cases::Waiver;
use crate::client::findings::diagnosis::run_file;
use crate::client::findings::past::Past;
use crate::client::findings::{stale_response, stray_requests, waste};
use crate::store::findings as store_failure;

/// Checks the folder of an attempt. `planned` is the result to complete, which names and describes
/// the case. A `waiver` names checks that no client can satisfy in this case. If one of them is
/// violated, the result gets the waiver's note.
pub(crate) fn examine(
    dir: &Path,
    mut planned: CaseResult,
    waiver: Option<Waiver>,
) -> Result<Attempt, String> {
    let evidence = Evidence::read(dir).map_err(|e| e.to_string())?;
    planned.evidence = Some(evidence.tally_of(&planned.id));

    // The first gap decides why the case left something untested. A cause that is already recorded
    // stays, unless this machine cannot inject the fault.
    planned.gap_cause = match evidence.first_gap().map(|gap| gap.kind) {
        Some(GapKind::Unsupported) => Some(GapCause::Machine),
        Some(GapKind::Undeclared) => planned.gap_cause.or(Some(GapCause::Setup)),
        Some(GapKind::Suspect) => planned.gap_cause.or(Some(GapCause::Client)),
        _ => planned.gap_cause,
    };

    // The first gap also decides the status that the attempt has if it shows no violation.
    (planned.status, planned.reason) = match evidence.first_gap() {
        None => (CaseStatus::Passed, String::new()),
        Some(gap) => match gap.kind {
            GapKind::Impossible | GapKind::Suspect | GapKind::Unsupported | GapKind::Undeclared => {
                (CaseStatus::NotApplicable, gap.reason)
            }
            GapKind::Stuck => (CaseStatus::Unknown, gap.reason),
            _ => (CaseStatus::NotReached, gap.reason),
        },
    };

    check_history(dir, planned, &evidence, waiver)
}

/// Runs the checker, writes `verdict.json`, and builds the attempt. `outcome` is the attempt's
/// result if violations are ignored.
fn check_history(
    dir: &Path,
    mut outcome: CaseResult,
    evidence: &Evidence,
    waiver: Option<Waiver>,
) -> Result<Attempt, String> {
    let failed = |e: &dyn std::fmt::Display| format!("{}: {e}", dir.display());
    let verdict = judge(dir).map_err(|e| failed(&e))?;
    // A read-only copy of a folder can still be checked.
    if let Err(e) = write_whole(&dir.join("verdict.json"), verdict.to_json()) {
        tracing::warn!("{}", failed(&e));
    }

    // If the checker could not use the history, the attempt is an error. The exception is an
    // attempt that has a gap although no worker and no part of the harness failed. The checker
    // calls any history without a grant a harness failure, and the gap explains that better.
    let is_broken = matches!(
        verdict.outcome,
        Outcome::HarnessFailure | Outcome::Malformed
    );
    if is_broken && (has_failed(dir) || outcome.status == CaseStatus::Passed) {
        (outcome.status, outcome.reason) = (CaseStatus::Error, verdict.reason.clone());
    }

    if outcome.method == STORE {
        let violation = store_failure::find(dir, &verdict, evidence, &outcome);
        outcome.source = None;
        return Ok(Attempt {
            violations: Vec::from_iter(violation),
            ..Attempt::of(outcome)
        });
    }

    let is_server_case = outcome.method == SERVICE;
    let mut notes = notes(&verdict, waiver, is_server_case);
    let mut violations = violations::find(dir, verdict, evidence, &outcome);
    let unchecked = unchecked_failure(dir, &outcome, evidence, !violations.is_empty());
    violations.extend(unchecked.map(|failure| Violation {
        result: violations::failed(&outcome, failure, evidence),
        excuse: None,
    }));

    if violations.is_empty() {
        notes.extend(waste::note(dir, &outcome.id));
    }
    if is_server_case && has_met_connection_limit(dir) {
        notes.push(CONNECTION_LIMIT.into());
    }
    let steps = evidence.noise.clock_steps.iter().map(excuses::describe);
    notes.extend(steps.map(|step| format!("During an attempt, {step}.")));
    notes.retain(|note| !outcome.notes.contains(note));
    outcome.notes.extend(notes);

    // These two fields describe a failure, and each violation already has its own copy of them.
    outcome.source = None;
    outcome.includes.clear();
    Ok(Attempt {
        excuse: excuses::of_outcome(outcome.status, evidence),
        violations,
        ..Attempt::of(outcome)
    })
}

/// The clients of a server case all connect from one address.
const CONNECTION_LIMIT: &str = "A server refused connections, because the test's clients had reached its limit. Raise that limit, such as ZooKeeper's `maxClientCnxns`, so that all clients take part.";

/// Whether a client's error or a server's log names a limit of connections.
fn has_met_connection_limit(dir: &Path) -> bool {
    let trace = read_trace(dir).unwrap_or_default();
    trace.iter().any(|line| names_connection_limit(&line.text))
}

/// Finds a failure of a client case that the checker cannot see: a crash of the client, a late
/// response that it mistook for that of another request, or requests for a released grant.
fn unchecked_failure(
    dir: &Path,
    outcome: &CaseResult,
    evidence: &Evidence,
    has_violations: bool,
) -> Option<Failure> {
    if outcome.method == SERVICE {
        return None;
    }

    let method = &outcome.method;
    if let Some(crash) = evidence.crash.clone() {
        let output = Vec::from_iter(evidence.crash_output.iter().map(String::as_str));
        let mut failure = Failure::new(CLIENT_CRASH, method, crash.text, crash.time);
        failure.fingerprint = (!output.is_empty()).then(|| fingerprint::of_crash(&output, ""));
        return Some(failure);
    }

    // The trace is searched only for a case that has evidence and no other violation.
    if outcome.evidence.is_none() || has_violations {
        return None;
    }
    let trace = read_trace(dir).unwrap_or_default();
    stale_response::find(&trace, method)
        .or_else(|| stray_requests::find(&trace, &Past::read(dir, i64::MAX)))
}

/// Derives a saved result from its folder again, and likewise the case's further failures. `test`
/// is the folder of the test. A result without a folder stays as it is.
pub(crate) fn check_again(test: &Path, saved: &mut CaseResult) -> Result<(), String> {
    for further in &mut saved.further {
        check_again(test, further)?;
    }
    let Some(dir) = saved.dir(test) else {
        return Ok(());
    };

    // The earlier failure is removed, so that the case fails only if the new check finds one.
    let mut planned = saved.clone();
    (planned.failure, planned.fix, planned.advice) = (None, None, None);
    if planned.status == CaseStatus::Failed {
        planned.status = CaseStatus::Passed;
    }
    let mut attempt = match saved.evidence {
        Some(_) => examine(&dir, planned, None)?,
        // Earlier releases saved no evidence, and a scenario of `--thorough` has none.
        None => check_history(&dir, planned, &Evidence::default(), None)?,
    };
    if saved.evidence.is_some() && is_unfinished(&dir) {
        attempt.cut_short();
    }

    // Prefer the violation with the time and the check of the saved failure, and otherwise take the
    // first one. This works because `false` sorts before `true`.
    let identity = |case: &CaseResult| case.failure.as_ref().map(|f| (f.time, f.check.clone()));
    let found = attempt.violations.into_iter().map(|found| found.result);
    let same = found.min_by_key(|found| identity(found) != identity(saved));
    *saved = same.unwrap_or(attempt.outcome);
    Ok(())
}

/// Whether the attempt in `dir` was interrupted or killed before it reached its end.
pub(super) fn is_unfinished(dir: &Path) -> bool {
    run_file(dir).is_some_and(|run| matches!(run.status, Status::Running | Status::Interrupted))
}

/// Whether a worker or the harness failed during the case.
fn has_failed(dir: &Path) -> bool {
    run_file(dir).is_some_and(|run| run.failure.is_some())
}

/// At most one note about a violated check that need not fail the case, such as a late write that
/// no lock can prevent. The first rule that applies wins, and only the first three apply to server
/// cases.
fn notes(verdict: &VerdictFile, waiver: Option<Waiver>, is_server_case: bool) -> Vec<String> {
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
    } else if violated(checks::STALE_FENCE_ACCEPTED) {
        "The store accepted the token of a client whose lease had ended. Only the store can prevent this."
    } else if is_server_case {
        return Vec::new();
    } else if violated(checks::LEASE_OVERRUN) {
        "A client that was paused past its lease sent a late write, and Fencepost's store rejected its fencing token. That tests the lock's tokens, and no store of yours."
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
