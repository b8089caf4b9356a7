//! Turns the saved folder of one attempt, which is one execution of a case, into an `Attempt` for
//! the ledger that collects them. It serves the subjects whose clients are workers, and whose
//! attempts therefore have a history and a `run.json`.
//!
//! The checker alone decides which violations of the history count. Its verdict goes to the case's
//! subject, which describes them, and adds the notes for the user.
//!
//! The attempt's evidence records a proof for each action that took place. An action without a
//! proof is called a gap, and an attempt with a gap does not pass.

use std::path::{Path, PathBuf};

use fencepost_checker::checks;
use fencepost_checker::judge::{JudgeError, Judged, judge_in_full};
use fencepost_checker::verdict::{Outcome, Verdict, VerdictFile};
use fencepost_findings::ReportError;
use fencepost_findings::file::write_whole;
use fencepost_history::{RunFile, Status};
use fencepost_reports::suite::{CaseResult, CaseStatus, Evidence, GapCause, GapKind};

use super::excuses;
use super::ledger::{Attempt, Violation};

/// Why the folder of an attempt cannot be examined.
#[derive(Debug, thiserror::Error)]
pub enum ExamineError {
    #[error(transparent)]
    File(#[from] ReportError),
    #[error("{}: {source}", dir.display())]
    History { dir: PathBuf, source: JudgeError },
}

/// An attempt whose history the checker has examined.
pub(crate) struct Checked<'a> {
    /// The attempt's folder.
    pub dir: &'a Path,
    pub run: RunFile,
    pub verdict: VerdictFile,
    pub evidence: &'a Evidence,
    /// The attempt's result if violations are ignored.
    pub outcome: CaseResult,
}

/// A subject's function that finds the failures and the notes of a checked attempt.
pub(crate) type Findings = fn(Checked<'_>) -> Attempt;

impl Checked<'_> {
    /// Whether the checker has found `check` violated, even if the case tolerates that.
    pub(crate) fn violates(&self, check: &str) -> bool {
        let result = self.verdict.checks.get(check);
        result.is_some_and(|result| result.verdict == Verdict::Violated)
    }

    /// A note about a late write, which no lock can prevent.
    pub(crate) fn late_write_note(&self) -> Option<&'static str> {
        let note = if self.violates(checks::LOST_UPDATE) {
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
/// the case.
pub(crate) fn examine(
    dir: &Path,
    mut planned: CaseResult,
    findings: Findings,
) -> Result<Attempt, ExamineError> {
    let evidence = Evidence::read(dir)?;
    planned.evidence = Some(evidence.tally_of(&planned.id));
    apply_first_gap(&mut planned, &evidence);

    let checked = check_history(dir, planned, &evidence)?;
    let is_unfinished = matches!(checked.run.status, Status::Running | Status::Interrupted);
    let mut attempt = findings(checked);
    if is_unfinished {
        attempt.cut_short();
    }
    Ok(attempt)
}

/// Sets the status that an attempt has if it shows no violation.
pub(crate) fn apply_first_gap(planned: &mut CaseResult, evidence: &Evidence) {
    // The first gap decides why the case left something untested. A cause that is already recorded
    // stays, unless this machine cannot inject the fault.
    planned.gap_cause = match evidence.first_gap().map(|gap| gap.kind) {
        Some(GapKind::Unsupported) => Some(GapCause::Machine),
        Some(GapKind::Undeclared) => planned.gap_cause.or(Some(GapCause::Setup)),
        Some(GapKind::Suspect) => planned.gap_cause.or(Some(GapCause::Client)),
        _ => planned.gap_cause,
    };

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
}

/// Runs the checker, and writes `verdict.json`. `outcome` is the attempt's result if violations are
/// ignored.
pub(crate) fn check_history<'a>(
    dir: &'a Path,
    mut outcome: CaseResult,
    evidence: &'a Evidence,
) -> Result<Checked<'a>, ExamineError> {
    let judged = judge_in_full(dir, &mut ()).map_err(|source| ExamineError::History {
        dir: dir.into(),
        source,
    });
    let Judged { run, verdict, .. } = judged?;

    // A read-only copy of a folder can still be checked.
    if let Err(e) = write_whole(&dir.join("verdict.json"), verdict.to_json()) {
        tracing::warn!("{}: {e}", dir.display());
    }

    // If the checker could not use the history, the attempt is an error. The exception is an
    // attempt that has a gap although no worker and no part of the harness failed. The checker
    // calls any history without a grant a harness failure, and the gap explains that better.
    let is_broken = matches!(
        verdict.outcome,
        Outcome::HarnessFailure | Outcome::Malformed
    );
    if is_broken && (run.failure.is_some() || outcome.status == CaseStatus::Passed) {
        (outcome.status, outcome.reason) = (CaseStatus::Error, verdict.reason.clone());
    }

    Ok(Checked {
        dir,
        run,
        verdict,
        evidence,
        outcome,
    })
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
