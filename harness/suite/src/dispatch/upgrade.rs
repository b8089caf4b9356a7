//! Examines the cases that older releases saved without evidence, so that they keep their results.
//! A scenario of `--thorough` has no evidence either.

use std::path::Path;

use fencepost_reports::suite::{CaseResult, Evidence, STALE_RESPONSE, STRAY_REQUESTS};

use crate::engine::ledger::Attempt;
use crate::engine::verdict::{self, ExamineError, Findings};

/// Checks only the history in `dir`. The case keeps its saved status unless that history fails.
pub(super) fn examine_without_evidence(
    dir: &Path,
    saved: CaseResult,
    findings: Findings,
) -> Result<Attempt, ExamineError> {
    let evidence = Evidence::default();
    let mut attempt = findings(verdict::check_history(dir, saved, &evidence)?);

    attempt.violations.retain_mut(|violation| {
        let Some(failure) = &mut violation.result.failure else {
            return true;
        };
        // Only the evidence shows what has triggered a failure.
        (failure.trigger, failure.chance) = (None, None);
        // Those releases did not search the trace.
        ![STALE_RESPONSE, STRAY_REQUESTS].contains(&failure.check.as_str())
    });
    Ok(attempt)
}
