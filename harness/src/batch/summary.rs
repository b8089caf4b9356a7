//! Writes the `summary.md` of a batch: how many runs passed, the notes that limit what a pass
//! means, each distinct finding with its trace, and one line for each other failure.
//!
//! GitHub rejects a job summary of more than a megabyte, so each part has a size limit and states
//! what it omits.

use std::collections::BTreeMap;
use std::path::Path;

use fencepost_checker::checks::plural;
use fencepost_checker::exit;
use fencepost_findings::gaps::{group, some_of};
use fencepost_reports::row::{Came, Planned, Row, exit_code};
use fencepost_reports::summary::md;
use fencepost_reports::whose_store;
use fencepost_reports::words::clip;
pub use fencepost_systems::quoting::shell;

use super::noise::Compared;
use super::table::{HEADER, groups};
use super::{findings, lost};

/// The size limit of each of the summary's six parts, in bytes.
const PART: usize = 170_000;
/// The most characters that the summary shows of a run's reason or of a table cell.
const REASON: usize = 1000;

/// Gives the arguments of `fencepost` that repeat a run.
type Command<'a> = &'a dyn Fn(&Planned) -> Vec<String>;

pub(super) fn summary(
    title: &str,
    dir: &Path,
    rows: &[Row],
    compared: &[Compared],
    command: Command<'_>,
) -> String {
    let code = exit_code(rows);
    let well = code == exit::OK && compared.iter().all(|c| c.code() == exit::OK);
    let mark = if well { "✅" } else { "❌" };
    let gaps = if has_gaps(rows) { " (with gaps)" } else { "" };
    let (in_full, others) = findings::split_failures(dir, rows);

    let parts = [
        format!(
            "# {mark} {}: {}{gaps}\n\n{}",
            md(title),
            tally(rows),
            table(rows)
        ),
        beside(compared) + &paragraphs(rows),
        String::from_iter(in_full.iter().map(|row| failure(dir, row, command))),
        other_failures(&others),
        known_findings(dir, rows),
        retried(rows),
    ];
    parts.into_iter().map(bounded).collect()
}

/// Truncates a part to [`PART`] bytes, at the end of a line.
fn bounded(text: String) -> String {
    if text.len() <= PART {
        return text;
    }
    let room = &text[..text.floor_char_boundary(PART)];
    let end = room.rfind('\n').map_or(0, |at| at + 1);
    format!(
        "{}\n(truncated; the JSON file in this folder has everything)\n",
        &room[..end]
    )
}

fn table(rows: &[Row]) -> String {
    let line = |cells: [String; HEADER.len()]| format!("| {} |\n", cells.join(" | "));
    let head = line(HEADER.map(str::to_owned)) + &line(HEADER.map(|_| "---".to_owned()));
    let kinds = groups(rows);
    let kinds = kinds
        .iter()
        .map(|g| line(g.cells().map(|cell| md(&clip(&cell, REASON)))));
    head + &kinds.collect::<String>()
}

/// The table that compares the batch with its baseline.
fn beside(compared: &[Compared]) -> String {
    if compared.is_empty() {
        return String::new();
    }
    let line = |c: &Compared| format!("| {} | {} |\n", md(&c.metric), md(&c.said()));
    let lines: String = compared.iter().map(line).collect();
    format!("\n| compared with the baseline | |\n|---|---|\n{lines}")
}

/// Each distinct note of these runs, with the runs that have it.
pub(crate) fn notes<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Vec<String> {
    let pairs = rows.into_iter().flat_map(|row| {
        let notes = row.undemanded.iter().chain([&row.tolerated]);
        notes.map(|note| (note.as_str(), row.planned.run.as_str()))
    });
    let groups = group(pairs.filter(|(note, _)| !note.is_empty()));
    Vec::from_iter((groups.iter()).map(|(note, runs)| format!("{}: {note}", some_of(runs))))
}

/// The store, the share of lost updates, and the notes of all runs.
fn paragraphs(rows: &[Row]) -> String {
    let store = Vec::from_iter(whose_store::of_batch(rows));
    let lines = [store, lost::pooled(rows), notes(rows)].concat();
    let lines = lines
        .iter()
        .map(|line| format!("\n{}\n", md(&clip(line, REASON))));
    lines.collect()
}

/// The `summary.md` of one run, with each heading demoted by two levels so that it can be nested.
fn own_summary(dir: &Path, run: &str) -> String {
    let own = std::fs::read_to_string(dir.join(run).join("summary.md")).unwrap_or_default();
    let demoted = |line: &str| format!("{}{line}\n", if line.starts_with('#') { "##" } else { "" });
    format!("\n{}", own.lines().map(demoted).collect::<String>())
}

