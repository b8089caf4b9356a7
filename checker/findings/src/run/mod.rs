//! Derives the findings of a run from its folder. A run is one case, whose further cases are its
//! gaps (docs/guides/results.md).

mod attribution;
mod mechanisms;
#[cfg(test)]
mod tests;
mod violations;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use fencepost_checker::checks;
use fencepost_checker::fold::{Fold, Seen};
use fencepost_checker::judge::{JudgeError, Judged, Observer, judge_in_full};
use fencepost_checker::store::StoreOp;
use fencepost_checker::verdict::{Expected, Verdict, VerdictFile};
use fencepost_history::body::Body;
use fencepost_history::{Event, Milestone};

use crate::fingerprint;
use crate::incident::name_of;
use crate::results::{CaseResult, CaseStatus, RUN, Results, RunSummary};

/// Checks a run folder, and returns its findings. Nothing is written, and no finding is known.
///
/// # Errors
/// As [`fencepost_checker::judge::judge`].
pub fn of_folder(folder: &Path) -> Result<Results, JudgeError> {
    Ok(examine(folder, &mut ())?.1)
}

/// Like [`of_folder`], with an observer. It also returns what the checker found.
///
/// # Errors
/// As [`fencepost_checker::judge::judge`].
pub fn examine(
    folder: &Path,
    observer: &mut dyn Observer,
) -> Result<(Judged, Results), JudgeError> {
    let mut notes = Notes {
        observer,
        crashes: BTreeMap::new(),
        situations: None,
    };
    let mut judged = judge_in_full(folder, &mut notes)?;

    let occurrences = violations::without_consequences(&mut judged, &notes.crashes);
    let situations = notes.situations.unwrap_or_default();
    let failures = attribution::by_fault(occurrences, &judged, &situations);

    let mut results = Results::new(judged.run.command.clone(), judged.run.system.clone());
    results.store.clone_from(&judged.run.store.own);
    let mut passed = CaseResult::new(RUN, judged.run.name.clone(), RUN);
    passed.status = CaseStatus::Passed;
    passed.repeat.clone_from(&results.command);
    // Which violations occur depends on timing, so no earlier run can have listed them.
    passed.is_searched = true;
    let mut failed = failures.into_iter().map(|failure| CaseResult {
        status: CaseStatus::Failed,
        failure: Some(failure),
        ..passed.clone()
    });
    let mut case = failed.next().unwrap_or_else(|| passed.clone());
    case.further = failed.collect();
    results.cases.push(case);
    results.cases.extend(gaps(&judged.verdict));

    let faults = judged.observed.fold.faults.all.iter();
    results.run = Some(RunSummary {
        otherwise: judged.otherwise.0,
        reason: judged.otherwise.1.clone(),
        faults: faults.filter(|f| f.sure.is_some()).map(name_of).collect(),
    });
    Ok((judged, results))
}

/// One case for each thing that the run should have tested, and did not.
fn gaps(verdict: &VerdictFile) -> Vec<CaseResult> {
    let gap = |name: &str, reason: &str| {
        let mut case = CaseResult::new(&format!("{RUN}/{name}"), String::new(), RUN);
        case.reason = reason.into();
        case
    };
    let mut gaps = Vec::new();

    for (name, check) in &verdict.checks {
        if check.as_expected() {
            continue;
        }
        match check.verdict {
            // An expected violation did not occur, and accepting a gap must not hide that.
            Verdict::Holds => return Vec::new(),
            Verdict::Unknown if name != checks::COVERAGE => {
                gaps.push(gap(&format!("check/{name}"), &check.reason));
            }
            _ => {}
        }
    }

    if let Some(coverage) = verdict.checks.get(checks::COVERAGE) {
        let untested = coverage.details.untested.iter();
        let counts = |name: &str| coverage.expected != Expected::Any || name.starts_with("fault");
        let untested = untested.filter(|untested| counts(&untested.name));
        gaps.extend(untested.map(|untested| gap(&untested.name, &untested.reason)));
    }
    gaps
}

/// Collects what the findings need from the history, and passes everything on.
struct Notes<'a> {
    observer: &'a mut dyn Observer,
    /// The fingerprint of each server's exit, by its event.
    crashes: BTreeMap<u64, String>,
    /// The time from the start of the first situation to the end of the last.
    situations: Option<Range<i64>>,
}

impl Observer for Notes<'_> {
    fn store(&mut self, op: &StoreOp) {
        self.observer.store(op);
    }

    fn event(&mut self, event: &Event, seen: &Seen, fold: &Fold) {
        if let Body::NodeExit(exit) = &seen.said {
            self.crashes.insert(event.index, fingerprint::of_exit(exit));
        }

        let end = match Milestone::of(event) {
            // A run that stops early records no end.
            Some(Milestone::SituationBegan { .. }) => Some(i64::MAX),
            Some(Milestone::SituationEnded { .. }) => Some(event.time),
            _ => None,
        };
        if let Some(end) = end {
            self.situations.get_or_insert(event.time..end).end = end;
        }

        self.observer.event(event, seen, fold);
    }
}
