//! Writes the `summary.md` of a batch: how many runs passed, each distinct finding with its fix,
//! and one line for each other failure. Traces and notes are folded away.
//!
//! GitHub rejects a job summary of more than a megabyte, so each part has a size limit and states
//! what it omits.

use std::collections::BTreeMap;
use std::path::Path;

use fencepost_checker::checks::plural;
use fencepost_checker::exit;
use fencepost_findings::gaps::{group, some_of};
use fencepost_history::saved;
use fencepost_reports::markdown::{Inline, Markdown};
use fencepost_reports::row::{Came, Planned, Row, exit_code};
use fencepost_reports::whose_store;
use fencepost_reports::words::clip;
pub use fencepost_systems::quoting::shell;

use super::noise::Compared;
use super::table::{Group, HEADER, groups, is_blank};
use super::{findings, lost};

/// The size limit of each of the summary's seven parts, in bytes.
const PART: usize = 145_000;
const TRUNCATED: &str = "(truncated; the JSON file in this folder has everything)";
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

    let mut document = Markdown::default();
    document.heading(1, format!("{mark} {title}: {}{gaps}", tally(rows)));
    let mut visible = vec![
        failures(dir, &in_full, command),
        other_failures(&others),
        measurements(rows, compared),
    ];
    let mut hidden = vec![remarks(rows), retried(rows)];
    // Below a finding, the table only distracts from it.
    if in_full.is_empty() {
        visible.push(table(rows));
    } else {
        hidden.insert(0, table(rows));
    }
    visible.push(known_findings(dir, rows));

    append_all(&mut document, &visible);
    let mut details = Markdown::default();
    append_all(&mut details, &hidden);
    document.fold("Notes on all runs", details);
    document.into_text()
}

fn append_all(document: &mut Markdown, parts: &[Markdown]) {
    for part in parts {
        document.append_within(part, PART, TRUNCATED);
    }
}

/// The table of all runs, followed by how many cases ran and by what was not tested.
fn table(rows: &[Row]) -> Markdown {
    let lines = Vec::from_iter(groups(rows).iter().map(Group::cells));
    let columns = Vec::from_iter((0..HEADER.len()).filter(|column| !is_blank(&lines, *column)));
    let header = Vec::from_iter(columns.iter().map(|column| HEADER[*column]));
    let shown = lines.iter().map(|cells| {
        let cells = columns.iter().map(|column| clip(&cells[*column], REASON));
        Vec::from_iter(cells.map(Inline::from))
    });

    let mut part = Markdown::default();
    part.table(&header, shown);
    let cases: usize = rows.iter().filter_map(|row| row.cases_run).sum();
    if cases > 0 {
        part.paragraph(format!("{} ran.", plural(cases as u64, "test case")));
    }

    let gaps = rows.iter().flat_map(|row| {
        let run = row.planned.run.as_str();
        row.gaps.iter().map(move |gap| (gap.as_str(), run))
    });
    let gaps = group(gaps).into_iter();
    let gaps = gaps.map(|(gap, runs)| clip(&format!("{}: {gap}", some_of(&runs)), REASON));
    part.section(2, "Not tested", gaps.collect());
    part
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

/// The comparison with the baseline, and the share of lost updates.
fn measurements(rows: &[Row], compared: &[Compared]) -> Markdown {
    let mut part = Markdown::default();
    let changes = compared.iter();
    let changes = changes.map(|c| vec![(&c.metric).into(), c.said().into()]);
    part.table(&["compared with the baseline", ""], changes);

    for line in lost::pooled(rows) {
        part.paragraph(clip(&line, REASON));
    }
    part
}

/// Whose store was used, and the notes of all runs.
fn remarks(rows: &[Row]) -> Markdown {
    let mut part = Markdown::default();
    for line in whose_store::of_batch(rows).into_iter().chain(notes(rows)) {
        part.paragraph(clip(&line, REASON));
    }
    part
}

/// Lists each known finding once, with the number of runs in which it occurred.
fn known_findings(dir: &Path, rows: &[Row]) -> Markdown {
    let mut lines = Vec::new();
    for ((headline, reason), runs) in findings::known(dir, rows) {
        let mut line = headline.to_owned();
        if !reason.is_empty() {
            line += &format!(" Reason: {}", clip(&reason, REASON));
        }
        lines.push(format!("{line} ({})", plural(runs.len() as u64, "run")));
    }

    let mut part = Markdown::default();
    part.section(2, "Known findings", lines);
    part
}

/// Describes failed runs in full.
fn failures(dir: &Path, rows: &[&Row], command: Command<'_>) -> Markdown {
    let mut part = Markdown::default();
    for row in rows {
        let run = &row.planned.run;
        part.heading(2, format!("{run}: {}", row.word()));

        // The run's own summary has its findings and its command, but no thresholds.
        let own = saved::read_text(&dir.join(run).join("summary.md")).ok();
        let own = own.filter(|_| !row.fails_by_threshold());
        let is_explained = own.is_some()
            && row.code() == Some(exit::VIOLATED)
            && row.measured.iter().all(|limit| limit.complaint().is_none());
        if !is_explained {
            part.paragraph(clip(&row.said(), REASON));
        }
        match own {
            Some(own) => part.nest(&own),
            None => part.code([format!("fencepost {}", shell(&command(&row.planned)))]),
        }

        if dir.join(run).join("report.html").exists() {
            part.paragraph(format!("Report: {run}/report.html"));
        }
    }
    part
}

fn other_failures(rows: &[&Row]) -> Markdown {
    let lines = rows.iter().map(|row| {
        let said = clip(&row.said(), REASON);
        format!("{}: {}: {said}", row.planned.run, row.word())
    });

    let mut part = Markdown::default();
    part.section(2, "Other failures", lines.collect());
    part
}

/// Whether a run passed although it left something untested.
pub(crate) fn has_gaps(rows: &[Row]) -> bool {
    let mut passed = rows.iter().filter(|row| row.code() == Some(exit::OK));
    passed.any(|row| !row.gaps.is_empty())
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

fn retried(rows: &[Row]) -> Markdown {
    let mut part = Markdown::default();
    let tries: usize = rows.iter().map(|row| row.failed_before.len()).sum();
    if tries == 0 {
        return part;
    }

    part.heading(2, "Retries");
    part.paragraph(format!(
        "These runs were repeated because the harness failed, not the lock ({tries} in all):"
    ));
    let again = rows.iter().filter(|row| !row.failed_before.is_empty());
    part.list(again.map(|row| {
        let why = clip(&row.failed_before.join("; "), REASON);
        format!("{}: {why}", row.planned.run)
    }));
    part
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
    fn green_summary_counts_cases_and_folds_its_notes() {
        let planned = Planned {
            test: Some(Default::default()),
            ..Planned::default()
        };
        let mut row = Row::new(&planned, Came::WELL, "");
        row.cases_run = Some(120);
        row.undemanded.push("overwrote a write".into());
        row.add_gap("power-cut".into());

        let text = summary("gate", Path::new(""), &[row], &[], &Planned::command);

        let (visible, folded) = text.split_once("<details>").unwrap();
        assert!(
            visible.contains("120 test cases ran") && visible.contains("power-cut"),
            "{text}"
        );
        assert!(
            !visible.contains("cycles/s") && !visible.contains("overwrote"),
            "{text}"
        );
        assert!(folded.contains("overwrote"), "{text}");
    }

    #[test]
    fn a_command_can_be_pasted() {
        let words = ["run", "a b", "it's", ""].map(str::to_owned);
        assert_eq!(shell(&words), r"run 'a b' 'it'\''s' ''");
    }
}
