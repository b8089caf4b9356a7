//! Builds the single `junit.xml` of a batch. Each run becomes a JUnit suite, with the test cases
//! from its own `junit.xml` and one more for each threshold, such as `p99.acquire < 50ms`. A
//! comparison with earlier results (`--baseline`) adds another suite.

use std::path::Path;

use fencepost_checker::verdict::Outcome;
use fencepost_reports::junit::{
    add_thresholds, case, class, error, failure, mark_as_failed, skipped, text, xml,
};
use fencepost_reports::row::{Came, Row};
use quick_junit::{Report, TestCaseStatus, TestSuite};

use super::noise::Compared;

/// # Errors
/// If the report cannot be rendered.
pub(crate) fn summed(
    title: &str,
    dir: &Path,
    rows: &[Row],
    compared: &[Compared],
) -> Result<String, String> {
    let mut suites = Vec::from_iter(rows.iter().map(|row| suite(dir, row)));
    if !compared.is_empty() {
        let mut suite = TestSuite::new("baseline");
        for c in compared {
            let kind = if c.is_gap() { "unknown" } else { "over-limit" };
            let complaint = c.complaint();
            let status = complaint.map_or(TestCaseStatus::success(), |why| failure(kind, &why));
            suite.add_test_case(case(&c.metric, "baseline", status));
        }
        suites.push(suite);
    }
    xml(title, suites).map_err(|e| e.to_string())
}

fn suite(dir: &Path, row: &Row) -> TestSuite {
    let run = &row.planned.run;
    let own = fencepost_history::saved::read_text(&dir.join(run).join("junit.xml")).ok();
    // The run's own file would report a finding that was required as a failure.
    let own = own.filter(|_| !row.planned.must_fail);
    let own = own.and_then(|text| Report::deserialize_from_str(&text).ok());
    let own = own.and_then(|report| {
        report.test_suites.into_iter().reduce(|mut all, next| {
            all.add_test_cases(next.test_cases);
            all
        })
    });
    let mut suite = own.unwrap_or_else(|| {
        let mut suite = TestSuite::new(run.as_str());
        suite.add_test_case(case("run", run, without_verdict(row)));
        suite
    });
    // Only the batch as a whole can tell that a known finding no longer occurs.
    if row.outcome == Came::Judged(Outcome::NotSeen) {
        mark_as_failed(&mut suite, run, &row.reason);
    }
    suite.name = run.as_str().into();
    if !row.undemanded.is_empty() {
        suite.set_system_out(text(&row.undemanded));
    }
    // CI systems identify a case by class and name, which the seeds of a scenario would share.
    for case in &mut suite.test_cases {
        case.set_classname(class(run));
    }
    add_thresholds(&mut suite, run, &row.measured);
    suite
}

fn without_verdict(row: &Row) -> TestCaseStatus {
    match row.outcome {
        Came::WELL => TestCaseStatus::success(),
        Came::Not(_) => skipped(&row.reason),
        Came::Judged(Outcome::Violated) => failure("violated", &row.reason),
        Came::Judged(_) => error(&row.reason),
    }
}
