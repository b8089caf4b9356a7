//! Lays out `review.md`, which has everything of `review.html` but its pictures.

use std::iter::once;

use super::page::{Column, Entry, LEGEND, LOAD, OVERLOAD, Page, SETTINGS};
use crate::pages::markdown::{Inline, Markdown};

const LOAD_COLUMNS: [&str; 4] = [
    "Candidate",
    "Acquire p50 / p99",
    "Lock cycles per second",
    "Note",
];

pub(super) fn of_review(page: &Page) -> String {
    let mut document = Markdown::default();
    document.heading(1, "Lock design review");
    document.paragraph(format!("{}.", page.headline));
    document.paragraph(&page.stores);
    let warnings = page.was_overloaded.then_some(OVERLOAD).into_iter();
    for warning in warnings.chain(page.errors.iter().map(String::as_str)) {
        document.quote(warning);
    }

    let candidates = page.columns.iter().map(|column| column.name.as_str());
    let header = Vec::from_iter(once("Event").chain(candidates));
    let rows = page.rows.iter().map(|row| {
        let cells = row.entries.iter().map(cell);
        once((&row.title).into()).chain(cells).collect()
    });
    document.table(&header, rows);
    document.list(LEGEND);

    document.heading(2, "What to build around each lock");
    for column in &page.columns {
        document.heading(3, &column.name);
        document.list(&column.conclusions);
    }

    document.heading(2, "Latency and throughput");
    document.table(&LOAD_COLUMNS, page.columns.iter().map(load));
    document.paragraph(LOAD);

    document.heading(2, "Versions and settings");
    let settings = page.columns.iter().map(|column| {
        let cells = once(&column.name).chain(&column.settings);
        cells.map(Inline::from).collect()
    });
    document.table(&Vec::from_iter(once("Candidate").chain(SETTINGS)), settings);

    document.heading(2, "Evidence");
    for row in &page.rows {
        for entry in &row.entries {
            document.heading(3, format!("{}: {}", row.title, entry.candidate));
            add_evidence(&mut document, entry);
        }
    }
    document.into_text()
}

fn cell(entry: &Entry) -> Inline {
    let text = (entry.lines.iter()).fold(Inline::bold(&entry.label), Inline::above);
    if entry.report.is_empty() {
        return text;
    }
    text.above(Inline::link("Open the case", &entry.report))
}

fn load(column: &Column) -> Vec<Inline> {
    let (latency, throughput) = match &column.load {
        Some(load) => (&*load.latency_text, &*load.throughput_text),
        None => ("not measured", "not measured"),
    };
    Vec::from([&*column.name, latency, throughput, &column.load_note].map(Inline::from))
}

fn add_evidence(document: &mut Markdown, entry: &Entry) {
    let mut text = format!(": {}", entry.cell.answers.join(". "));
    if !entry.cell.evidence.is_empty() {
        text += &format!(". {}", entry.cell.evidence.join(" "));
    }
    document.paragraph(Inline::bold(&entry.label).and(text));
    document.code(&entry.trace);

    if !entry.repeat.is_empty() {
        document.paragraph("Repeat this case:");
        document.code([&entry.repeat]);
    }
}
