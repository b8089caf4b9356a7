//! Renders the `report.html` of `fencepost test`.

use std::path::Path;

use askama::Template;

use crate::ReportError;
use crate::draw::sequence;
use crate::explain::likely_fix::likely_fix;
use crate::explain::suite::aliases::with_lock_alias;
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
    /// The diagram for wide and for narrow screens. It is empty if there is nothing to draw.
    diagrams: String,
    trace: String,
    /// What the servers logged, in a server case.
    logs: String,
    remedy: Option<&'a str>,
    /// The link to the report of the case, or why there is none.
    report: Result<String, String>,
}

/// Also writes the report of each finding's case, to which the page links.
pub(super) fn page(dir: &Path, results: &Results) -> Result<String, ReportError> {
    let (status, tone) = findings::status(results);
    let findings =
        (findings::findings(results).into_iter()).chain(findings::known_findings(results));
    let page = Page {
        js: COPY_AND_SAVE_JS,
        dir,
        results,
        worker: worker_command(&results.command).unwrap_or("The built-in client".into()),
        command: shell_line(&results.command),
        status,
        tone,
        grid: grid(results),
        sections: findings.map(|f| section(dir, results, f)).collect(),
    };
    Ok(shown(page.render()?))
}

fn section<'a>(dir: &Path, results: &Results, finding: Finding<'a>) -> Section<'a> {
    let run = write_case_report(dir, &finding);
    let diagram = sequence::finding(
        dir,
        results,
        &finding,
        run.as_ref().unwrap_or(&Run::default()),
    );
    let draw = |narrow| sequence::draw(&diagram, narrow, &|_| None, &|_| false);
    let diagrams = (!diagram.rows.is_empty()).then(|| draw(false) + &draw(true));
    let trace = results.servers.and_then(|_| finding.whole_trace(dir).ok());
    let logs = trace.map(|trace| server_logs::logs(dir, &trace, finding.failure, 120));
    Section {
        logs: logs.unwrap_or_default().join("\n"),
        diagrams: diagrams.unwrap_or_default(),
        trace: finding.trace(dir, 120).join("\n"),
        remedy: likely_fix(&finding, dir),
        report: run.map(|_| link::report(finding.case.folder.as_deref().unwrap_or_default())),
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

impl Page<'_> {
    fn evidence(&self, case: &CaseResult) -> Option<Evidence> {
        Evidence::read(&case.dir(self.dir)?).ok()
    }

    /// The number of the finding that a case belongs to.
    fn finding_of(&self, id: &str) -> Option<usize> {
        let has = |s: &Section<'_>| s.finding.case.id == id || s.finding.other_ids().contains(&id);
        self.sections.iter().position(has).map(|n| n + 1)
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
