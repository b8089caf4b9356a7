//! The page of `fencepost check FILE --html`: the result of checking a history against a model, and
//! a picture of any violation.

use std::fmt::Write;
use std::sync::Arc;

use askama::Template;
use fencepost_checker::{Outcome, Report, exit};
use fencepost_history::printable;

use crate::ReportError;
use crate::draw::bars::drawn;
use crate::draw::svg::esc;
use crate::explain::headline::sentence;
use crate::pages::report::{Page, Section};
use crate::words::{Tone, clip, count};

/// The checked history and its result.
pub struct Subject<'a> {
    /// The name of the history file.
    pub name: &'a str,
    pub report: &'a Report,
    /// The name of each process that the history identifies by a string.
    pub names: &'a [(u64, Arc<str>)],
    pub warnings: &'a [String],
    /// The outcome in one word.
    pub word: &'a str,
    pub exit_code: u8,
}

/// A self-contained HTML page with the result of a check, and the picture of a violation if the
/// report has one. A report from [`fencepost_checker::check_model`] does.
///
/// # Errors
/// As [`page`].
pub fn html(title: &str, report: &Report) -> Result<String, ReportError> {
    let (word, exit_code) = match report.outcome {
        Outcome::Violated(_) => ("violated", exit::VIOLATED),
        Outcome::Linearizable if !report.is_vacuous() => ("linearizable", exit::OK),
        _ => ("unknown", exit::UNKNOWN),
    };
    page(&Subject {
        name: title,
        report,
        names: &[],
        warnings: &[],
        word,
        exit_code,
    })
}

/// Renders the page as HTML.
///
/// # Errors
/// If it cannot be rendered.
pub fn page(s: &Subject<'_>) -> Result<String, ReportError> {
    let r = s.report;
    let tone = match &r.outcome {
        Outcome::Violated(_) => Tone::Bad,
        Outcome::Linearizable if !r.is_vacuous() => Tone::Good,
        _ => Tone::Unsure,
    };
    let mut sections = Vec::new();
    let mut section = |id, title, body| {
        sections.push(Section {
            id,
            title,
            open: true,
            body,
            subsections: Vec::new(),
        })
    };
    if let Some(p) = &r.picture {
        let named = |process| {
            let mut names = s.names.iter();
            names
                .find(|(n, _)| *n == process)
                .map(|(_, name)| name.to_string())
        };
        section("picture", "The conflicting operations", drawn(p, r, &named));
    }
    if let Outcome::Violated(e) = &r.outcome {
        let steps = e.story.iter();
        let steps = steps.map(|s| format!("<li>#{} {}</li>", s.index, esc(&s.text)));
        let body = format!("<ol>{}</ol>", steps.collect::<String>());
        section("story", "The evidence, step by step", body);
    }
    if r.violations.len() > 1 || !r.holding.is_empty() {
        section("keys", "Results by key", keys(r));
    }
    if !r.unjudged.is_empty() {
        let items = r.unjudged.iter();
        let items = items.map(|u| format!("<li>{} {}</li>", count(u.count), esc(&u.what)));
        let body = format!("<ul>{}</ul>", items.collect::<String>());
        section("unjudged", "Read but not checked", body);
    }
    let notes = r.notes.iter().chain(s.warnings);
    let notes: Vec<String> = notes.map(|n| printable(n).into_owned()).collect();
    let page = Page {
        verdict: None,
        findings: Vec::new(),
        questions: Vec::new(),
        js: "",
        name: s.name,
        subject: format!("against model {}", r.model),
        headline: sentence(&printable(&finding(r))),
        how: String::new(),
        remedy: None,
        outcome: s.word.to_owned(),
        class: tone.class(),
        mark: tone.mark(),
        finding: String::new(),
        facts: facts(r, s.exit_code),
        notes: &notes,
        sections,
    };
    Ok(page.render()?)
}

fn facts(r: &Report, exit_code: u8) -> Vec<(&'static str, String)> {
    vec![
        ("operations", count(r.operations)),
        ("of unknown outcome", count(r.unknown)),
        ("keys", count(r.keys)),
        ("violated", count(r.violated)),
        ("linearizable", count(r.held)),
        ("not decided", count(r.undecided)),
        ("decided by", r.decided_by.to_owned()),
        ("exit code", exit_code.to_string()),
    ]
}

fn finding(r: &Report) -> String {
    match &r.outcome {
        Outcome::Violated(e) => {
            let key = e.key.as_deref().map(|k| format!("Key {}: ", clip(k, 80)));
            format!("{}{}", key.unwrap_or_default(), e.summary)
        }
        Outcome::Unknown(s) => match s.prefix {
            Some(at) => format!("{}; linearizable up to event #{at} at least", s.reason),
            None => s.reason.clone(),
        },
        Outcome::Linearizable if r.is_vacuous() => "Nothing was decided.".into(),
        Outcome::Linearizable => "Some order of the operations explains every result.".into(),
    }
}

fn keys(r: &Report) -> String {
    let mut body = String::from("<ul>");
    for v in &r.violations {
        let key = clip(v.key.as_deref().unwrap_or("(none)"), 80);
        let _ = write!(
            body,
            "<li><b>{}</b>: violated by event #{}: {}</li>",
            esc(&key),
            v.at,
            esc(&v.summary)
        );
    }
    let more = r.violated - r.violations.len() as u64;
    if more > 0 {
        let _ = write!(body, "<li>and {} more are violated</li>", count(more));
    }
    for key in &r.holding {
        let _ = write!(
            body,
            "<li><b>{}</b>: linearizable</li>",
            esc(&clip(key, 80))
        );
    }
    let more = r.held - r.holding.len() as u64;
    if more > 0 {
        let _ = write!(body, "<li>and {} more are linearizable</li>", count(more));
    }
    body + "</ul>"
}
