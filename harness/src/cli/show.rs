//! Prints results on the terminal for several subcommands: the verdicts and figures of a single
//! run, or the progress lines and final table of a batch of runs.

use std::path::Path;

use comfy_table::presets::UTF8_HORIZONTAL_ONLY;
use comfy_table::{LineStyle, Table};
use fencepost_checker::checks::plural;
use fencepost_checker::exit;
use fencepost_checker::verdict::{Expected, VerdictFile};
use fencepost_reports::row::{Came, Row};
use fencepost_reports::terminal::{self, Context, Digest};
use fencepost_run::Report;
use fencepost_run::core::Figures;
use fencepost_secrets::out::raw;
use serde_json::json;

use crate::batch::noise::Compared;
use crate::batch::{Batch, lost, summary, table};

/// Prints the run's verdict, figures and folder as one JSON object.
pub(crate) fn json(report: &Report) {
    let object = json!({
        "dir": report.dir, "headline": report.digest.headline, "verdict": report.verdict, "failure": report.failure, "warnings": report.warnings,
        "findings": report.digest.findings(), "exit_code": report.exit_code,
        "undemanded": report.notes, "machines": report.machines,
        "figures": report.figures.to_json(report.target_rate),
    });
    raw(object);
}

/// Prints a run that has just ended: one screen, or everything if `verbose`.
pub(crate) fn run(report: &Report, verbose: bool) {
    let context = Context {
        failure: report.failure.clone(),
        warnings: report.warnings.clone(),
        notes: report.notes.clone(),
        load: load(&report.figures, report.target_rate),
        footer: (accept_line(report).into_iter())
            .chain(report_line(&report.dir))
            .collect(),
    };
    if !verbose {
        return println!("{}", report.digest.screen(&report.verdict, &context));
    }
    let mut details = operations(&report.figures);
    let machines = report.machines.iter().enumerate();
    details.extend(machines.map(|(n, machine)| format!("engine:{n} is {machine}")));
    in_full(&report.digest, &report.verdict, &context, &details);
}

/// Prints a saved run as [`run`] does. The lines of `commands` precede the path of the report.
pub(crate) fn saved_run(
    dir: &Path,
    digest: &Digest,
    verdict: &VerdictFile,
    commands: &[String],
    verbose: bool,
) {
    let context = Context {
        footer: commands.iter().cloned().chain(report_line(dir)).collect(),
        ..Context::default()
    };
    if verbose {
        in_full(digest, verdict, &context, &[]);
    } else {
        println!("{}", digest.screen(verdict, &context));
    }
}

fn in_full(digest: &Digest, verdict: &VerdictFile, context: &Context, details: &[String]) {
    println!("{}\n\n{}", digest.explanation(), verdicts(verdict, digest));
    if let Some(load) = &context.load {
        wrapped("Load: ", load);
    }
    for line in details {
        println!("{line}");
    }
    for why in &context.notes {
        wrapped("Note: ", why);
    }
    for warning in context.warnings.iter().chain(&verdict.warnings) {
        wrapped("Warning: ", warning);
    }
    println!("\n{}", digest.result(verdict, context).join("\n"));
}

/// Prints prose after a label, wrapped at word boundaries.
pub(crate) fn wrapped(label: &str, text: &str) {
    println!("{}", terminal::wrap(label, text).join("\n"));
}

/// Prints one finished run of a batch on standard error.
pub(crate) fn progress(label: &str, row: &Row) {
    let mut row = row.clone();
    // The findings of a test are printed at the end.
    if row.planned.test.is_some() && row.code() == Some(exit::VIOLATED) {
        row.reason.clear();
        row.checks.clear();
    }
    eprintln!("{}", row_text(label, &row));
}

/// The outcome of a run after `label`, with every line but the first indented.
fn row_text(label: &str, row: &Row) -> String {
    let line = table::line(row);
    let (first, rest) = line.split_once(' ').unwrap_or((&line, ""));
    terminal::wrap(&format!("{label}{first} "), rest).join("\n")
}

/// The command that accepts what fails a run, if it can be accepted.
fn accept_line(report: &Report) -> Option<String> {
    let findings = report.digest.findings()?;
    let has_gaps = findings.is_whole() && findings.missed().next().is_some();
    if findings.new_failures().next().is_none() && !has_gaps {
        return None;
    }

    let words = findings.command.iter().map(String::as_str);
    let known_file = words.skip_while(|word| *word != "--known").nth(1);
    Some(accept_command(&report.dir, known_file))
}

/// The line that shows how to add the findings in `dir` to a file of known findings.
pub(crate) fn accept_command(dir: &Path, known_file: Option<&str>) -> String {
    let mut command = vec!["fencepost".to_owned(), "accept".into(), near(dir)];
    if let Some(path) = known_file {
        command.extend(["--known".into(), path.into()]);
    }
    format!("Accept: {}", summary::shell(&command))
}

