//! Builds the elements of a `junit.xml`, and escapes all of their text.

use std::time::Duration;

use fencepost_checker::exit;
use quick_junit::{NonSuccessKind, Property, Report, TestCase, TestCaseStatus, TestSuite};

use crate::ReportError;
use crate::read::batch::limits::Measured;
use crate::words::clip;

/// Serializes suites, without the total of skipped cases, which is the first attribute of that
/// name. Jenkins would reject the file, because its schema (junit-10.xsd) lacks that attribute.
///
/// # Errors
/// If the report cannot be written as XML.
pub fn xml(name: &str, suites: Vec<TestSuite>) -> Result<String, ReportError> {
    let mut report = Report::new(name);
    report.add_test_suites(suites);

    let text = report.to_string().map_err(|e| ReportError::Layout {
        what: "junit.xml",
        reason: e.to_string(),
    })?;
    Ok(text.replacen(&format!(" skipped=\"{}\"", report.skipped), "", 1))
}

/// Adds an error to the suite of a result that has not passed, unless the suite already shows that.
/// It must not look green to a CI system that reads only this file.
pub fn mark_as_failed(suite: &mut TestSuite, group: &str, why: &str) {
    if suite.failures + suite.errors == 0 {
        suite.add_test_case(case("run", group, error(why)));
    }
}

pub(super) fn suite(name: &str, time: Duration, properties: &[(&str, String)]) -> TestSuite {
    let mut suite = TestSuite::new(safe(name));
    suite.set_time(time);
    suite.add_properties(
        properties
            .iter()
            .map(|(name, value)| Property::new(*name, safe(value))),
    );
    suite
}

/// The class name under which a CI system lists the cases of `group`.
pub fn class(group: &str) -> String {
    safe(&format!("fencepost.{group}"))
}

pub fn case(name: &str, group: &str, status: TestCaseStatus) -> TestCase {
    let mut case = TestCase::new(safe(name), status);
    case.set_classname(class(group));
    case
}

/// Adds a case for each threshold that the suite does not have yet.
pub fn add_thresholds(suite: &mut TestSuite, group: &str, thresholds: &[Measured]) {
    for measured in thresholds {
        let status = match measured.complaint() {
            None => TestCaseStatus::success(),
            Some(why) if measured.code() == exit::UNKNOWN => failure("unknown", &why),
            Some(why) => failure("over-limit", &why),
        };

        let new = case(&measured.limit, group, status);
        if suite.test_cases.iter().all(|old| old.name != new.name) {
            suite.add_test_case(new);
        }
    }
}

pub fn failure(kind: &str, message: &str) -> TestCaseStatus {
    let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
    status.set_message(safe(message)).set_type(safe(kind));
    status
}

pub fn error(message: &str) -> TestCaseStatus {
    let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
    status.set_message(safe(message));
    status
}

pub fn skipped(message: &str) -> TestCaseStatus {
    let mut status = TestCaseStatus::skipped();
    status.set_message(safe(message));
    status
}

pub fn text(lines: &[String]) -> String {
    Vec::from_iter(lines.iter().map(|line| safe(line))).join("\n")
}

/// Escapes the characters that XML forbids, and those that change the direction of text.
pub(super) fn safe(text: &str) -> String {
    fencepost_history::printable(&clip(text, 4_000)).into_owned()
}
