//! Derives the results of a saved test from its folder, which may hold cases of any subject.

use std::path::Path;

use fencepost_findings::app::APP;
use fencepost_reports::suite::{CaseResult, EVIDENCE_FILE, Results, SERVICE, STORE};

use super::upgrade;
use crate::engine::ledger::Attempt;
use crate::engine::verdict::{self, ExamineError, Findings};
use crate::{app, client, engine, servers, store};

/// Checks every case of a saved test again.
///
/// # Errors
/// If the folder or one of its cases cannot be read.
pub fn check_again(dir: &Path) -> Result<Results, ExamineError> {
    let mut results = Results::read(dir)?;
    for case in &mut results.cases {
        engine::salvage::check_again(dir, case, examine)?;
    }
    Ok(results)
}

/// Rebuilds the results of the unfinished test in `dir`. Returns `None` if no case had started.
pub fn salvage(dir: &Path) -> Option<Results> {
    engine::salvage::salvage(dir, examine)
}

/// The failed result of the attempt in `dir`, which may rest on its evidence or its trace instead
/// of its history. Returns `None` if the attempt has not failed, or if `dir` is no attempt of a
/// test.
///
/// # Errors
/// If the attempt's files cannot be read.
pub fn failure_of_attempt(dir: &Path) -> Result<Option<CaseResult>, ExamineError> {
    // An attempt that was killed before its first fault has saved no evidence.
    let has_evidence = dir.join(EVIDENCE_FILE).exists();
    let Some(mut planned) = engine::salvage::planned(dir).filter(|_| has_evidence) else {
        return Ok(None);
    };

    planned.evidence.get_or_insert_default();
    let violations = examine(dir, planned)?.violations;
    Ok(violations.into_iter().next().map(|found| found.result))
}

/// The findings of the saved attempt in `dir`. The case's `method` identifies its subject.
fn examine(dir: &Path, planned: CaseResult) -> Result<Attempt, ExamineError> {
    let findings: Findings = match planned.method.as_str() {
        APP => return app::findings::examine(dir, planned),
        STORE => store::findings::examine,
        SERVICE => servers::findings::examine,
        _ => client::findings::examine,
    };

    if planned.evidence.is_some() {
        verdict::examine(dir, planned, findings)
    } else {
        upgrade::examine_without_evidence(dir, planned, findings)
    }
}
