//! Writes the `summary.md` of a batch: how many runs passed, the first failure with its trace, and
//! one line for each other failure.
//!
//! GitHub rejects a job summary of more than a megabyte, so each part has a size limit and states
//! what it omits.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fencepost_checker::checks::plural;
use fencepost_checker::exit;
use fencepost_reports::row::{Came, EXCUSED, Planned, Row, UNTESTED, exit_code};
use fencepost_reports::summary::md;
use fencepost_reports::whose_store;
use fencepost_reports::words::clip;
pub use fencepost_systems::quoting::shell;
use fencepost_testbed::worker::launch;

use super::noise::Compared;
use super::table::{HEADER, groups};
use super::{findings, lost};

/// The size limit of each of the summary's five parts, in bytes.
const PART: usize = 200_000;
/// The most characters that the summary shows of a run's reason or of a table cell.
const REASON: usize = 1000;

pub fn summary(title: &str, dir: &Path, rows: &[Row], compared: &[Compared]) -> String {
    with_commands(title, dir, rows, compared, &Planned::command)
}

/// Gives the arguments of `fencepost` that repeat a run.
type Command<'a> = &'a dyn Fn(&Planned) -> Vec<String>;

pub(super) fn with_commands(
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
    let parts = [
        format!(
            "# {mark} {}: {}{gaps}\n\n{}",
            md(title),
            tally(rows),
            table(rows)
        ),
        beside(compared) + &notes(rows),
        first(dir, rows, code, command),
        others(rows, code),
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

/// Lists what passing runs excused or left untested, each with the name of its run.
pub(crate) fn excused(rows: &[Row]) -> Vec<String> {
    let mut lines = Vec::new();
    for row in rows.iter().filter(|r| r.code() == Some(exit::OK)) {
        let (p, notes) = (&row.planned, row.undemanded.iter());
        for note in notes.filter(|note| note.starts_with(EXCUSED) || note.starts_with(UNTESTED)) {
            lines.push(format!(
                "{} on {}, seed {}: {note}",
                p.scenario, p.system, p.seed
            ));
        }
    }
    lines
}

/// The summary's notes: the store, the share of lost updates, and the excused violations.
fn notes(rows: &[Row]) -> String {
    let store = Vec::from_iter(whose_store::of_batch(rows));
    let lines = [store, lost::pooled(rows), excused(rows)].concat();
    let lines = lines.iter().map(|line| format!("\n{}\n", md(line)));
    lines.collect()
}

fn bad(rows: &[Row]) -> impl Iterator<Item = &Row> {
    rows.iter()
        .filter(|r| r.code().is_some_and(|c| c != exit::OK))
}

/// The `summary.md` of one run, with each heading demoted by two levels so that it can be nested.
fn own_summary(dir: &Path, run: &str) -> String {
    let own = std::fs::read_to_string(dir.join(run).join("summary.md")).unwrap_or_default();
    let demoted = |line: &str| format!("{}{line}\n", if line.starts_with('#') { "##" } else { "" });
    format!("\n{}", own.lines().map(demoted).collect::<String>())
}

/// Lists each known finding of `runs` once, with the number of runs in which it occurred.
fn known_findings(dir: &Path, runs: &[&Row]) -> String {
    let mut occurrences = BTreeMap::<String, BTreeSet<&str>>::new();
    for run in runs.iter().map(|row| row.planned.run.as_str()) {
        let Some(Ok(results)) = findings::read(&dir.join(run)) else {
            continue;
        };
        for cases in results.findings() {
            // Several entries, each with its own reason, can cover the violations of one finding.
            for known in cases.iter().flat_map(|case| &case.known) {
                let mut text = cases[0].headline().to_owned();
                if !known.reason.is_empty() {
                    text += &format!(" Reason: {}", md(&clip(&known.reason, REASON)));
                }
                occurrences.entry(text).or_default().insert(run);
            }
        }
    }
    if occurrences.is_empty() {
        return String::new();
    }

    let lines = occurrences
        .iter()
        .map(|(text, runs)| format!("- {text} ({})\n", plural(runs.len() as u64, "run")));
    format!("\n## Known findings\n\n{}", lines.collect::<String>())
}

/// Describes in full the first run whose outcome caused the batch's exit code.
fn first(dir: &Path, rows: &[Row], code: u8, command: Command<'_>) -> String {
    let Some(row) = bad(rows).find(|r| r.code() == Some(code)) else {
        // A gate that passes still shows its known findings.
        let with_known = rows.iter().filter(|row| !row.reason.is_empty());
        let (tests, runs): (Vec<_>, Vec<_>) =
            with_known.partition(|row| row.planned.test.is_some());
        let of_tests = tests.iter().map(|row| own_summary(dir, &row.planned.run));
        return of_tests.collect::<String>() + &known_findings(dir, &runs);
    };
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

fn others(rows: &[Row], code: u8) -> String {
    let told = bad(rows).find(|r| r.code() == Some(code));
    let others = bad(rows).filter(|r| told.is_none_or(|t| t.planned.run != r.planned.run));
    let line = |row: &Row| {
        let said = md(&clip(&row.said(), REASON));
        format!("- {}: {}: {said}\n", md(&row.planned.run), row.word())
    };
    let lines: String = others.map(line).collect();
    match lines.is_empty() {
        true => lines,
        false => format!("\n## Other failures\n\n{lines}"),
    }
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

/// Prefixes a worker's words with `NAME=VALUE` assignments. They replace the worker's own
/// assignments to the same variables, which would otherwise come later and win.
pub(crate) fn words_with_variables(assignments: &[String], words: &[String]) -> Vec<String> {
    let is_replaced = |word: &String| {
        let prefix = word.split_inclusive('=').next().unwrap_or_default();
        assignments.iter().any(|given| given.starts_with(prefix))
    };
    let leading = words
        .iter()
        .take_while(|word| launch::assignment(word).is_ok());
    let (own, command) = words.split_at(leading.count());

    let kept = own.iter().filter(|word| !is_replaced(word));
    assignments
        .iter()
        .chain(kept)
        .chain(command)
        .cloned()
        .collect()
}

/// Like [`words_with_variables`], for a command line. It keeps the user's quoting if it can.
pub(crate) fn with_variables(assignments: &[String], line: &str) -> String {
    if assignments.is_empty() {
        return line.into();
    }

    // A line with an unclosed quote is refused later.
    let words = shlex::split(line).unwrap_or_default();
    let merged = words_with_variables(assignments, &words);
    if merged.len() < assignments.len() + words.len() {
        shell(&merged)
    } else {
        format!("{} {line}", shell(assignments))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_checker::verdict::Outcome;

    use super::*;

    #[test]
    fn a_given_variable_replaces_the_workers_own() {
        let given = ["PATH_A=lib".to_owned()];
        for (line, wanted) in [
            (
                "PATH_A=.:src PATH=x w PATH_A=1",
                "PATH_A=lib PATH=x w PATH_A=1",
            ),
            ("PATH_AB=1 w", "PATH_A=lib PATH_AB=1 w"),
        ] {
            assert_eq!(
                shlex::split(&with_variables(&given, line)),
                shlex::split(wanted)
            );
        }
    }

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
        let text = summary("gate", dir.path(), &rows, &[]);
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
