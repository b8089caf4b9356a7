//! Turns the saved folder of one attempt, which is one execution of a case, into an `Attempt` for
//! the ledger that collects them. It runs the checker on the history, and passes the verdict to the
//! case's subject, which finds the failures and the notes for the user.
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
use fencepost_history::{RunFile, Status, saved};
use fencepost_reports::suite::{CaseResult, CaseStatus, Evidence, GapCause, GapKind};

use super::excuses;
use super::ledger::{Attempt, Violation};

/// Checks that no client can satisfy in a case, and the note that replaces their violation.
#[derive(Clone, Copy)]
pub(crate) struct Waiver {
    pub checks: &'static [&'static str],
    pub note: &'static str,
}

/// An attempt whose history the checker has examined.
pub(crate) struct Checked<'a> {
    /// The attempt's folder.
    pub dir: &'a Path,
    pub verdict: VerdictFile,
    pub evidence: &'a Evidence,
    /// The attempt's result if violations are ignored.
    pub outcome: CaseResult,
    waiver: Option<Waiver>,
}

/// A subject's function that finds the failures and the notes of a checked attempt.
pub(crate) type Findings = fn(Checked<'_>) -> Attempt;

impl Checked<'_> {
    /// Whether the checker has found `check` violated, even if the case tolerates that.
    pub(crate) fn violates(&self, check: &str) -> bool {
        let result = self.verdict.checks.get(check);
        result.is_some_and(|result| result.verdict == Verdict::Violated)
    }

    /// A note about a violated check that need not fail the case, such as a late write that no lock
    /// can prevent. The first rule that applies wins.
    pub(crate) fn tolerance_note(&self) -> Option<&'static str> {
        let is_used = |waiver: &Waiver| waiver.checks.iter().any(|check| self.violates(check));
        let note = if let Some(waiver) = self.waiver.filter(is_used) {
            waiver.note
        } else if self.violates(checks::LOST_UPDATE) {
            "A client that was paused past its lease overwrote another client's write. Every lease allows this. Only a fencing token that the store checks prevents it."
        } else if self.violates(checks::STALE_FENCE_ACCEPTED) {
            "The store accepted the token of a client whose lease had ended. Only the store can prevent this."
        } else {
            return None;
        };
        Some(note)
    }
}

/// Checks the folder of an attempt. `planned` is the result to complete, which names and describes
/// the case. A `waiver` names checks that no client can satisfy in this case. If one of them is
/// violated, the result gets the waiver's note.
pub(crate) fn examine(
    dir: &Path,
    mut planned: CaseResult,
    waiver: Option<Waiver>,
    findings: Findings,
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

    check_history(dir, planned, &evidence, waiver, findings)
}

/// Runs the checker, writes `verdict.json`, and builds the attempt. `outcome` is the attempt's
/// result if violations are ignored.
fn check_history(
    dir: &Path,
    mut outcome: CaseResult,
    evidence: &Evidence,
    waiver: Option<Waiver>,
    findings: Findings,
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

    Ok(findings(Checked {
        dir,
        verdict,
        evidence,
        outcome,
        waiver,
    }))
}

/// Builds the attempt from what a subject has found in it, and adds the notes and the excuse that
/// noise calls for. `outcome` is the attempt's result if violations are ignored.
pub(crate) fn conclude(
    mut outcome: CaseResult,
    evidence: &Evidence,
    violations: Vec<Violation>,
    mut notes: Vec<String>,
) -> Attempt {
    let steps = evidence.noise.clock_steps.iter().map(excuses::describe);
    notes.extend(steps.map(|step| format!("During an attempt, {step}.")));
    notes.retain(|note| !outcome.notes.contains(note));
    outcome.notes.extend(notes);

    // These two fields describe a failure, and each violation already has its own copy of them.
    outcome.source = None;
    outcome.includes.clear();
    Attempt {
        excuse: excuses::of_outcome(outcome.status, evidence),
        violations,
        ..Attempt::of(outcome)
    }
}

/// Derives a saved result from its folder again, and likewise the case's further failures. `test`
/// is the folder of the test. A result without a folder stays as it is.
pub(crate) fn check_again(
    test: &Path,
    saved: &mut CaseResult,
    findings: Findings,
) -> Result<(), String> {
    for further in &mut saved.further {
        check_again(test, further, findings)?;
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
        Some(_) => examine(&dir, planned, None, findings)?,
        // Earlier releases saved no evidence, and a scenario of `--thorough` has none.
        None => check_history(&dir, planned, &Evidence::default(), None, findings)?,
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

/// Reads the `run.json` in `dir`, which describes the lock and how the attempt ended.
pub(super) fn run_file(dir: &Path) -> Option<RunFile> {
    RunFile::parse(&saved::read_text(&dir.join("run.json")).ok()?).ok()
}