/// The path of the report in `dir`, if there is one.
fn report_line(dir: &Path) -> Option<String> {
    let page = dir.join("report.html");
    page.is_file().then(|| format!("Report: {}", near(&page)))
}

/// Prints a batch: a table, the changes from a baseline, each failure with the command that repeats
/// it, and the result. It omits the findings and notes of the tests in `explained`, which were
/// printed before.
pub(crate) fn results(results: &Batch, page: &str, explained: &[&str]) {
    let rows = results.rows();
    println!("\n{}", table::fitted(&table::of(rows)));
    for line in lost::pooled(rows) {
        wrapped("", &line);
    }
    for c in results.compared() {
        wrapped(
            "",
            &format!("{} compared with the baseline: {}", c.metric, c.said()),
        );
    }
    let is_explained = |row: &Row| explained.contains(&&*row.planned.run);
    for row in rows.iter().filter(|row| row.has_failed()) {
        if is_explained(row) && row.code() == Some(exit::VIOLATED) {
            continue;
        }
        println!("{}", row_text("", row));
        if !matches!(row.outcome, Came::Not(_)) {
            println!(
                "Repeat: fencepost {}\n",
                summary::shell(&results.command(&row.planned))
            );
        }
    }
    if let Some(store) = fencepost_reports::whose_store::of_batch(rows) {
        wrapped("", &store);
    }
    for note in summary::notes(rows.iter().filter(|row| !is_explained(row))) {
        wrapped("Note: ", &note);
    }
    let tokenless = |row: &&Row| row.planned.test.is_none() && row.lacks_tokens();
    let tokenless = rows.iter().filter(tokenless).count();
    let mut tally = format!("{}.", summary::tally(rows));
    let with_known = rows.iter().filter(|row| row.has_known_findings()).count();
    if with_known > 0 {
        tally += &format!(
            " Known findings occurred in {}.",
            plural(with_known as u64, "run")
        );
    }
    if tokenless > 0 {
        tally += &format!(
            " In {}, the lock had no fencing tokens, so a paused client can still overwrite data.",
            plural(tokenless as u64, "run")
        );
    }
    if results.compared().iter().any(Compared::is_worse) {
        tally += " The results are worse than the baseline.";
    } else if results.compared().iter().any(Compared::is_gap) {
        tally += " Not all results could be compared with the baseline.";
    }
    let label = match results.exit_code() {
        exit::OK if summary::has_gaps(rows) => "PASS (with gaps)  ",
        exit::OK => "PASS  ",
        _ => "FAIL  ",
    };
    wrapped(label, &tally);
    println!("Report: {}", near(&results.dir().join(page)));
}

fn verdicts(file: &VerdictFile, digest: &Digest) -> Table {
    let mut table = table::wrapping(UTF8_HORIZONTAL_ONLY.row_separator(LineStyle::none()));
    table.set_header(["check", "verdict", "expected", "", "reason"]);
    for (name, c) in &file.checks {
        let met = match c.expected {
            _ if !c.as_expected() => "!!",
            Expected::Holds | Expected::Violated if c.applicable => "ok",
            _ => "",
        };
        table.add_row([
            name.as_str(),
            c.verdict.name(),
            expectation(c.expected),
            met,
            digest.reasons.get(name).unwrap_or(&c.reason),
        ]);
    }
    table
}

fn expectation(e: Expected) -> &'static str {
    match e {
        Expected::NotViolated => "",
        named => named.name(),
    }
}

/// Formats the achieved and the target rate of the load, or returns `None` if the run had no load.
fn load(figures: &Figures, target: f64) -> Option<String> {
    if target <= 0.0 {
        return None;
    }
    let achieved = figures.achieved();
    let short = if achieved < target * 0.99 {
        " (below target)"
    } else {
        ""
    };
    Some(format!(
        "{achieved:.1} of {target:.1} lock cycles/s{short}, {:.0} requests/s",
        figures.requests_per_second()
    ))
}

/// The counts and latencies of each operation.
fn operations(figures: &Figures) -> Vec<String> {
    let mut lines =
        vec!["                 ok   failed  unknown     p50 ms     p99 ms     max ms".into()];
    for (name, s) in figures.timed() {
        let ms = |q: f64| s.latency.value_at_quantile(q) as f64 / 1e3;
        lines.push(format!(
            "  {name:<8} {:>8} {:>8} {:>8} {:>10.2} {:>10.2} {:>10.2}",
            s.ok,
            s.fail,
            s.info,
            ms(0.5),
            ms(0.99),
            s.latency.max() as f64 / 1e3
        ));
    }
    lines
}

/// Shortens a path to be relative to the current directory, if it is inside it.
pub(crate) fn near(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here)
        .unwrap_or(path)
        .display()
        .to_string()
}
