//! Renders the `junit.xml` of `fencepost test`, in which each case is one JUnit test case.

use std::path::Path;
use std::time::Duration;

use quick_junit::{TestCase, TestCaseStatus};

use super::elements::{case, error, failure, safe, skipped, suite, text, xml};
use crate::ReportError;
use crate::explain::suite::findings::{self, Finding};
use crate::explain::suite::remarks::remarks;
use crate::pages::finding_text::FindingText;
use crate::read::metadata::shell_line;
use crate::read::suite::{CaseResult, CaseStatus, Results};

pub(in crate::pages) fn of_test(dir: &Path, results: &Results) -> Result<String, ReportError> {
    let time = Duration::try_from_secs_f64(results.seconds).unwrap_or_default();
    let properties = [
        ("system.name", results.lock.name.clone()),
        ("system.version", results.lock.version.clone()),
        ("command", shell_line(&results.command)),
    ];
    let mut suite = suite("fencepost test", time, &properties);
    suite.add_test_cases(results.cases.iter().map(|result| of_result(dir, result)));
    if results.app.is_some() {
        let lines = [findings::app_coverage(results), remarks(results)].concat();
        suite.set_system_out(text(&lines));
    }
    // Even beside a failure, a CI system must show that further cases have not run.
    if let Some(why) = findings::why_no_verdict(results) {
        suite.add_test_case(case("test", "test", error(&why)));
    }
    xml("fencepost", vec![suite])
}

fn status(dir: &Path, result: &CaseResult) -> TestCaseStatus {
    if let Some(finding) = Finding::of(result) {
        let (check, headline) = (&finding.failure.check, finding.headline());
        let mut status = match finding.known() {
            Some(known) => skipped(&format!("Known finding: {headline} {known}")),
            None => failure(check, headline),
        };
        status.set_type(safe(check));
        status.set_description(text(&FindingText::of_test(dir, &finding).lines()));
        return status;
    }
    let label = result
        .gap_cause
        .map_or(findings::label(result.status), |_| "Not tested");
    let message = format!("{label}: {}", result.reason);
    match result.status {
        CaseStatus::Passed => TestCaseStatus::success(),
        CaseStatus::Failed if result.known.is_none() => failure("failed", &message),
        CaseStatus::Error => error(&message),
        _ => skipped(&message),
    }
}

fn of_result(dir: &Path, result: &CaseResult) -> TestCase {
    let group = format!("test.{}", result.method);
    let mut case = case(&result.id, &group, status(dir, result));

    let mut notes = result.notes.clone();
    if let Some(limit) = &result.limit {
        notes.push(format!(
            "A limit of any lock, and no failure: {}.",
            limit.explanation
        ));
    }
    if !notes.is_empty() {
        case.set_system_out(safe(&notes.join(" ")));
    }
    case
}
