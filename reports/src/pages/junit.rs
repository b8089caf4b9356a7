//! Writes `junit.xml` for CI systems, with one test case for each check.

use fencepost_checker::verdict::Verdict;
use quick_junit::{Report, TestCase, TestCaseStatus};

use super::junit_builder::{case, error, failure, skipped, suite, text};
use crate::ReportError;
use crate::read::Run;
use crate::read::verdict::{Check, excused, expected_word};
use crate::words::seconds;

/// Renders the report as XML. A check fails if the scenario does not allow its verdict. An allowed
/// `unknown` is skipped, with its reason. A failed or unchecked run adds a case with an error.
pub fn junit(run: &Run) -> Result<String, ReportError> {
    let mut report = Report::new("fencepost");
    let length = run.scan.last.saturating_sub(run.scan.first.unwrap_or(0));
    let length = std::time::Duration::from_nanos(u64::try_from(length).unwrap_or(0));
    let (name, mut properties) = (run.name(), Vec::from_iter(run.properties()));
    properties.extend(run.command().map(|command| ("command", command)));
    let mut suite = suite(name, length, &properties);
    if let Some(verdicts) = &run.verdicts {
        suite.add_test_cases(verdicts.checks.iter().map(|check| of_check(check, name)));
    } else {
        let why = "no verdict.json: check the folder with `fencepost check`";
        suite.add_test_case(case("verdict", name, error(why)));
    }
    if let Some(why) = &run.facts.failure {
        suite.add_test_case(case("run", name, error(why)));
    }
    report.add_test_suite(suite);
    xml(&report)
}

/// Serializes the report, without the total of skipped cases, which is the first attribute of that
/// name. Jenkins would reject the file, because its schema (junit-10.xsd) lacks that attribute.
///
/// # Errors
/// If the report cannot be written as XML.
pub fn xml(report: &Report) -> Result<String, ReportError> {
    let text = report.to_string().map_err(|e| ReportError::Layout {
        what: "junit.xml",
        reason: e.to_string(),
    })?;
    Ok(text.replacen(&format!(" skipped=\"{}\"", report.skipped), "", 1))
}

fn of_check(check: &Check, run: &str) -> TestCase {
    let r = &check.result;
    let status = if !check.as_expected() {
        let found = r.verdict.name();
        let wanted = expected_word(r.expected);
        let mut status = failure(found, &format!("{found}, expected {wanted}: {}", r.reason));
        status.set_description(told(check));
        status
    } else if r.verdict == Verdict::Unknown {
        skipped(&format!("unknown: {}", r.reason))
    } else {
        TestCaseStatus::success()
    };
    let mut case = case(&check.name, run, status);
    if check.as_expected() && r.verdict == Verdict::Violated {
        case.set_system_out(format!("violated, as the scenario allows\n{}", told(check)));
    }
    case
}

/// The reason, trace and evidence of a check, as lines of text.
fn told(check: &Check) -> String {
    const MAX: usize = 24;
    let r = &check.result;
    let mut lines = vec![r.reason.clone()];
    lines.extend(excused([(check.name.as_str(), r)]));
    for step in r.story.iter().take(MAX) {
        lines.push(format!(
            "{} (event {}): {}",
            seconds(step.time),
            step.index,
            step.text
        ));
    }
    if !r.evidence.is_empty() {
        let mut indexes: Vec<String> = r.evidence.iter().take(MAX).map(u64::to_string).collect();
        if r.evidence.len() > MAX {
            indexes.push(format!("and {} more", r.evidence.len() - MAX));
        }
        lines.push(format!("evidence: events {}", indexes.join(", ")));
    }
    text(&lines)
}
