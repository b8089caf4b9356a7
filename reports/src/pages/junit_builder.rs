//! Builds the parts of a `junit.xml` for runs, tests and batches, and escapes all of their text.

use std::time::Duration;

use quick_junit::{NonSuccessKind, Property, TestCase, TestCaseStatus, TestSuite};

use crate::words::clip;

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
