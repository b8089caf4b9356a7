//! Adds the runs that accompany a test to its results, as one case each. The runs are a batch in
//! the subfolder `server/` of the test.

use std::path::Path;

use fencepost_checker::checks::told;
use fencepost_checker::verdict::{Outcome, VerdictFile};
use fencepost_findings::file::write_whole;
use fencepost_findings::run::examine;
use fencepost_reports::row::{Came, Not, Planned, Row};
use fencepost_reports::suite::{
    ALL_FAULTS, CaseResult, CaseStatus, Failure, GapCause, Results, SERVICE, TRACE_FILE, TraceLine,
};
use fencepost_systems::scenario;

use super::file::rows_of;

/// The prefix of the id of each such case. It also names the folder of the batch.
pub(crate) const PREFIX: &str = "server/";
pub(crate) const BATCH_FILE: &str = "ci.json";

/// Checks the runs in the folder of a test, and replaces their cases in `results`. A finding that
/// was known stays known.
///
/// # Errors
/// If the batch or one of its runs cannot be read.
pub(crate) fn add(test: &Path, mut results: Results) -> Result<Results, String> {
    let file = test.join(PREFIX).join(BATCH_FILE);
    let has_run = |case: &CaseResult| case.id.starts_with(PREFIX) && case.folder.is_some();
    if !file.exists() && !results.cases.iter().any(has_run) {
        return Ok(results);
    }

    let earlier = results.clone();
    results.cases.retain(|case| !case.id.starts_with(PREFIX));
    for row in rows_of(&file)? {
        let mut case = case_of(test, row)?;
        let old = earlier.cases.iter().find(|old| old.id == case.id);
        let known = |new: &CaseResult| {
            let check =
                |case: &CaseResult| case.failure.as_ref().map(|f| (f.check.clone(), f.time));
            let same = old?.with_further().find(|old| check(old) == check(new));
            same.or(old)?.known.clone()
        };

        case.known = known(&case);
        for further in &mut case.further {
            further.known = known(further);
        }
        case.put_new_failure_first();
        results.cases.push(case);
    }
    Ok(results)
}

/// The case of a run that has not been made.
pub(crate) fn planned_case(planned: &Planned) -> CaseResult {
    let id = format!("{PREFIX}{}", planned.run);
    let about = scenario::builtin(&planned.scenario)
        .and_then(|_| scenario::find(&planned.scenario).ok())
        .map(|scenario| scenario.about);
    let about =
        about.unwrap_or("Clients share locks while random faults of every kind overlap.".into());

    let mut case = CaseResult::new(&id, about, "server");
    case.repeat = [vec!["fencepost".into()], planned.command()].concat();
    case.is_searched = id == ALL_FAULTS;
    case
}

/// The case of one run in the folder of a test.
pub(crate) fn case_of(test: &Path, mut row: Row) -> Result<CaseResult, String> {
    let mut case = planned_case(&row.planned);
    let mut failures = Vec::new();

    // Only a run that reached its checks has a history.
    case.folder = (!row.checks.is_empty()).then(|| case.id.clone());
    if let Some(dir) = case.dir(test) {
        let (judged, run) =
            examine(&dir, &mut ()).map_err(|e| format!("{}: {e}", dir.display()))?;
        let verdict = judged.verdict;
        failures.extend(first_violation(&dir, &verdict, &case.method));
        if case.id == ALL_FAULTS {
            failures = distinct_violations(&run);
        }
        // The batch knows why it interrupted a run, and the folder does not.
        if verdict.outcome != Outcome::Interrupted {
            (row.outcome, row.reason) = (Came::Judged(verdict.outcome), verdict.reason);
        }
    }

    case.status = status(row.outcome);
    case.gap_cause = gap_cause(&case.id, row.outcome);
    if !matches!(case.status, CaseStatus::Passed | CaseStatus::Failed) {
        case.reason = row.reason;
    }
    let retries = row.failed_before.iter();
    let retries = retries.map(|why| format!("It was repeated after a harness failure: {why}"));
    let notes = row.undemanded.into_iter().chain(retries);
    case.notes = notes.map(|note| format!("{}: {note}", case.id)).collect();

    let mut failed = failures.into_iter().map(|failure| CaseResult {
        failure: Some(failure),
        ..case.clone()
    });
    let mut first = failed.next().unwrap_or_else(|| case.clone());
    first.further = failed.collect();
    Ok(first)
}

