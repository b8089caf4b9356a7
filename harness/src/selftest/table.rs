//! Formats the results of the self-test as text, Markdown and HTML.

use fencepost_reports::markdown::{Inline, Markdown};
use fencepost_reports::{ReportError, track_record};

use super::outcome::{Row, State};
use crate::batch::table::plain;

const HEADER: [&str; 5] = ["", "bug", "reported as", "found", "correct version\npassed"];
const COLUMNS: [&str; 7] = [
    "case",
    "bug",
    "in",
    "reported as",
    "after",
    "found",
    "correct version passed",
];

pub(crate) fn text(rows: &[Row]) -> String {
    let lines = rows.iter().map(|row| {
        let [mark, _, by, flagged, _, caught, clean] = cells(row);
        vec![
            mark,
            format!("{}\n  in {by}", row.name),
            flagged,
            caught,
            clean,
        ]
    });
    let mut text = format!("{}\n", plain(HEADER, lines));
    for row in rows.iter().filter(|r| r.state != State::Proven) {
        let word = match row.state {
            State::Skipped => "not run here",
            _ => "FAILED",
        };
        text += &format!("{word}: {} in {}: {}\n", row.name, row.by, row.why);
    }
    text + &tally(rows)
}

pub(crate) fn tally(rows: &[Row]) -> String {
    let count = |state| rows.iter().filter(|r| r.state == state).count();
    let (proven, failed, skipped) = (
        count(State::Proven),
        count(State::Failed),
        count(State::Skipped),
    );
    let mut text = format!("{proven} of {} self-test cases passed", proven + failed);
    if skipped > 0 {
        text += &format!("; {skipped} cannot run on this machine");
    }
    text
}

/// Formats the results as Markdown, headed by the command and the date.
pub(crate) fn markdown(rows: &[Row], command: &str, day: &str) -> String {
    let mut document = Markdown::default();
    document.paragraph(format!("`{command}`, {day}: {}.", tally(rows)));

    let lines = rows.iter().map(|row| {
        let mut cells = cells(row);
        cells[0] = match row.state {
            State::Proven => row.name.clone(),
            State::Failed => format!("❌ {}", row.name),
            State::Skipped => format!("– {}", row.name),
        };
        cells[1] = row.mistake.clone();
        Vec::from(cells.map(Inline::from))
    });
    document.table(&COLUMNS, lines);
    document.into_text()
}

/// Formats the results as HTML, with a link to each run's report.
///
/// # Errors
/// If the template cannot be rendered.
pub(crate) fn page(rows: &[Row], command: &str, day: &str) -> Result<String, ReportError> {
    let control = |row: &Row| {
        let [_, _, by, flagged, after, caught, clean] = cells(row);
        track_record::Control {
            proven: (row.state != State::Skipped).then_some(row.state == State::Proven),
            ids: row.name.clone(),
            mistake: row.mistake.clone(),
            why: row.why.clone(),
            by,
            flagged,
            after,
            runs: [(caught, row.with.clone()), (clean, row.without.clone())],
        }
    };
    track_record::page(
        &tally(rows),
        command,
        day,
        rows.iter().map(control).collect(),
    )
}

fn cells(row: &Row) -> [String; 7] {
    let mark = match row.state {
        State::Proven => "ok",
        State::Failed => "!!",
        State::Skipped => "--",
    };
    let after = row.found.map_or(String::new(), |f| {
        format!("{:.1} s, {} operations", f.seconds, f.operations)
    });
    let share = |n: u64, of: u64| match of {
        0 => String::new(),
        _ => format!("{n} of {of}"),
    };
    let flagged = match row.flagged.is_empty() {
        true => "nothing".into(),
        false => row.flagged.join(", "),
    };
    [
        mark.into(),
        String::new(),
        row.by.clone(),
        flagged,
        after,
        share(row.caught, row.runs),
        share(row.clean, row.twins),
    ]
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::outcome::Found;
    use super::*;

    fn row(state: State) -> Row {
        Row {
            ids: vec!["A2".into()],
            name: "unchecked-delete".into(),
            mistake: "a plain DEL".into(),
            by: "redis".into(),
            flagged: vec!["owner-only".into()],
            state,
            why: "it was not seen".into(),
            caught: 1,
            runs: 2,
            clean: 2,
            twins: 2,
            with: vec!["with-1".into()],
            without: vec!["without-1".into()],
            found: Some(Found {
                seconds: 1.25,
                operations: 40,
            }),
        }
    }

    #[test]
    fn what_failed_and_what_was_not_run_say_why() {
        let rows = [row(State::Proven), row(State::Failed), row(State::Skipped)];
        let text = text(&rows);
        assert!(text.contains("FAILED: unchecked-delete in redis: it was not seen"));
        assert!(text.ends_with("1 of 2 self-test cases passed; 1 cannot run on this machine"));
        let md = markdown(&rows, "fencepost selftest", "2026-01-01");
        assert!(
            md.contains("| unchecked-delete | a plain DEL | redis | owner-only |"),
            "{md}"
        );
        assert!(
            md.contains("❌ unchecked-delete") && md.contains("1 of 2"),
            "{md}"
        );
    }

    #[test]
    fn the_page_begins_with_what_failed_and_leads_to_every_run() {
        let mut failed = row(State::Failed);
        failed.why = "<script>".into();
        let html = page(&[row(State::Proven), failed], "fencepost selftest", "").unwrap();
        assert!(
            html.contains("<h1>1 of 2 self-test cases passed</h1>"),
            "{html}"
        );
        assert!(html.find("✗ failed").unwrap() < html.find("✓ proven").unwrap());
        assert!(html.contains("./with-1/report.html") && html.contains("./without-1/report.html"));
        assert!(!html.contains("<script>"));
    }
}
