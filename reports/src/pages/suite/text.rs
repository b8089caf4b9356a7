//! Renders the results of `fencepost test` for a terminal.

use std::path::Path;

use fencepost_history::printable;

use crate::explain::suite::app::limits;
use crate::explain::suite::findings::{self, some_of};
use crate::explain::suite::remarks;
use crate::pages::finding_text::{FindingText, case_title};
use crate::pages::wrap::{fill, wrap};
use crate::read::suite::{CaseStatus, Results};

/// The findings of a test, then what it left open, and last its outcome. `dir` is the test's
/// folder.
pub fn text(dir: &Path, results: &Results) -> String {
    let findings = findings::findings(results);
    let mut lines = wrap("", &findings::subject(results));
    lines.extend(
        results
            .provenance
            .iter()
            .flat_map(|servers| wrap("Servers: ", servers)),
    );
    // If there is a finding, it needs the space. The report still has the coverage and the notes.
    if findings.is_empty() {
        lines.extend(coverage(results));
    }

    for finding in &findings {
        lines.push(String::new());
        lines.extend(FindingText::of_test(dir, finding).lines());
        if let Some((hint, accept)) = remarks::like_known(dir, results, finding) {
            lines.extend(wrap("", &hint));
            lines.push(format!("If it is: {accept}"));
        }
    }
    let others = without_new_finding(results);
    if !findings.is_empty() && !others.is_empty() {
        lines.push(String::new());
    }
    lines.extend(others);

    lines.push(String::new());
    // The first findings may have scrolled out of view.
    if findings.len() > 1 {
        lines.push(format!("{} findings:", findings.len()));
        lines.extend(
            findings
                .iter()
                .flat_map(|finding| case_title("  ", finding)),
        );
    }
    let remarks = remarks::remarks(results).into_iter();
    let remarks = remarks.chain(findings::why_no_verdict(results));
    lines.extend(remarks.flat_map(|remark| wrap("", &remark)));
    let (status, _) = findings::status(results);
    lines.extend(wrap(&format!("{status}  "), &findings::counts(results)));
    let lines: Vec<_> = lines.iter().map(|line| printable(line)).collect();
    lines.join("\n")
}

/// The cases that have no verdict, and the known findings.
fn without_new_finding(results: &Results) -> Vec<String> {
    let mut lines = Vec::new();
    for (status, reason, ids) in findings::without_verdict(results) {
        let is_gap = results.gaps().any(|case| case.reason == reason);
        if status == CaseStatus::NotApplicable && (is_gap || results.servers.is_some()) {
            lines.extend(wrap(
                "Not tested: ",
                &format!("{} ({reason})", some_of(&ids)),
            ));
        } else if status != CaseStatus::NotApplicable {
            let label = format!("{}: ", findings::label(status));
            lines.extend(wrap(&label, &format!("{} ({reason})", some_of(&ids))));
        }
    }

    for finding in &findings::known_findings(results) {
        lines.extend(case_title("KNOWN ", finding));
        lines.extend(wrap("  ", &finding.known().unwrap_or_default()));
    }
    lines
}

fn coverage(results: &Results) -> Vec<String> {
    let recorded = (results.operations.iter())
        .filter(|op| !op.requests.is_empty())
        .map(|op| format!("{} {}", op.operation, op.requests.len()));
    let mut lines = wrap_list("Requests: ", recorded.collect());
    let of_app = findings::app_coverage(results).into_iter();
    let of_app = of_app.chain(limits::late_step_hint(results));
    lines.extend(of_app.flat_map(|sentence| wrap("", &sentence)));
    let of_search = findings::paths(results)
        .into_iter()
        .chain(findings::lists(results));
    lines.extend(of_search.flat_map(|sentence| wrap("", &sentence)));
    for (note, ids) in findings::notes(results) {
        lines.extend(wrap("Note: ", &format!("{note} ({})", some_of(&ids))));
    }
    lines.extend(
        findings::basis(results)
            .iter()
            .flat_map(|basis| wrap("", basis)),
    );
    lines
}

/// The client cases that need a feature which the lock does not have. They leave nothing untested,
/// so [`text`] only counts them.
pub fn not_applicable(results: &Results) -> Vec<String> {
    let mut skipped = Vec::new();
    for (status, reason, ids) in findings::without_verdict(results) {
        let is_gap = results.gaps().any(|case| case.reason == reason);
        if status == CaseStatus::NotApplicable && !is_gap && results.servers.is_none() {
            skipped.extend(wrap(
                "Not applicable: ",
                &format!("{} ({reason})", some_of(&ids)),
            ));
        }
    }
    skipped.iter().map(|line| printable(line).into()).collect()
}

/// Wraps a comma-separated list between its items. An empty list gives no line.
fn wrap_list(label: &str, mut items: Vec<String>) -> Vec<String> {
    let Some((_, others)) = items.split_last_mut() else {
        return Vec::new();
    };
    others.iter_mut().for_each(|item| item.push(','));
    fill(label, items.iter().map(String::as_str))
}
