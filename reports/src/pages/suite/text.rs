//! The results of a test for a terminal.

use std::path::Path;

use crate::explain::suite::excerpt;
use crate::explain::suite::findings::{self, Finding};
use crate::read::metadata::quote;
use crate::read::suite::{CaseStatus, Results};

/// Prose is wrapped at this width. Requests and commands are never wrapped.
const WIDTH: usize = 80;

/// Case names that are listed before the rest is only counted.
const NAMED: usize = 3;

/// What the test covered, then its findings, and last its outcome. `dir` is the test's folder.
pub fn text(dir: &Path, results: &Results) -> String {
    let mut lines = wrap("", &findings::lock(results));
    let recorded = results
        .operations
        .iter()
        .filter(|op| !op.requests.is_empty());
    let recorded: Vec<String> = recorded
        .map(|op| format!("{} {}", op.operation, op.requests.len()))
        .collect();
    if !recorded.is_empty() {
        lines.extend(wrap("Requests: ", &recorded.join(", ")));
    }
    for (label, status) in [
        ("Not applicable: ", CaseStatus::NotApplicable),
        ("Not reached: ", CaseStatus::NotReached),
        ("Unknown: ", CaseStatus::Unknown),
        ("Error: ", CaseStatus::Error),
    ] {
        for (reason, ids) in findings::by_reason(results, status) {
            lines.extend(wrap(label, &format!("{}, because {reason}", some_of(&ids))));
        }
    }
    let findings = findings::findings(results);
    // A finding needs the screen, and the notes are in the report.
    if findings.is_empty() {
        for (note, _) in findings::notes(results) {
            lines.extend(wrap("Note: ", note));
        }
    }
    for finding in &findings {
        lines.push(String::new());
        lines.extend(of_finding(dir, finding));
    }
    lines.push(String::new());
    lines.extend(results.failure.iter().flat_map(|why| wrap("Error: ", why)));
    lines.push(findings::outcome(results));
    lines.join("\n")
}

pub(super) fn of_finding(dir: &Path, finding: &Finding<'_>) -> Vec<String> {
    let mut lines = vec![format!(
        "FAIL  {}   {}",
        finding.case.id,
        finding.headline()
    )];
    lines.extend(wrap("  ", &finding.case.description));
    let trace = finding
        .rows(dir)
        .map_or_else(|why| vec![why], |rows| excerpt::text(&rows));
    lines.extend(trace.iter().map(|line| format!("    {line}")));
    let failure = finding.failure;
    lines.extend(wrap(
        "  ",
        &format!("{}: {}", failure.check, failure.explanation),
    ));
    let others: Vec<&str> = finding.others.iter().map(|case| &*case.id).collect();
    if !others.is_empty() {
        lines.extend(wrap("  Also fails: ", &some_of(&others)));
    }
    let repeat: Vec<String> = finding.case.repeat.iter().map(|word| quote(word)).collect();
    lines.push(format!("Repeat: {}", repeat.join(" ")));
    lines
}

fn some_of(ids: &[&str]) -> String {
    match ids.split_at_checked(NAMED) {
        Some((named, rest @ [_, _, ..])) => format!("{} and {} more", named.join(", "), rest.len()),
        _ => ids.join(", "),
    }
}

/// Wraps `text` at word boundaries after `label`.
fn wrap(label: &str, text: &str) -> Vec<String> {
    let indent = " ".repeat(label.len().min(label.len() - label.trim_start().len() + 2));
    let (mut lines, mut line, mut is_empty) = (Vec::new(), label.to_owned(), true);
    for word in text.split_whitespace() {
        if !is_empty && line.chars().count() + 1 + word.chars().count() > WIDTH {
            lines.push(std::mem::replace(&mut line, indent.clone()));
        } else if !is_empty {
            line.push(' ');
        }
        line.push_str(word);
        is_empty = false;
    }
    lines.push(line);
    lines
}
