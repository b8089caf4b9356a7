//! Renders the `report.html` of `fencepost test`.

use std::path::Path;

use askama::Template;

use crate::ReportError;
use crate::draw::sequence;
use crate::explain::likely_fix::likely_fix;
use crate::explain::suite::aliases::with_lock_alias;
use crate::explain::suite::app::coverage;
use crate::explain::suite::findings::{self, Finding};
use crate::explain::suite::grid::{Grid, grid};
use crate::explain::suite::{remarks, server_logs};
use crate::pages::code::with_code;
use crate::pages::report::{COPY_AND_SAVE_JS, shown};
use crate::pages::{files, link};
use crate::read::metadata::{shell_line, worker_command};
use crate::read::suite::{CaseResult, CaseStatus, Evidence, Results};
use crate::read::{Pass, Run};
use crate::words::Tone;

#[derive(Template)]
#[template(path = "test.html")]
struct Page<'a> {
    js: &'static str,
    dir: &'a Path,
    results: &'a Results,
    worker: String,
    command: String,
    status: &'static str,
    tone: Tone,
    sections: Vec<Section<'a>>,
    grid: Grid<'a>,
}

struct Section<'a> {
    finding: Finding<'a>,
    /// The id of its element, and its name in headings and links.
    anchor: String,
    label: String,
    /// The diagram for wide and for narrow screens. It is empty if there is nothing to draw.
    diagrams: String,
    trace: String,
    /// For an application, the trace from which `trace` is an excerpt.
    whole_trace: String,
    /// What the servers logged, in a server case.
    logs: String,
    remedy: Option<&'a str>,
    /// The link to the report of the case, or why there is none. The cases of an application have
    /// no history, and so no report.
    report: Option<Result<String, String>>,
}

/// Also writes the report of each finding's case, to which the page links.
pub(super) fn page(dir: &Path, results: &Results) -> Result<String, ReportError> {
    let (status, tone) = findings::status(results);
    let findings =
        (findings::findings(results).into_iter()).chain(findings::known_findings(results));
    let shown_cases = findings.chain(Finding::late_step(results)).zip(1..);
    let sections = shown_cases.map(|(finding, number)| section(dir, results, finding, number));
    let page = Page {
        js: COPY_AND_SAVE_JS,
        dir,
        results,
        worker: worker_command(&results.command).unwrap_or("The built-in client".into()),
        command: shell_line(&results.command),
        status,
        tone,
        grid: grid(results),
        sections: sections.collect(),
    };
    Ok(shown(page.render()?))
}

fn section<'a>(dir: &Path, results: &Results, finding: Finding<'a>, number: usize) -> Section<'a> {
    let (diagram, report) = if finding.failure.app.is_some() {
        (sequence::of_app(dir, &finding), None)
    } else {
        let (run, empty) = (write_case_report(dir, &finding), Run::default());
        let diagram = sequence::finding(dir, results, &finding, run.as_ref().unwrap_or(&empty));
        let folder = finding.case.folder.as_deref().unwrap_or_default();
        (diagram, Some(run.map(|_| link::report(folder))))
    };
    let (anchor, label) = if finding.is_limit {
        ("late-step".to_owned(), "The Kleppmann pause".to_owned())
    } else {
        (format!("finding-{number}"), format!("Finding {number}"))
    };

    let draw = |narrow| sequence::draw(&diagram, narrow, &|_| None, &|_| false);
    let diagrams = (!diagram.rows.is_empty()).then(|| draw(false) + &draw(true));
    let trace = results.servers.and_then(|_| finding.whole_trace(dir).ok());
    let logs = trace.map(|trace| server_logs::logs(dir, &trace, finding.failure, 120));
    Section {
        anchor,
        label,
        whole_trace: finding
            .whole_app_trace(dir, 120)
            .unwrap_or_default()
            .join("\n"),
        logs: logs.unwrap_or_default().join("\n"),
        diagrams: diagrams.unwrap_or_default(),
        trace: finding.trace(dir, 120).join("\n"),
        remedy: likely_fix(&finding, dir),
        report,
        finding,
    }
}

fn write_case_report(dir: &Path, finding: &Finding<'_>) -> Result<Run, String> {
    let folder = finding.case.dir(dir).ok_or("the case has no folder")?;
    let run = Run::load(&folder, Pass::default()).map_err(|e| e.to_string())?;
    files::write_run(&folder, &run).map_err(|e| e.to_string())?;
    Ok(run)
}

fn seconds(nanos: &i64) -> f64 {
    *nanos as f64 / 1e9
}

impl<'a> Page<'a> {
    fn evidence(&self, case: &CaseResult) -> Option<Evidence> {
        Evidence::read(&case.dir(self.dir)?).ok()
    }

    /// The section of the finding that a case belongs to.
    fn section_of(&self, id: &str) -> Option<&Section<'a>> {
        let mut sections = self.sections.iter();
        sections.find(|s| s.finding.case.id == id || s.finding.other_ids().contains(&id))
    }
}

/// The style, the mark and the label of a case.
fn badge(case: &CaseResult) -> (&'static str, &'static str, &'static str) {
    let tone = match case.status {
        _ if case.known.is_some() => return (Tone::Unsure.class(), "k", "Known"),
        CaseStatus::NotApplicable => return ("idle", "–", findings::label(case.status)),
        CaseStatus::Passed => Tone::Good,
        CaseStatus::Failed | CaseStatus::Error => Tone::Bad,
        _ => Tone::Unsure,
    };
    (tone.class(), tone.mark(), findings::label(case.status))
}