/// Lists each known finding once, with the number of runs in which it occurred.
fn known_findings(dir: &Path, rows: &[Row]) -> String {
    let mut lines = String::new();
    for ((headline, reason), runs) in findings::known(dir, rows) {
        lines += &format!("- {headline}");
        if !reason.is_empty() {
            lines += &format!(" Reason: {}", md(&clip(&reason, REASON)));
        }
        lines += &format!(" ({})\n", plural(runs.len() as u64, "run"));
    }
    section("Known findings", &lines)
}

/// Puts a heading above `body`, unless it is empty.
fn section(heading: &str, body: &str) -> String {
    if body.is_empty() {
        return String::new();
    }
    format!("\n## {heading}\n\n{body}")
}

/// Describes a failed run in full.
fn failure(dir: &Path, row: &Row, command: Command<'_>) -> String {
    let run = &row.planned.run;
    let mut text = format!(
        "\n## {}: {}\n\n{}\n\n",
        md(run),
        row.word(),
        md(&clip(&row.said(), REASON))
    );
    // The run's own summary does not mention thresholds.
    if !row.fails_by_threshold() {
        text += own_summary(dir, run).trim_start();
    }
    if dir.join(run).join("report.html").exists() {
        text += &format!("\nReport: {}/report.html\n", md(run));
    }
    text + &format!("\n    fencepost {}\n", shell(&command(&row.planned)))
}

fn other_failures(rows: &[&Row]) -> String {
    let lines = rows.iter().map(|row| {
        let said = md(&clip(&row.said(), REASON));
        format!("- {}: {}: {said}\n", md(&row.planned.run), row.word())
    });
    section("Other failures", &String::from_iter(lines))
}

/// Whether a run passed although it left something untested.
pub(crate) fn has_gaps(rows: &[Row]) -> bool {
    let mut passed = rows.iter().filter(|row| row.code() == Some(exit::OK));
    passed.any(|row| row.gaps().next().is_some())
}

/// How many runs passed, and how many had each other outcome.
pub(crate) fn tally(rows: &[Row]) -> String {
    let mut words: BTreeMap<String, usize> = BTreeMap::new();
    for row in rows {
        *words.entry(row.word()).or_default() += 1;
    }
    let good = words.remove(Came::WELL.name()).unwrap_or_default();
    let unfit = words.remove(Came::UNFIT.name()).unwrap_or_default();
    let mut text = format!("{good} of {} runs passed", rows.len() - unfit);
    for (word, n) in words {
        text += &format!(", {n} {word}");
    }
    if unfit > 0 {
        text += &format!("; {unfit} not applicable");
    }
    text
}

fn retried(rows: &[Row]) -> String {
    let tries: usize = rows.iter().map(|r| r.failed_before.len()).sum();
    if tries == 0 {
        return String::new();
    }
    let line = |row: &Row| {
        let why = clip(&row.failed_before.join("; "), REASON);
        format!("- {}: {}\n", md(&row.planned.run), md(&why))
    };
    let again = rows.iter().filter(|r| !r.failed_before.is_empty());
    let lines: String = again.map(line).collect();
    format!(
        "\n## Retries\n\nThese runs were repeated because the harness failed, not the lock ({tries} in all):\n\n{lines}"
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_checker::verdict::Outcome;

    use super::*;

    /// GitHub: "supports content up to a size of 1024k".
    #[test]
    fn whatever_runs_say_the_summary_fits_a_job_and_tells_the_first_failure() {
        let dir = tempfile::tempdir().unwrap();
        let row = |seed: u64| {
            let planned = Planned {
                run: format!("r-{seed}"),
                scenario: format!("s{seed}"),
                seed,
                ..Planned::default()
            };
            let mut row = Row::new(
                &planned,
                Came::Judged(Outcome::Violated),
                "\u{202e}".repeat(5000),
            );
            row.failed_before = vec!["|".repeat(5000)];
            row
        };
        let rows: Vec<Row> = (0..1000).map(row).collect();
        std::fs::create_dir(dir.path().join("r-0")).unwrap();
        let story = "## What happened\n\nit broke\n".to_owned() + &"x".repeat(2_000_000);
        std::fs::write(dir.path().join("r-0/summary.md"), story).unwrap();
        let text = summary("gate", dir.path(), &rows, &[], &Planned::command);
        assert!(text.len() < 1 << 20, "{}", text.len());
        assert!(text.starts_with("# ❌ gate: 0 of 1000 runs"));
        for part in [
            "## r-0: violated",
            "#### What happened",
            "it broke",
            "## Other failures",
            "(truncated",
        ] {
            assert!(text.contains(part), "{part}");
        }
    }

    #[test]
    fn a_command_can_be_pasted() {
        let words = ["run", "a b", "it's", ""].map(str::to_owned);
        assert_eq!(shell(&words), r"run 'a b' 'it'\''s' ''");
    }
}
