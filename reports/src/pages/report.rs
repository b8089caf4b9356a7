//! Assembles the panels into `report.html`, which is one self-contained file.

use askama::Template;

use crate::ReportError;
use crate::explain::headline::remedy::command;
use crate::explain::outcome::{finding, outcome, verdict};
use crate::explain::questions::{self, Question};
use crate::explain::{headline, run_findings, whose_store};
use crate::pages::code::with_code;
use crate::pages::panels;
use crate::read::Run;
use crate::words::{Tone, clip, count, span};

/// The most notes about the report that are shown. Their details also appear in the panels.
const MAX_NOTES: usize = 40;
pub(crate) const CSS: &str = include_str!("../../assets/report.css");
pub(crate) const COPY_AND_SAVE_JS: &str = include_str!("../../assets/report.js");
const JS: &str = concat!(
    include_str!("../../assets/report.js"),
    include_str!("../../assets/whole.js")
);

#[derive(Template)]
#[template(path = "page.html")]
pub(crate) struct Page<'a> {
    pub js: &'static str,
    pub name: &'a str,
    pub subject: String,
    pub headline: String,
    pub how: String,
    pub remedy: Option<Advice>,
    /// `PASS` or `FAIL`, unless the outcome is the whole verdict.
    pub verdict: Option<&'static str>,
    pub outcome: String,
    /// The headline of each finding, if there are several, and whether it is known.
    pub findings: Vec<(String, bool)>,
    pub class: &'static str,
    pub mark: &'static str,
    pub finding: String,
    pub questions: Vec<Question>,
    pub facts: Vec<(&'static str, String)>,
    pub notes: &'a [String],
    pub sections: Vec<Section>,
}

/// What prevented the damage, or would have.
pub(crate) struct Advice {
    pub title: &'static str,
    pub text: &'static str,
    pub shows: &'static str,
    /// The link to a sibling run that demonstrates the remedy, if there is one.
    pub href: String,
    pub command: String,
}

pub(crate) struct Section {
    pub id: &'static str,
    pub title: &'static str,
    pub open: bool,
    pub body: String,
    pub subsections: Vec<Section>,
}

fn sections(run: &Run) -> Result<Vec<Section>, ReportError> {
    let mut sections = Vec::new();
    for group in panels::GROUPS {
        let mut first: Option<Section> = None;
        for panel in *group {
            let Some(body) = (panel.body)(run)? else {
                continue;
            };
            let section = Section {
                id: panel.id,
                title: panel.title,
                open: panel.open,
                body,
                subsections: Vec::new(),
            };
            match &mut first {
                Some(first) => first.subsections.push(section),
                None => first = Some(section),
            }
        }
        sections.extend(first);
    }
    Ok(sections)
}

pub(crate) fn page(run: &Run) -> Result<String, ReportError> {
    let (outcome, tone) = outcome(run);
    let said = headline::of(run);
    let notes: Vec<String> = run
        .notes
        .iter()
        .take(MAX_NOTES)
        .map(|n| clip(n, 600))
        .collect();
    let accounts = run_findings::accounts(run);
    let listed = accounts.iter().filter(|_| accounts.len() > 1);
    let page = Page {
        verdict: verdict(run),
        findings: (listed.map(|own| (own.headline.what.clone(), own.known.is_some()))).collect(),
        js: JS,
        name: &clip(run.name(), 120),
        subject: clip(&subject(run), 300),
        headline: said.what,
        how: said.how,
        remedy: said.remedy.map(|r| advice(&r, said.tone, run)),
        outcome,
        class: tone.class(),
        mark: tone.mark(),
        finding: finding(run),
        questions: questions::answer(run),
        facts: facts(run),
        notes: &notes,
        sections: sections(run)?,
    };
    Ok(shown(page.render()?))
}

/// Escapes the characters that could reorder or hide text, since a run's files may contain them.
pub(crate) fn shown(html: String) -> String {
    let hostile = |c: char| c != '\n' && fencepost_history::hostile(c);
    if !html.contains(hostile) {
        return html;
    }
    let mut out = String::with_capacity(html.len() + 64);
    for c in html.chars() {
        match hostile(c) {
            true => out.extend(c.escape_unicode()),
            false => out.push(c),
        }
    }
    out
}

fn advice(remedy: &fencepost_findings::advice::Advice, tone: Tone, run: &Run) -> Advice {
    Advice {
        title: match tone {
            _ if run.lead().is_some_and(|lead| lead.is_finding()) => "What to do",
            Tone::Good => "What prevented it",
            Tone::Unsure => "What to do next",
            _ => "What would have prevented it",
        },
        text: remedy.text,
        shows: remedy.shows,
        href: remedy
            .scenario
            .and_then(|name| run.sibling_reports.get(name))
            .cloned()
            .unwrap_or_default(),
        command: command(*remedy, run).unwrap_or_default(),
    }
}

/// The subtitle, as in `on redis 8.0.2, store that does not check fencing tokens, local host`.
pub(crate) fn subject(run: &Run) -> String {
    let mut parts = Vec::new();
    parts.extend(run.system().map(|s| format!("on {s}")));
    parts.extend(run.worker().map(|w| format!("worker {}", clip(&w, 120))));
    if let Some(own) = &run.facts.store.own {
        parts.push(format!("{} as the store", whose_store::name(own)));
    } else if !run.facts.store.kind.is_empty() {
        let store = match run.facts.store.kind.as_str() {
            "witness" => "Fencepost's store".to_owned(),
            kind => format!("Fencepost's {kind} store"),
        };
        let tokens = match run.facts.store.fenced {
            true if run.facts.system.fence => " that checks fencing tokens",
            true => " that has no fencing tokens to check",
            false => " that does not check fencing tokens",
        };
        parts.push(store + tokens);
    }
    parts.extend(run.facts.host.map(|h| format!("{h} host")));
    parts.join(", ")
}

fn facts(run: &Run) -> Vec<(&'static str, String)> {
    let scan = &run.scan;
    let mut facts = Vec::new();
    let length = scan.last - scan.first.unwrap_or(0);
    facts.push(("length", span(length)));
    facts.push(("events", count(scan.events)));
    facts.push(("grants", count(scan.grants())));
    let applied = scan.faults.iter().filter(|f| f.applied()).count();
    let known = scan.faults.len() as u64 + scan.more_faults;
    facts.push(("faults applied", format!("{applied} of {}", count(known))));
    if run.is_case {
        facts.push(("clients A to D", "workers 0 to 3".into()));
    } else {
        facts.extend(run.seed().map(|seed| ("seed", seed)));
    }
    if let Some(code) = run.outcome().map(|outcome| outcome.exit_code()) {
        facts.push(("exit code", run.thresholds.exit_code(code).to_string()));
    }
    facts
}
