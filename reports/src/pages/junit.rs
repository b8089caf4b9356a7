//! Writes `junit.xml` for CI systems, with one test case for each check.

use fencepost_checker::verdict::Verdict;
use quick_junit::{NonSuccessKind, Property, Report, TestCase, TestCaseStatus, TestSuite};

use crate::ReportError;
use crate::read::Run;
use crate::read::verdict::{Check, excused, expected_word};
use crate::words::{clip, seconds};

/// Renders the report as XML. A check fails if the scenario does not allow its verdict. An allowed
/// `unknown` is skipped, with its reason. A failed or unchecked run adds a case with an error.
pub fn junit(run: &Run) -> Result<String, ReportError> {
    let mut report = Report::new("fencepost");
    let mut suite = TestSuite::new(safe(run.name()));
    let length = run.scan.last.saturating_sub(run.scan.first.unwrap_or(0));
    suite.set_time(std::time::Duration::from_nanos(
        u64::try_from(length).unwrap_or(0),
    ));
    for (path, value) in run.properties() {
        suite.add_property(Property::new(path, safe(&value)));
    }
    if let Some(command) = run.command() {
        suite.add_property(Property::new("command", safe(&command)));
    }
    let class = safe(&format!("fencepost.{}", run.name()));
    match &run.verdicts {
        Some(verdicts) => {
            for check in &verdicts.checks {
                suite.add_test_case(case(check, &class));
            }
        }
        None => {
            suite.add_test_case(error(
                "verdict",
                &class,
                "no verdict.json: check the folder with `fencepost check`",
            ));
        }
    }
    if let Some(failure) = run.facts.failure.as_deref() {
        suite.add_test_case(error("run", &class, failure));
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

pub(super) fn error(name: &str, class: &str, message: &str) -> TestCase {
    let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
    status.set_message(safe(message));
    let mut case = TestCase::new(name, status);
    case.set_classname(class);
    case
}

fn case(check: &Check, class: &str) -> TestCase {
    let r = &check.result;
    let status = if !check.as_expected() {
        let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
        let found = r.verdict.name();
        let wanted = expected_word(r.expected);
        status.set_message(safe(&format!("{found}, expected {wanted}: {}", r.reason)));
        status.set_type(found);
        status.set_description(told(check));
        status
    } else if r.verdict == Verdict::Unknown {
        let mut status = TestCaseStatus::skipped();
        status.set_message(safe(&format!("unknown: {}", r.reason)));
        status
    } else {
        TestCaseStatus::success()
    };
    let mut case = TestCase::new(safe(&check.name), status);
    case.set_classname(class);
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
    let lines: Vec<String> = lines.iter().map(|l| safe(l)).collect();
    lines.join("\n")
}

/// Escapes the characters that XML forbids, and those that change the direction of text.
pub(super) fn safe(text: &str) -> String {
    fencepost_history::printable(&clip(text, 4_000)).into_owned()
}
