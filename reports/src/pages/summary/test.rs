//! The `summary.md` of a test: its findings, and then its notes and what it covered, folded away.

use std::path::Path;

use fencepost_findings::app::AppSummary;

use super::opening::Opening;
use crate::explain::suite::app::{coverage, limits};
use crate::explain::suite::findings::{self, some_of};
use crate::explain::suite::remarks::remarks;
use crate::pages::finding_text::FindingText;
use crate::pages::markdown::Markdown;
use crate::read::metadata::shell_line;
use crate::read::suite::Results;

/// `dir` is the folder of the test.
pub(in crate::pages) fn of_test(dir: &Path, results: &Results) -> String {
    let (status, tone) = findings::status(results);
    let new = findings::findings(results).into_iter();
    let new = Vec::from_iter(new.map(|finding| FindingText::of_test(dir, &finding)));
    let mut about = vec![findings::subject(results), findings::versions(results)];
    about.extend(findings::basis(results));
    about.extend(limits::late_step_hint(results));

    // The remarks limit what a pass means, but matter little until the findings are fixed.
    let mut leading = Vec::from_iter(findings::why_no_verdict(results));
    if new.is_empty() {
        leading.extend(remarks(results));
    } else {
        about.extend(remarks(results));
    }

    let opening = Opening {
        headline: findings::verdict(results),
        outcome: (status.into(), tone),
        subject: findings::counts(results),
        remarks: leading,
        findings: new,
    };
    let mut document = opening.begin();

    let known = findings::known_findings(results).into_iter().map(|known| {
        let reason = known.known().unwrap_or_default();
        format!("{}: {} {reason}", known.case.id, known.headline())
    });
    document.section(3, "Known findings", known.collect());
    document.fold("About this test", details(results, about));
    document.into_text()
}

fn details(results: &Results, about: Vec<String>) -> Markdown {
    let mut document = Markdown::default();
    for sentence in about {
        document.paragraph(sentence);
    }

    let notes = findings::notes(results).into_iter();
    let notes = notes.map(|(note, cases)| format!("{note} ({})", some_of(&cases)));
    document.section(3, "Notes", notes.collect());
    add_coverage(&mut document, results);

    document.heading(3, "Repeat this test");
    document.code([shell_line(&results.command)]);
    document
}

fn add_coverage(document: &mut Markdown, results: &Results) {
    document.heading(3, "Coverage");
    match &results.app {
        Some(app) => add_requests(document, app),
        None => {
            document
                .paragraph(findings::lists(results).unwrap_or_else(|| findings::counts(results)));
        }
    }

    let operations = results.operations.iter();
    let rows = operations.map(|op| vec![(&op.operation).into(), findings::requests(op).into()]);
    document.table(&["Operation", "Requests"], rows);

    let open = findings::without_verdict(results).into_iter();
    document.list(open.map(|(status, reason, cases)| {
        format!(
            "{}: {} ({reason})",
            findings::label(status),
            some_of(&cases)
        )
    }));
}

/// A program may send thousands of requests, so only those that were tried are listed.
fn add_requests(document: &mut Markdown, app: &AppSummary) {
    document.paragraph(coverage::sentences(app).join(" "));

    let requests = app.requests.iter().enumerate();
    let tried = requests.filter(|(_, request)| request.is_guarded.is_some());
    let rows = tried.map(|(position, request)| {
        vec![
            (position + 1).to_string().into(),
            (&request.service).into(),
            (&request.command).into(),
            coverage::guard_label(request).into(),
        ]
    });
    document.table(&["Request", "Service", "Command", "Guarded"], rows);
}
