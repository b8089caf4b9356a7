//! What a run or a judgement prints.

use std::path::Path;

use comfy_table::presets::UTF8_HORIZONTAL_ONLY;
use comfy_table::{ContentArrangement, LineStyle, Table};
use fencepost_checker::checks::told;
use fencepost_checker::exit;
use fencepost_checker::judge::NO_TOKEN;
use fencepost_checker::verdict::{CheckResult, Expected, VerdictFile};
use fencepost_reports::Lines;
use fencepost_reports::row::{Came, Row};
use serde_json::json;

use crate::batch::{Results, lost, summary, table};
use crate::out::raw;
use crate::run::Report;
use crate::run::core::Figures;

/// One JSON object: verdict, figures and folder.
pub(crate) fn json(report: &Report) {
    let object = json!({
        "dir": report.dir, "headline": report.headline, "verdict": report.verdict, "failure": report.failure, "warnings": report.warnings,
        "undemanded": report.undemanded, "machines": report.machines,
        "figures": report.figures.to_json(report.target_rate),
    });
    raw(object);
}

/// What is true of the lock, the story, the table, the rates, and where the report is.
pub(crate) fn text(report: &Report) {
    headline(&report.headline);
    verdict(&report.verdict);
    rates(&report.figures, report.target_rate);
    for (n, machine) in report.machines.iter().enumerate() {
        println!("engine:{n} is {machine}");
    }
    for why in &report.undemanded {
        println!("{why}");
    }
    for warning in &report.warnings {
        println!("warning: {warning}");
    }
    if let Some(failure) = &report.failure {
        println!("failure: {failure}");
    }
    println!("report:  {}", near(&report.dir.join("report.html")));
    println!("again:   fencepost check {}", near(&report.dir));
}

/// The first lines of the report.
pub(crate) fn headline(said: &Lines) {
    for line in [&said.what, &said.how, &said.remedy] {
        if !line.is_empty() {
            println!("{line}\n");
        }
    }
}

/// The same of a folder that was judged already. What keeps it from being told is told by
/// `fencepost report`.
pub(crate) fn headline_of(dir: &Path, pass: fencepost_reports::Pass) {
    if let Ok(said) = fencepost_reports::headline(dir, pass) {
        headline(&said);
    }
}

/// Many runs: a line for each kind, what differs from earlier ones, what failed and how to see it
/// again, and where the page is.
pub(crate) fn results(results: &Results, page: &str) {
    let rows = results.rows();
    println!("{}", table::of(rows));
    for line in lost::pooled(rows) {
        println!("{line}");
    }
    for c in results.compared() {
        println!("{} compared with the baseline: {}", c.metric, c.said());
    }
    for row in rows
        .iter()
        .filter(|r| r.code().is_some_and(|c| c != exit::OK))
    {
        println!("{}", table::line(row));
        if !matches!(row.outcome, Came::Not(_)) {
            println!(
                "  again: fencepost {}",
                summary::shell(&row.planned.command())
            );
        }
    }
    let tokenless = |row: &&Row| row.undemanded.iter().any(|why| why.starts_with(NO_TOKEN));
    let tokenless = rows.iter().filter(tokenless).count();
    if tokenless > 0 {
        println!(
            "warning: {NO_TOKEN} ({tokenless} of {} runs). The token checks do not apply, and a paused client can still overwrite data.",
            rows.len()
        );
    }
    println!("{}", summary::tally(rows));
    println!("more:    {}", near(&results.dir().join(page)));
}

/// The story of the worst finding, the verdict table and the outcome.
pub(crate) fn verdict(file: &VerdictFile) {
    if let Some((name, check)) = worst(file) {
        println!("what happened ({name}):");
        for step in &check.story {
            println!(
                "  {:>9.3} s  #{:<7} {}",
                step.time as f64 / 1e9,
                step.index,
                step.text
            );
        }
        println!();
    }
    println!("{}", verdicts(file));
    for warning in &file.warnings {
        println!("warning: {warning}");
    }
    println!("outcome: {}: {}", file.outcome, file.reason);
}

/// The violated check that is told first, if it has a story.
fn worst(file: &VerdictFile) -> Option<(&str, &CheckResult)> {
    let named = file.checks.iter().map(|(name, c)| (name.as_str(), c));
    let first = told(named).into_iter().next();
    first.filter(|(_, c)| !c.story.is_empty())
}

fn verdicts(file: &VerdictFile) -> Table {
    let mut table = Table::new();
    table
        .load_style(UTF8_HORIZONTAL_ONLY.row_separator(LineStyle::none()))
        .set_content_arrangement(ContentArrangement::Dynamic);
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
            c.reason.as_str(),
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

fn rates(figures: &Figures, target: f64) {
    let achieved = figures.achieved();
    if target > 0.0 {
        let short = if achieved < target * 0.99 {
            "  (short of the target)"
        } else {
            ""
        };
        println!(
            "load:    {achieved:.1} of {target:.1} lock cycles/s, {:.0} requests/s{short}",
            figures.requests_per_second()
        );
    }
    for (name, s) in figures.timed() {
        let ms = |q: f64| s.latency.value_at_quantile(q) as f64 / 1e3;
        println!(
            "  {name:<8} {:>8} ok {:>6} fail {:>4} unknown   p50 {:>8.2} ms   p99 {:>8.2} ms   max {:>8.2} ms",
            s.ok,
            s.fail,
            s.info,
            ms(0.5),
            ms(0.99),
            s.latency.max() as f64 / 1e3
        );
    }
}

/// A path relative to where we are, when it is below.
pub(crate) fn near(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here)
        .unwrap_or(path)
        .display()
        .to_string()
}
