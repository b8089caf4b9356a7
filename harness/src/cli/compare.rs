//! `fencepost compare`: shows the differences between tests, runs, gates or matrices.

mod findings;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_checker::verdict::Verdict;
use fencepost_reports::row::Came;
use fencepost_reports::suite::Results;

use super::process::{Exit, OrFail};
use crate::batch::{Row, Saved, noise, table};

/// Show the differences between tests, runs, gates or matrices
///
/// This lists the findings that are new, fixed and unchanged. The exit code is 1 if any
/// result has a finding that is new compared with the first.
///
/// Runs are paired by scenario, service and settings. If one of these differs between all runs, it
/// is the subject of the comparison. A result is called better or worse only if it differs by more
/// than 10% and passes an exact test (Mann-Whitney for figures, Fisher for violations) with a false
/// positive rate of at most 1%.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The folders of tests, runs, gates or matrices, or the JSON files of gates or matrices
    #[arg(required = true, num_args = 2.., value_name = "RUNS")]
    runs: Vec<PathBuf>,
}

pub(crate) fn main(args: &Args) -> Exit {
    let all = args.runs.iter().map(|path| Saved::open(path));
    let all = all.collect::<Result<Vec<_>, _>>().or_fail(exit::USAGE)?;

    // A test has no figures.
    let has_figures = (all.iter().flat_map(|saved| &saved.rows)).any(|r| r.planned.test.is_none());
    if has_figures || all.len() > 2 {
        for (n, path) in (1..).zip(&args.runs) {
            println!("{n}: {}", path.display());
        }
        let rows = Vec::from_iter(all.iter().map(|saved| saved.rows.clone()));
        println!("{}", table::fitted(&table::beside(&rows)));
    }

    let (first, mut has_new_finding) = (&all[0], false);
    for (n, other) in (1..).zip(&all).skip(1) {
        if has_figures || all.len() > 2 {
            println!("{n} compared with 1:");
            compare_figures(&first.rows, &other.rows);
        }
        has_new_finding |= compare_findings(first, other).or_fail(exit::MALFORMED)?;
    }

    Ok(ExitCode::from(if has_new_finding {
        exit::VIOLATED
    } else {
        exit::OK
    }))
}

/// Compares the findings of the runs and tests that are comparable, with all their seeds together.
/// Returns whether any finding is new.
fn compare_findings(before: &Saved, after: &Saved) -> Result<bool, String> {
    let is_single = before.is_single && after.is_single;
    let mut pairs = noise::pairs(&before.rows, &after.rows);
    if is_single && before.rows[0].planned.test.is_some() == after.rows[0].planned.test.is_some() {
        pairs = vec![[vec![&before.rows[0]], vec![&after.rows[0]]]];
    }
    if pairs.is_empty() {
        println!("  nothing is compared, because there is no test or scenario in common");
    }

    let mut has_new = false;
    for [old, new] in pairs {
        let is_plain_pass = |row: &&Row| {
            row.outcome == Came::WELL && !row.has_known_findings() && row.planned.test.is_none()
        };
        if !is_single && old.iter().chain(&new).all(is_plain_pass) {
            continue;
        }

        if !is_single {
            println!(
                "\n{} on {}:",
                new[0].planned.scenario, new[0].planned.system
            );
        }
        let (old, new) = (results_of(before, &old)?, results_of(after, &new)?);
        has_new |= findings::compare(&old, &new);
    }
    Ok(has_new)
}

/// The results of runs that differ only in their seed, as if they were one run.
fn results_of(saved: &Saved, rows: &[&Row]) -> Result<Results, String> {
    let mut all = Vec::new();
    for row in rows {
        let dir = saved.folder.join(&row.planned.run);
        let results = Results::open(&dir)?.unwrap_or_else(|| Results {
            failure: Some("it has no results".into()),
            ..Results::default()
        });

        let has_verdict = [exit::OK, exit::VIOLATED, exit::NOT_SEEN].contains(&results.exit_code());
        if !has_verdict || !results.is_whole() {
            let text = format!(
                "{} is not complete, so it may lack findings.",
                dir.display()
            );
            super::show::wrapped("Warning: ", &text);
        }
        all.push(results);
    }

    // A finding counts as fixed if any complete run has tried its fault.
    all.sort_by_key(|results| !results.is_whole());
    Ok(all.into_iter().reduce(Results::pool).unwrap_or_default())
}

fn compare_figures(first: &[Row], other: &[Row]) {
    let (before, now) = (violated(first), violated(other));
    for (check, (k, n)) in &now {
        let Some((was, of)) = before.get(check) else {
            continue;
        };
        if k * of != was * n {
            println!("  {check}: violated in {k} of {n} runs, compared with {was} of {of}");
        }
    }

    let compared = noise::compare(first, other, true);
    if compared.is_empty() && other.iter().any(|row| row.planned.test.is_none()) {
        println!("  no figures are compared, because the runs have no scenario in common");
    }
    for c in compared {
        println!("  {}: {}", c.metric, c.said());
    }
}

/// For each check, counts the runs in which it was violated and those in which it had a verdict.
fn violated(rows: &[Row]) -> BTreeMap<&str, (usize, usize)> {
    let mut all: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for (check, verdict) in rows.iter().flat_map(|r| &r.checks) {
        if *verdict != Verdict::Unknown {
            let (k, n) = all.entry(check).or_default();
            *k += usize::from(*verdict == Verdict::Violated);
            *n += 1;
        }
    }
    all
}
