//! One finding as a list of parts, which the terminal, `summary.md` and `junit.xml` all show. A run
//! and a test differ only in which parts they have.

use std::path::Path;

use fencepost_checker::verdict::Step;
use fencepost_history::printable;

use super::markdown::Markdown;
use super::wrap::{WIDTH, wrap, wrap_column};
use crate::explain::likely_fix::likely_fix;
use crate::explain::run_findings::Account;
use crate::explain::suite::findings::{Finding, some_of};
use crate::words::{clip, seconds};

/// How many lines of the servers' logs are shown. The page has more.
const LOG_LINES: usize = 6;
/// With its indentation, the trace of a test fits 100 columns.
const TRACE_WIDTH: usize = 96;

enum Part {
    /// A sentence after its label, which may be empty.
    Prose(&'static str, String),
    /// A labelled sentence that is aligned with its neighbours.
    Fact(&'static str, String),
    /// A labelled line that is never wrapped, so that it can be searched for or pasted.
    Exact(&'static str, String),
    /// Lines whose layout matters, such as a trace. They are indented for a terminal.
    Block(Vec<String>),
}

impl Part {
    fn write(&self, document: &mut Markdown) {
        match self {
            Part::Prose(label, text) => document.paragraph(format!("{label}{text}")),
            Part::Fact(label, text) => document.paragraph(format!("{label}: {text}")),
            Part::Exact(label, text) => {
                document.paragraph(label.trim_end());
                document.code([text]);
            }
            Part::Block(lines) => document.code(textwrap::dedent(&lines.join("\n")).lines()),
        }
    }
}

/// The parts of a finding, in the order of the terminal.
#[derive(Default)]
struct Parts {
    all: Vec<Part>,
    /// The positions of the parts that a reader needs to fix the bug. A summary folds the others
    /// away.
    essential: Vec<usize>,
}

impl Parts {
    fn add(&mut self, parts: impl IntoIterator<Item = Part>) {
        self.all.extend(parts);
    }

    fn add_essential(&mut self, parts: impl IntoIterator<Item = Part>) {
        let first = self.all.len();
        self.add(parts);
        self.essential.extend(first..self.all.len());
    }
}

pub(super) struct FindingText {
    /// What identifies the finding, such as `Finding 1` or the name of a case.
    name: String,
    headline: String,
    /// The lines that begin it in a terminal.
    title: Vec<String>,
    parts: Parts,
    /// The command that repeats this finding alone.
    repeat: Option<String>,
}

impl FindingText {
    /// A known finding takes only its headline and its reason.
    pub(super) fn of_run(number: usize, account: &Account) -> FindingText {
        let (name, parts) = match &account.known {
            Some(reason) => {
                let mut parts = Parts::default();
                parts.add_essential([Part::Prose("", reason.clone())]);
                ("Known finding".into(), parts)
            }
            None => (format!("Finding {number}"), parts_of_run(account)),
        };
        FindingText {
            title: wrap(&format!("{name}: "), &account.headline.what),
            headline: account.headline.what.clone(),
            name,
            parts,
            repeat: None,
        }
    }

    /// `test` is the folder of the test.
    pub(super) fn of_test(test: &Path, finding: &Finding<'_>) -> FindingText {
        FindingText {
            name: finding.case.id.clone(),
            headline: finding.headline().into(),
            title: case_title("FAIL  ", finding),
            parts: parts_of_test(test, finding),
            repeat: Some(finding.repeat()),
        }
    }

    /// The lines for a terminal.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = self.title.clone();
        for part in &self.parts.all {
            lines.extend(match part {
                Part::Prose(label, text) => wrap(&format!("  {label}"), text),
                Part::Fact(label, text) => {
                    wrap_column(&format!("  {:<9}", format!("{label}:")), text)
                }
                Part::Exact(label, text) => vec![format!("  {label}{}", printable(text))],
                Part::Block(lines) => lines.clone(),
            });
        }
        lines.extend(self.repeat.iter().map(|line| format!("Repeat: {line}")));
        lines
    }

    /// `above` is the headline of the document, which the finding does not repeat.
    pub(super) fn write(&self, document: &mut Markdown, above: &str) {
        if self.headline == above {
            document.heading(3, &self.name);
        } else {
            document.heading(3, format!("{}: {}", self.name, self.headline));
        }

        let mut evidence = Markdown::default();
        for (position, part) in self.parts.all.iter().enumerate() {
            if self.parts.essential.contains(&position) {
                part.write(document);
            } else {
                part.write(&mut evidence);
            }
        }
        if let Some(command) = &self.repeat {
            evidence.paragraph("Repeat:");
            evidence.code([command]);
        }
        document.fold("Trace", evidence);
    }
}

fn parts_of_run(account: &Account) -> Parts {
    let mut parts = Parts::default();
    parts.add_essential([Part::Prose("", account.headline.how.clone())]);
    parts.add([Part::Block(trace(&account.steps))]);
    parts.add((account.facts.iter()).map(|(label, text)| Part::Fact(label, text.clone())));

    // A log line is cut instead of wrapped, so that it can be searched for.
    let logs = Vec::from_iter(account.logs.iter().filter(|log| log.is_of_server()));
    let each = (LOG_LINES / logs.len().max(1)).max(1);
    for log in logs.into_iter().take(LOG_LINES) {
        parts.add([
            Part::Prose("From the log of ", format!("{}:", log.writer())),
            block(log.rarest(each).map(|line| clip(line, 2 * WIDTH))),
        ]);
    }

    let remedy = account.headline.remedy;
    parts.add_essential(remedy.map(|remedy| Part::Prose("What to do: ", remedy.text.into())));
    let demonstration = account.demonstration.clone();
    parts.add(demonstration.map(|command| Part::Exact("To see the fix work, run: ", command)));
    parts
}

fn parts_of_test(test: &Path, finding: &Finding<'_>) -> Parts {
    let mut parts = Parts::default();
    parts.add_essential([Part::Prose("", finding.case.description.clone())]);

    let mut source = finding.source_lines().into_iter();
    let call = source.find(|(is_call, ..)| *is_call);
    let code = call.map(|(.., text)| format!("> {}", clip(text.trim(), TRACE_WIDTH - 2)));
    let mut frames = finding.sent_from().into_iter();
    if let Some(innermost) = frames.next() {
        parts.add_essential([Part::Prose("", innermost), block(code)]);
    }
    parts.add(frames.map(|caller| Part::Prose("", caller)));

    let response = finding.failure.server.response.as_ref();
    parts.add(response.map(|text| Part::Exact("Commonest response: ", clip(text, 400))));
    parts.add([block(finding.trace(test, TRACE_WIDTH))]);
    parts.add_essential([Part::Prose("", finding.explanation())]);
    parts.add(listings(finding));
    parts.add(
        finding
            .triggers()
            .map(|text| Part::Prose("Trigger: ", text)),
    );
    let fix = likely_fix(finding, test);
    parts.add_essential(fix.map(|fix| Part::Prose("Likely fix: ", fix.into())));

    for (introduction, variant) in finding.variants() {
        parts.add([
            Part::Prose("", introduction),
            block(variant.trace(test, TRACE_WIDTH)),
        ]);
        parts.add(listings(&variant));
    }
    let notes = finding.case.notes.iter();
    parts.add(notes.map(|note| Part::Prose("Note: ", note.clone())));
    if !finding.other_ids().is_empty() {
        parts.add([Part::Prose("Also fails: ", some_of(&finding.other_ids()))]);
    }
    parts
}

fn listings(finding: &Finding<'_>) -> Vec<Part> {
    let mut parts = Vec::new();
    for listing in finding.listings(TRACE_WIDTH) {
        parts.push(Part::Prose("", listing.introduction.into()));
        parts.push(block(listing.lines));
    }
    parts
}

fn block(lines: impl IntoIterator<Item = String>) -> Part {
    let lines = lines.into_iter();
    Part::Block(Vec::from_iter(
        lines.map(|l| format!("    {}", printable(&l))),
    ))
}

pub(super) fn trace(steps: &[Step]) -> Vec<String> {
    let step = |step: &Step| wrap_column(&format!("{:>10}  ", seconds(step.time)), &step.text);
    steps.iter().flat_map(step).collect()
}

/// The name of the case and the headline, on one line if they fit.
pub(super) fn case_title(label: &str, finding: &Finding<'_>) -> Vec<String> {
    let (id, headline) = (&finding.case.id, finding.headline());
    let line = format!("{label}{id}   {headline}");
    if line.chars().count() <= WIDTH {
        vec![line]
    } else {
        vec![format!("{label}{id}"), format!("      {headline}")]
    }
}
