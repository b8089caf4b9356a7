//! Renders `matrix.html`, the page of `fencepost matrix`: a table of services and faults, in which
//! each cell links to a run's report.
//!
//! `matrix.json` is `{"format":1,"rows":[…]}`, where each row is a [`Row`]. Values that a run did
//! not measure are null or absent.

use std::iter;

use askama::Template;
use fencepost_checker::verdict::Verdict;
use serde::Deserialize;

use crate::ReportError;
use crate::pages::comparison::{Choice, broken, choices, kept, overload_mark, why_untested};
use crate::pages::link;
use crate::read::batch::row::{Came, Row};
use crate::read::upgrade::stored_rows;
use crate::words::{Tone, clip, ms, of, outcome_of, rate, span};

/// The headings of [`Detail::figures`].
const FIGURES: [&str; 5] = [
    "Acquire p50",
    "Acquire p99",
    "Cycles/s",
    "Outage",
    "Heal to grant",
];

/// The contents of `matrix.json`.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Matrix {
    #[serde(deserialize_with = "stored_rows")]
    pub rows: Vec<Row>,
}

#[derive(Template)]
#[template(path = "matrix.html")]
struct Page {
    headline: String,
    choices: Vec<Choice>,
    faults: Vec<String>,
    lines: Vec<Line>,
    tally: String,
    overloaded: bool,
    details: Vec<Detail>,
}

struct Line {
    system: String,
    cells: Vec<Vec<Cell>>,
}

struct Cell {
    href: String,
    class: &'static str,
    mark: &'static str,
    scenario: String,
    outcome: String,
    said: String,
    outage: Option<String>,
}

struct Detail {
    system: String,
    fault: String,
    scenario: String,
    href: String,
    class: &'static str,
    outcome: String,
    violated: String,
    held: usize,
    unknown: usize,
    figures: [String; 5],
}

/// Renders the page as HTML, and escapes all text from the file.
pub(crate) fn page(matrix: &Matrix) -> Result<String, ReportError> {
    let mut faults: Vec<String> = Vec::new();
    let mut systems: Vec<&str> = Vec::new();
    for row in &matrix.rows {
        if !faults.contains(&row.planned.fault) {
            faults.push(row.planned.fault.clone());
        }
        if !systems.contains(&row.planned.system.as_str()) {
            systems.push(&row.planned.system);
        }
    }
    let lines = systems.iter().map(|system| {
        let cell = |fault: &String| {
            let here = matrix
                .rows
                .iter()
                .filter(|r| r.planned.system == *system && r.planned.fault == *fault);
            here.map(cell).collect()
        };
        Line {
            system: (*system).to_string(),
            cells: faults.iter().map(cell).collect(),
        }
    });
    let count = |outcome| matrix.rows.iter().filter(|r| r.outcome == outcome).count();
    let (good, unfit) = (count(Came::WELL), count(Came::UNFIT));
    let choices = choices(&matrix.rows);
    let whole = |c: &&Choice| c.breaks.is_empty() && c.unsure.is_empty() && !c.bears.is_empty();
    let page = Page {
        headline: match (choices.iter().filter(whole).count(), choices.len()) {
            (_, 0) => "No service was tested".into(),
            (n, all) => format!("{n} of {} stayed safe in every run", of(all, "service")),
        },
        choices,
        lines: lines.collect(),
        faults,
        tally: format!(
            "{good} of {} runs had the expected outcome.",
            matrix.rows.len() - unfit
        ),
        overloaded: matrix.rows.iter().any(|row| !overload_mark(row).is_empty()),
        details: matrix.rows.iter().map(detail).collect(),
    };
    Ok(page.render()?)
}

fn violated(row: &Row) -> Vec<&str> {
    let all = row
        .checks
        .iter()
        .filter(|(_, answer)| **answer == Verdict::Violated);
    all.map(|(name, _)| name.as_str()).collect()
}

/// The scenario, and the seed that distinguishes the run from others in its cell.
fn label(row: &Row) -> String {
    format!("{}, seed {}", row.planned.scenario, row.planned.seed)
}

/// The explanation beside a cell's mark. It is empty if the service kept its guarantees.
fn said(row: &Row, kept: bool) -> String {
    let violated = violated(row);
    if row.outcome == Came::UNFIT {
        row.reason.clone()
    } else if kept {
        String::new()
    } else if row.outcome == Came::WELL && broken(row).is_empty() {
        why_untested(row).unwrap_or_default()
    } else if !row.says.is_empty() {
        row.says.clone()
    } else if violated.is_empty() {
        "nothing violated".into()
    } else {
        format!("violated: {}", violated.join(", "))
    }
}

/// Shows whether the service was safe or, if that is unknown, the run's outcome.
fn cell(row: &Row) -> Cell {
    let kept = kept(row);
    let (tone, truth) = match (broken(row).as_slice(), kept) {
        ([], true) => (Tone::Good, "safe".to_owned()),
        ([], false) if row.outcome == Came::WELL => (Tone::Unsure, "not tested".into()),
        ([], false) => (
            outcome_of(row.outcome.judged()).1,
            row.outcome.name().replace('-', " "),
        ),
        ([..], _) => (Tone::Bad, "unsafe".into()),
    };
    let outage = row
        .figures
        .outage_ms
        .map(|ms| format!("{} without a grant", span((ms * 1e6) as i64)));
    Cell {
        href: link::report(&row.planned.run),
        class: tone.class(),
        mark: tone.mark(),
        scenario: label(row),
        outcome: truth,
        said: clip(&said(row, kept), 260),
        outage,
    }
}

fn detail(row: &Row) -> Detail {
    let answers = |wanted: Verdict| row.checks.values().filter(|a| **a == wanted).count();
    let time = |value: Option<f64>| value.map_or("–".into(), |v| ms(v) + overload_mark(row));
    let long = |value: Option<f64>| value.map_or("–".into(), |v| span((v * 1e6) as i64));
    Detail {
        system: row.planned.system.clone(),
        fault: row.planned.fault.clone(),
        scenario: label(row),
        href: link::report(&row.planned.run),
        class: outcome_of(row.outcome.judged()).1.class(),
        outcome: row.outcome.name().replace('-', " "),
        violated: iter::once(violated(row).join(", "))
            .filter(|v| !v.is_empty())
            .chain(row.undemanded.iter().cloned())
            .collect::<Vec<_>>()
            .join("; "),
        held: answers(Verdict::Holds),
        unknown: answers(Verdict::Unknown),
        figures: [
            time(row.figures.acquire_p50_ms),
            time(row.figures.acquire_p99_ms),
            row.figures.throughput.map_or("–".into(), rate),
            long(row.figures.outage_ms),
            long(row.figures.recovery_ms),
        ],
    }
}
