//! The `junit.xml` of a run, with one test case for each check.

use fencepost_checker::verdict::{Outcome, Verdict};
use fencepost_findings::Results;
use quick_junit::{TestCase, TestCaseStatus};

use super::elements::{
    add_thresholds, case, error, failure, mark_as_failed, skipped, suite, text, xml,
};
use crate::ReportError;
use crate::explain::{headline, run_findings};
use crate::pages::finding_text::FindingText;
use crate::read::Run;
use crate::read::verdict::{Check, excused, expected_word};
use crate::words::seconds;

/// Renders the report as XML. A check fails if the scenario does not allow its verdict, and no
/// file of known findings accepts it. An allowed
/// `unknown` is skipped, with its reason. A failed or unchecked run adds a case with an error.
pub(in crate::pages) fn of_run(run: &Run) -> Result<String, ReportError> {
    let length = run.scan.last.saturating_sub(run.scan.first.unwrap_or(0));
    let length = std::time::Duration::from_nanos(u64::try_from(length).unwrap_or(0));
    let (name, mut properties) = (run.name(), Vec::from_iter(run.properties()));
    properties.extend(run.command().map(|command| ("command", command)));
    let mut suite = suite(name, length, &properties);
    if let Some(verdicts) = &run.verdicts {
        suite.add_test_cases(verdicts.checks.iter().map(|check| of_check(check, run)));
    } else {
        let why = "no verdict.json: run `fencepost check .` in the folder";
        suite.add_test_case(case("verdict", name, error(why)));
    }
    if let Some(why) = &run.facts.failure {
        suite.add_test_case(case("run", name, error(why)));
    }
    if run.outcome() != Some(Outcome::AsExpected) {
        let headline = headline::of(run);
        let why = format!("{} {}", headline.what, headline.how);
        mark_as_failed(&mut suite, name, &why);
    }
    add_thresholds(&mut suite, name, &run.thresholds.measured);
    xml("fencepost", vec![suite])
}

/// Whether a file of known findings accepts all that is unexpected in a check's result.
fn is_accepted(check: &Check, findings: &Results) -> bool {
    if check.result.verdict != Verdict::Violated {
        return findings.outcome() == Outcome::AsExpected;
    }

    let cases = findings.cases.iter().flat_map(|case| case.with_further());
    let new = cases.filter(|case| case.known.is_none());
    let failures = new.flat_map(|case| &case.failure);
    let mut checks =
        failures.flat_map(|failure| failure.consequences.iter().chain([&failure.check]));
    !checks.any(|name| name.starts_with(&check.name))
}

/// The findings that lead with this check, or else its own trace.
fn description(check: &Check, run: &Run) -> String {
    let exhibits = (1..).zip(&run.exhibits);
    let own = exhibits.filter(|(_, exhibit)| exhibit.check.name == check.name);
    let accounts =
        own.filter_map(|(number, exhibit)| Some((number, run_findings::account(run, exhibit)?)));
    let lines =
        accounts.flat_map(|(number, account)| FindingText::of_run(number, &account).lines());
    Vec::from_iter(lines.map(|line| text(&[line])).chain([told(check)])).join("\n")
}

fn of_check(check: &Check, run: &Run) -> TestCase {
    let r = &check.result;
    let status = if !check.as_expected() && run.findings.iter().any(|own| is_accepted(check, own)) {
        skipped(&format!("Known finding: {}", r.reason))
    } else if !check.as_expected() {
        let found = r.verdict.name();
        let wanted = expected_word(r.expected);
        let mut status = failure(found, &format!("{found}, expected {wanted}: {}", r.reason));
        status.set_description(description(check, run));
        status
    } else if r.verdict == Verdict::Unknown {
        skipped(&format!("unknown: {}", r.reason))
    } else {
        TestCaseStatus::success()
    };
    let mut case = case(&check.name, run.name(), status);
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
