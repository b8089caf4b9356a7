//! The rows in which a report shows the trace of an application, and their layout as text.

use std::collections::BTreeSet;

use fencepost_history::printable;

use crate::read::suite::{LineKind, TraceLine};
use crate::words::{clip, fold, list, of};

/// The most characters that are shown of a service's name.
const SERVICE_WIDTH: usize = 24;

pub(crate) enum Row {
    Line {
        line: Box<TraceLine>,
        /// Whether the line is part of the proof.
        is_marked: bool,
    },
    Folded(Folded),
}

/// Stands for consecutive lines that are not shown.
#[derive(Default)]
pub(crate) struct Folded {
    /// The time of the last of them.
    pub time: i64,
    requests: usize,
    copies: BTreeSet<String>,
    has_passed_time: bool,
}

impl Folded {
    /// `line` is a request, or the passing of time.
    pub(super) fn add(&mut self, line: &TraceLine) {
        self.time = line.time;
        if !is_request(line) {
            self.has_passed_time = true;
            return;
        }

        self.requests += 1;
        if !self.copies.contains(&line.actor) {
            self.copies.insert(line.actor.clone());
        }
    }

    pub(crate) fn text(&self) -> String {
        if self.requests == 0 {
            return "… more time passes".into();
        }

        let copies = Vec::from_iter(self.copies.iter().map(String::as_str));
        let requests = of(self.requests, "more request");
        let time = if self.has_passed_time {
            ", while time passes"
        } else {
            ""
        };
        format!("… {requests} of {}{time}", list(&copies))
    }
}

pub(crate) fn is_request(line: &TraceLine) -> bool {
    matches!(line.kind, LineKind::Request | LineKind::Keepalive)
}

/// The name of the service that got a request.
pub(crate) fn service(request: &TraceLine) -> String {
    let name = request.service.as_deref().unwrap_or("service");
    clip(&printable(name), SERVICE_WIDTH)
}

/// What follows a request: its response after `arrow`, and what the test did to it.
pub(crate) fn outcome(request: &TraceLine, arrow: &str) -> String {
    let response = request
        .response
        .iter()
        .map(|text| format!("{arrow} {text}"));
    let disturbance = request.disturbed.iter().map(|text| format!("({text})"));
    Vec::from_iter(response.chain(disturbance)).join("  ")
}

/// The rows as aligned text, with `>` before each marked one. Long rows are wrapped, and never cut.
pub(crate) fn text(rows: &[Row], width: usize) -> Vec<String> {
    let services = rows.iter().filter_map(|row| match row {
        Row::Line { line, .. } if is_request(line) => Some(service(line).chars().count()),
        _ => None,
    });
    let column = services.max().unwrap_or_default();
    let indent = " ".repeat("> A  ".len() + column + 2);
    let wrap = |text: String| fold(&printable(&text), width, &indent);

    let mut lines = Vec::new();
    for row in rows {
        let (line, mark) = match row {
            Row::Line { line, is_marked } => (line, if *is_marked { '>' } else { ' ' }),
            Row::Folded(folded) => {
                lines.extend(wrap(format!("     {}", folded.text())));
                continue;
            }
        };

        let start = format!("{mark} {:<2}", line.actor);
        if is_request(line) {
            let mut request = wrap(format!("{start} {:<column$}  {}", service(line), line.text));
            append(
                &mut request,
                &printable(&outcome(line, "->")),
                width,
                &indent,
            );
            lines.extend(request);
        } else if line.actor.is_empty() {
            lines.extend(wrap(format!("{start} ({})", line.text)));
        } else {
            lines.extend(wrap(format!("{start} {}", line.text)));
        }
    }
    lines
}

/// Adds an outcome to the last line of its request, or below it if it does not fit there.
fn append(request: &mut Vec<String>, outcome: &str, width: usize, indent: &str) {
    if outcome.is_empty() {
        return;
    }

    let room = width.saturating_sub(outcome.chars().count() + 2);
    match request.last_mut() {
        Some(last) if last.chars().count() <= room => *last += &format!("  {outcome}"),
        _ => request.extend(fold(&format!("{indent}{outcome}"), width, indent)),
    }
}