/// The distinct violations of the run under all faults. That run has every kind of fault, so
/// an entry of any server case may accept it.
fn distinct_violations(run: &Results) -> Vec<Failure> {
    let mut failures: Vec<Failure> = Vec::new();
    for mut failure in run
        .findings()
        .concat()
        .iter()
        .filter_map(|case| case.failure.clone())
    {
        failure.fault = None;
        failure.method = SERVICE.into();
        if !failure.is_crash() {
            failure.fingerprint = None;
        }

        let is_same = |other: &Failure| {
            other.key() == failure.key() && other.fingerprint == failure.fingerprint
        };
        if !failures.iter().any(is_same) {
            failures.push(failure);
        }
    }
    failures
}

/// The run under all faults has only those that the machine can inject, unlike a fixed scenario.
fn gap_cause(id: &str, outcome: Came) -> Option<GapCause> {
    match outcome {
        Came::Judged(Outcome::FaultNotApplied) if id == ALL_FAULTS => Some(GapCause::NotReached),
        Came::Judged(Outcome::FaultNotApplied) => Some(GapCause::Machine),
        _ => None,
    }
}

fn status(outcome: Came) -> CaseStatus {
    match outcome {
        Came::Judged(Outcome::AsExpected) => CaseStatus::Passed,
        Came::Judged(Outcome::Violated) => CaseStatus::Failed,
        Came::Judged(Outcome::FaultNotApplied) | Came::Not(Not::Applicable) => {
            CaseStatus::NotApplicable
        }
        Came::Judged(Outcome::Interrupted) | Came::Not(Not::Run) => CaseStatus::NotReached,
        Came::Judged(Outcome::Unknown | Outcome::NotSeen) => CaseStatus::Unknown,
        Came::Judged(Outcome::HarnessFailure | Outcome::Malformed) => CaseStatus::Error,
    }
}

/// Returns the unexpected violation, if there is one, and writes its steps as the case's trace.
fn first_violation(dir: &Path, verdict: &VerdictFile, method: &str) -> Option<Failure> {
    let checks = verdict.named();
    let (name, check) = told(checks).into_iter().find(|(_, c)| !c.as_expected())?;
    let trace = TraceLine::of_story(&check.story);
    let end = trace.last().map_or(i64::MAX, |line| line.time);

    let lines = (trace.iter()).map(|line| format!("{}\n", serde_json::json!(line)));
    let path = dir.join(TRACE_FILE);
    // A read-only copy of a folder can still be checked.
    if let Err(e) = write_whole(&path, lines.collect::<String>()) {
        tracing::warn!("{}: {e}", path.display());
    }
    Some(Failure::new(name, method, check.reason.clone(), end))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_run_that_has_not_finished_keeps_its_test_from_passing() {
        let test = tempfile::tempdir().unwrap();
        let planned = Planned {
            run: "leader-kill".into(),
            ..Planned::default()
        };
        let runs = test.path().join(PREFIX);
        let file = serde_json::json!({"format": 1, "planned": [planned], "rows": []});
        std::fs::create_dir(&runs).unwrap();
        std::fs::write(runs.join(BATCH_FILE), file.to_string()).unwrap();
        let mut results = Results::default();
        let passed = results
            .cases
            .push_mut(CaseResult::new("renew", String::new(), "renew"));
        (passed.status, passed.evidence) = (CaseStatus::Passed, Some(Default::default()));

        let results = add(test.path(), results).unwrap();

        assert_eq!(results.outcome(), Outcome::FaultNotApplied);
        assert!(results.reason().starts_with("server/leader-kill: "));
    }

    #[test]
    fn the_machine_is_not_blamed_for_a_fault_that_was_tried_without_effect() {
        let not_applied = Came::Judged(Outcome::FaultNotApplied);
        let cause = |id| gap_cause(id, not_applied).unwrap();
        assert_eq!(cause(ALL_FAULTS), GapCause::NotReached);
        assert_eq!(cause("server/minority-partition"), GapCause::Machine);
    }

    #[test]
    fn only_a_run_that_came_out_as_expected_passes() {
        for outcome in Outcome::ALL {
            let passed = status(Came::Judged(*outcome)) == CaseStatus::Passed;
            assert_eq!(passed, *outcome == Outcome::AsExpected, "{outcome:?}");
        }
    }
}
