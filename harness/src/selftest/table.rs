//! Formats the results of the self-test as text, Markdown and HTML.

use fencepost_reports::markdown::{Inline, Markdown};
use fencepost_reports::track_record::Standing;
use fencepost_reports::{ReportError, track_record};

use super::figures::Figures;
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

/// The results of one self-test.
pub(crate) struct Summary<'a> {
    pub rows: &'a [Row],
    pub figures: &'a [Figures],
    /// The command that repeats the self-test.
    pub command: &'a str,
    pub day: &'a str,
}

impl Summary<'_> {
    pub(crate) fn text(&self) -> String {
        let table = self.rows.iter().map(|row| {
            let mark = match row.state {
                State::Proven => "ok",
                State::Failed => "!!",
                State::Missed | State::Skipped => "--",
            };
            vec![
                mark.into(),
                format!("{}\n  in {}", row.name, place(row)),
                reported_as(row),
                share(row.caught, row.runs),
                share(row.clean, row.twins),
            ]
        });

        let mut lines = vec![plain(HEADER, table).to_string()];
        for row in self.rows {
            let word = match row.state {
                State::Proven => continue,
                State::Failed => "FAILED",
                State::Missed => "missed",
                State::Skipped => "not run",
            };
            lines.push(format!("{word}: {}: {}", place(row), row.why));
        }
        lines.extend(self.figure_lines());
        lines.push(self.tally());
        lines.join("\n")
    }

    pub(crate) fn markdown(&self) -> String {
        let mut document = Markdown::default();
        document.paragraph(format!(
            "`{}`, {}: {}.",
            self.command,
            self.day,
            self.tally()
        ));
        document.list(self.figure_lines());

        let lines = self.rows.iter().map(|row| {
            let name = match row.state {
                State::Proven => row.name.clone(),
                State::Failed => format!("❌ {}", row.name),
                State::Missed | State::Skipped => format!("– {}", row.name),
            };
            let cells = [
                name,
                row.about.clone(),
                place(row),
                reported_as(row),
                after(row),
                share(row.caught, row.runs),
                share(row.clean, row.twins),
            ];
            Vec::from(cells.map(Inline::from))
        });
        document.table(&COLUMNS, lines);
        document.into_text()
    }

    /// The page, with a link to each run's report.
    ///
    /// # Errors
    /// If the template cannot be rendered.
    pub(crate) fn html(&self) -> Result<String, ReportError> {
        let controls = self.rows.iter().map(|row| track_record::Control {
            standing: match row.state {
                State::Proven => Standing::Proven,
                State::Failed => Standing::Failed,
                State::Missed => Standing::Missed,
                State::Skipped => Standing::NotRun,
            },
            ids: row.name.clone(),
            mistake: row.about.clone(),
            why: row.why.clone(),
            by: place(row),
            flagged: reported_as(row),
            after: after(row),
            runs: [
                (share(row.caught, row.runs), row.with.clone()),
                (share(row.clean, row.twins), row.without.clone()),
            ],
        });
        let (headline, figures) = (self.tally(), self.figure_lines());
        track_record::page(
            &headline,
            &figures,
            self.command,
            self.day,
            controls.collect(),
        )
    }

    fn figure_lines(&self) -> Vec<String> {
        self.figures.iter().map(ToString::to_string).collect()
    }

    fn tally(&self) -> String {
        let count = |state| self.rows.iter().filter(|row| row.state == state).count();
        let (missed, skipped) = (count(State::Missed), count(State::Skipped));

        let ran = self.rows.len() - skipped;
        let mut text = format!("{} of {ran} self-test cases passed", count(State::Proven));
        if missed > 0 {
            text += &format!("; {missed} missed a bug that may be missed");
        }
        if skipped > 0 {
            text += &format!("; {skipped} not run");
        }
        text
    }
}

fn place(row: &Row) -> String {
    format!("{} ({})", row.lock, row.part)
}

fn reported_as(row: &Row) -> String {
    let mut required = row.flagged.clone();
    if !row.symptoms.is_empty() {
        required.push(row.symptoms.join(" or "));
    }
    if required.is_empty() {
        return "no finding".into();
    }
    required.join(", ")
}

fn after(row: &Row) -> String {
    row.found.map_or(String::new(), |found| {
        format!("{:.1} s, {} operations", found.seconds, found.operations)
    })
}

fn share(count: usize, total: usize) -> String {
    match total {
        0 => String::new(),
        _ => format!("{count} of {total}"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::outcome::Found;
    use super::*;

    fn row(state: State) -> Row {
        Row {
            part: "checks".into(),
            ids: vec!["A2".into()],
            name: "unchecked-delete".into(),
            about: "a plain DEL".into(),
            lock: "redis".into(),
            flagged: vec!["owner-only".into()],
            symptoms: Vec::new(),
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

    fn summary(rows: &[Row]) -> Summary<'_> {
        Summary {
            rows,
            figures: &[],
            command: "fencepost selftest",
            day: "2026-01-01",
        }
    }

    #[test]
    fn what_failed_and_what_was_not_run_say_why() {
        let rows = [row(State::Proven), row(State::Failed), row(State::Skipped)];
        let text = summary(&rows).text();
        assert!(text.contains("FAILED: redis (checks): it was not seen"));
        assert!(text.ends_with("1 of 2 self-test cases passed; 1 not run"));
        let md = summary(&rows).markdown();
        assert!(
            md.contains("| unchecked-delete | a plain DEL | redis "),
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
        let html = summary(&[row(State::Proven), failed]).html().unwrap();
        assert!(
            html.contains("<h1>1 of 2 self-test cases passed</h1>"),
            "{html}"
        );
        assert!(html.find("✗ failed").unwrap() < html.find("✓ proven").unwrap());
        assert!(html.contains("./with-1/report.html") && html.contains("./without-1/report.html"));
        assert!(!html.contains("<script>"));
    }
}
