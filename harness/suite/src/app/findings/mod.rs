//! Turns the saved folder of an attempt into its result, and explains why a program cannot be
//! tested. Both are pure functions of what was recorded.

mod judge;
#[cfg(test)]
mod tests;
pub(crate) mod unusable;

use std::path::Path;

use fencepost_findings::app::{APP, Cause};
use fencepost_findings::{CaseResult, CaseStatus, Evidence, Failure, json};

use self::judge::Verdict;
use super::cases::recording::{RECORDING_FILE, Recording};
use super::cases::reference::{REFERENCE_FILE, Reference};
use crate::engine::ledger::{Attempt, Violation};
use crate::engine::verdict::{ExamineError, apply_first_gap};

const BLIND: &str = "no lock ever turned a rival away, and the program makes the same changes in \
    every run, so no outcome could be wrong. Check that it obeys its lock, or state with --check \
    what must hold";

/// Checks the attempt in `dir` against the reference of its test.
pub(crate) fn examine(dir: &Path, planned: CaseResult) -> Result<Attempt, ExamineError> {
    let test = dir.ancestors().nth(2).unwrap_or(dir);
    let reference = json::read(&test.join(REFERENCE_FILE))?;
    let recording = json::read(&dir.join(RECORDING_FILE))?;
    Ok(attempt(
        planned,
        &recording,
        &Evidence::read(dir)?,
        &reference,
    ))
}

pub(super) fn attempt(
    mut outcome: CaseResult,
    recording: &Recording,
    evidence: &Evidence,
    reference: &Reference,
) -> Attempt {
    (outcome.evidence, outcome.limit) = (Some(evidence.tally()), None);
    apply_first_gap(&mut outcome, evidence);
    if outcome.status != CaseStatus::Passed {
        return Attempt::of(outcome);
    }

    let Some(verdict) = judge::judge(recording, reference) else {
        if reference.is_blind() && recording.plan.point().is_some() {
            (outcome.status, outcome.reason) = (CaseStatus::NotReached, BLIND.into());
        }
        return Attempt::of(outcome);
    };
    let failure = failure(&verdict, recording);

    let is_late_step = verdict.evidence.cause == Cause::LateStep;
    if verdict.is_limit && !(is_late_step && reference.rules.is_fenced) {
        outcome.limit = Some(Box::new(failure));
        return Attempt::of(outcome);
    }

    let mut result = outcome.clone();
    (result.status, result.failure) = (CaseStatus::Failed, Some(failure));
    result.advise(verdict.advice);
    let mut attempt = Attempt::of(outcome);
    attempt.violations.push(Violation {
        result,
        excuse: None,
    });
    attempt
}

fn failure(verdict: &Verdict, recording: &Recording) -> Failure {
    let evidence = &verdict.evidence;
    let last_mark = evidence.marks.iter().max();
    let time = last_mark
        .and_then(|line| recording.times.get(*line))
        .copied();

    Failure {
        fingerprint: Some(evidence.cause.to_string()),
        app: Some(Box::new(evidence.clone())),
        ..Failure::new(
            evidence.harm.name(),
            APP,
            verdict.explanation.clone(),
            time.unwrap_or_default(),
        )
    }
}
