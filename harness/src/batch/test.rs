//! Lets a batch include `fencepost test` alongside its scenarios, under the names `test`,
//! `test-thorough` and `test-servers`. This module plans such a run, and turns its `test.json` into
//! one row of the batch's results.

use std::path::{Path, PathBuf};

use fencepost_checker::checks::plural;
use fencepost_checker::exit;
use fencepost_checker::verdict::{Outcome, Verdict};
use fencepost_reports::row::{Came, Planned, PlannedTest, Row, UNTESTED};
use fencepost_reports::suite::{self, CaseResult, CaseStatus, RESULTS_FILE, Results};

use super::folder;

/// The name that stands for `fencepost test` in a list of scenarios.
pub(crate) const NAME: &str = "test";
/// The name that stands for `fencepost test --thorough`.
pub(crate) const THOROUGH: &str = "test-thorough";

/// The approximate duration of `fencepost test`, in leases. It also extends the run's timeout.
const LEASES: u64 = 30;
const LEASES_THOROUGH: u64 = 180;
const LEASES_OF_SERVERS: u64 = 1800;

pub(crate) fn is_named(word: &str) -> bool {
    [NAME, THOROUGH, Planned::SERVER_TEST].contains(&word)
}

/// Plans the test that `name` stands for.
///
/// # Errors
/// If `worker` is not a command line, or `ttl` is not a duration.
pub(crate) fn planned(
    name: &str,
    system: &str,
    worker: Option<&str>,
    ttl: Option<&str>,
) -> Result<Planned, String> {
    let split = |line| match shlex::split(line) {
        None => Err(format!("worker {line:?} has an unclosed quote")),
        Some(words) if words.is_empty() => Err("a worker is empty; give its command line".into()),
        Some(words) => Ok(words),
    };
    let lease = fencepost_history::units::duration(ttl.unwrap_or("1s"))
        .map_err(|e| format!("`ttl` must be a duration: {e}"))?;
    let thorough = name == THOROUGH;
    let leases = match name {
        THOROUGH => LEASES_THOROUGH,
        Planned::SERVER_TEST => LEASES_OF_SERVERS,
        _ => LEASES,
    };
    Ok(Planned {
        system: system.into(),
        scenario: name.into(),
        found_by: name.into(),
        worker: worker.map(Into::into),
        lasts: lease.as_secs().max(1).saturating_mul(leases),
        test: Some(PlannedTest {
            thorough,
            ttl: ttl.map(Into::into),
            worker: worker.map(split).transpose()?.unwrap_or_default(),
            ..PlannedTest::default()
        }),
        ..Planned::default()
    })
}

/// How many cases the test in `dir` has started, including repeats.
pub(super) fn progress(dir: &Path) -> usize {
    let count = |folder| std::fs::read_dir(dir.join(folder)).map_or(0, Iterator::count);
    count("cases") + count("server")
}

/// The batch's result row for the test in `dir`, or `None` if `dir` has no `test.json`.
pub(super) fn row(planned: &Planned, dir: &Path) -> Option<Row> {
    if !dir.join(RESULTS_FILE).exists() {
        return None;
    }
    Some(match Results::read(dir) {
        Ok(results) => {
            // A single case has one verdict, which also shows the consequences of its finding.
            let verdict = only_case(&results, dir).and_then(|case| folder::verdict(&case).ok());
            let mut row = row_of(planned, results);
            let checks = verdict.into_iter().flat_map(|verdict| verdict.checks);
            row.checks
                .extend(checks.map(|(name, check)| (name, check.verdict)));
            row
        }
        Err(e) => Row::new(
            planned,
            Came::Judged(Outcome::HarnessFailure),
            e.to_string(),
        ),
    })
}

/// The run folder of the test in `dir`, if the test ran a single case.
fn only_case(results: &Results, dir: &Path) -> Option<PathBuf> {
    match &results.cases[..] {
        [case] => case.dir(dir),
        _ => None,
    }
}

/// Describes the first of these cases that is not accepted, and counts the others.
fn first_of<'a>(cases: impl Iterator<Item = &'a CaseResult>) -> Option<String> {
    let mut cases = cases.filter(|case| case.known.is_none());
    let case = cases.next()?;
    let reason = match &case.failure {
        Some(failure) => format!("{}: {}", failure.check, failure.explanation),
        None => case.reason.clone(),
    };
    Some(match cases.count() {
        0 => format!("{}: {reason}", case.id),
        more => format!("{} and {more} more: {reason}", case.id),
    })
}

fn row_of(planned: &Planned, results: Results) -> Row {
    let first = |status| first_of(results.with_status(status));
    let must_fail = planned.test.as_ref().is_some_and(|test| test.must_fail);
    let (outcome, reason) = match results.exit_code() {
        exit::OK if must_fail => (Outcome::NotSeen, Some("the test passed".into())),
        exit::VIOLATED if must_fail => (Outcome::AsExpected, None),
        exit::OK => {
            let known = results.findings().len() as u64;
            (
                Outcome::AsExpected,
                (known > 0).then(|| plural(known, "known finding")),
            )
        }
        exit::NOT_SEEN => {
            let stale = results.stale_known.join("; ");
            (
                Outcome::NotSeen,
                Some(format!("a known finding no longer occurs: {stale}")),
            )
        }
        exit::VIOLATED => (Outcome::Violated, first(CaseStatus::Failed)),
        exit::INTERRUPTED => (Outcome::Interrupted, Some("the test was stopped".into())),
        exit::HARNESS => (
            Outcome::HarnessFailure,
            results.failure.clone().or_else(|| first(CaseStatus::Error)),
        ),
        exit::NOT_APPLIED => (Outcome::FaultNotApplied, first_of(results.missed())),
        _ => (
            Outcome::Unknown,
            first(CaseStatus::Unknown).or_else(|| Some("no case passed".into())),
        ),
    };
    let mut row = Row::new(planned, Came::Judged(outcome), reason.unwrap_or_default());
    let gaps = results.describe_gaps().into_iter();
    row.undemanded
        .extend(gaps.map(|gap| format!("{UNTESTED}{gap}")));
    let new = results
        .cases
        .into_iter()
        .filter(|case| case.known.is_none());
    let failures = new.filter_map(|case| case.failure);
    row.checks = failures.map(|f| (f.check, Verdict::Violated)).collect();
    row.figures.version = Some(results.lock.version.clone());
    (row.promises, row.own_store) = (Some(results.lock), results.store);
    row
}

/// The row of a test that was killed after it had found a violation. Running it again could hide
/// that finding.
pub(super) fn left_behind(planned: &Planned, dir: &Path) -> Option<Row> {
    if let Some(row) = row(planned, dir) {
        return Some(row).filter(Row::is_final);
    }
    let salvaged = fencepost_suite::salvage(dir);
    if let Some(results) = salvaged
        .as_ref()
        .filter(|r| r.exit_code() == exit::VIOLATED)
    {
        let mut row = row_of(planned, results.clone());
        row.reason += " (the test was killed before it finished)";
        if let Err(e) = suite::write(dir, results) {
            row.reason += &format!("; its report: {e}");
        }
        return Some(row);
    }
    // The scenarios of `--thorough` and the cases of earlier releases have only their verdicts.
    let groups = ["server"]
        .into_iter()
        .chain(salvaged.is_none().then_some("cases"));
    let cases = groups
        .flat_map(|group| dir.join(group).read_dir())
        .flatten()
        .flatten();
    let violation = |case: std::fs::DirEntry| {
        let verdict = folder::verdict(&case.path()).ok()?;
        (verdict.outcome == Outcome::Violated).then(|| (case.path(), verdict.reason))
    };
    let (case, reason) = cases.filter_map(violation).min()?;
    let case = case.strip_prefix(dir).unwrap_or(&case).display();
    let reason = format!("{case}: {reason} (the test was killed before it finished)");
    Some(Row::new(planned, Came::Judged(Outcome::Violated), reason))
}

/// The text that `fencepost test` prints for this run, or `None` if it is not a finished test.
pub(crate) fn text(planned: &Planned, batch: &Path) -> Option<String> {
    let dir = batch.join(&planned.run);
    Some(suite::text(&dir, &Results::read(&dir).ok()?))
}

/// The arguments of `fencepost` that repeat the first failed case, if this run is a test with one.
pub(crate) fn repeat_finding(planned: &Planned, batch: &Path) -> Option<Vec<String>> {
    let results = Results::read(&batch.join(&planned.run)).ok()?;
    let case = results.new_failures().next()?;
    Some(case.repeat.get(1..)?.to_vec())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_history::run::Facts;
    use fencepost_reports::suite::CaseResult;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_reserved_names_are_not_scenarios() {
        for name in [NAME, THOROUGH] {
            assert!(fencepost_systems::scenario::find(name).is_err(), "{name}");
        }
    }

    #[test]
    fn a_row_has_the_exit_code_of_its_test() {
        for (status, interrupted) in CaseStatus::ALL.iter().flat_map(|s| [(s, false), (s, true)]) {
            let mut case = CaseResult::new("release/1/reset", String::new(), "release");
            case.status = *status;
            let mut results = Results::new(Vec::new(), Facts::default());
            (results.cases, results.interrupted) = (vec![case], interrupted);
            let code = results.exit_code();
            let row = row_of(&Planned::default(), results);
            assert_eq!(row.code(), Some(code), "{status:?}");
            assert_eq!(row.reason.is_empty(), code == exit::OK, "{status:?}");
        }
    }

    #[test]
    fn a_known_bug_is_expected_to_fail_its_test() {
        let mut planned = planned(NAME, "redis", None, None).unwrap();
        planned.test.as_mut().unwrap().must_fail = true;
        let code = |status| {
            let mut case = CaseResult::new("release", String::new(), "release");
            case.status = status;
            let mut results = Results::new(Vec::new(), Facts::default());
            results.cases = vec![case];
            row_of(&planned, results).code()
        };
        assert_eq!(code(CaseStatus::Failed), Some(exit::OK));
        assert_eq!(code(CaseStatus::Passed), Some(exit::NOT_SEEN));
    }

    #[test]
    fn a_killed_test_is_kept_only_if_it_found_a_violation() {
        let dir = tempfile::tempdir().unwrap();
        let save = |name: &str, outcome: &str| {
            let case = dir.path().join("cases").join(name);
            std::fs::create_dir_all(&case).unwrap();
            let verdict = json!({"format": 1, "outcome": outcome, "exit_code": 0,
                                 "reason": "why", "checks": {}, "events": 1});
            std::fs::write(case.join("verdict.json"), verdict.to_string()).unwrap();
            left_behind(&Planned::default(), dir.path())
        };
        assert_eq!(save("a", "as-expected"), None);
        let row = save("b", "violated").unwrap();
        assert_eq!(row.code(), Some(exit::VIOLATED));
        assert!(row.reason.starts_with("cases/b: why"), "{}", row.reason);
    }
}
