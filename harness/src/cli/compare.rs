//! `fencepost compare`: shows the differences between tests, runs, gates or matrices.

mod findings;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_checker::verdict::Verdict;
use fencepost_reports::row::Came;
use fencepost_reports::suite::RESULTS_FILE;

use super::process::{Exit, OrFail, fail};
use crate::batch::{Row, folder, noise, rows_of, table};

/// Show the differences between tests, runs, gates or matrices
///
/// For two tests, or two runs of one scenario on one service, this lists the findings that are new,
/// fixed and unchanged, and the exit code is 1 if the second has a new one.
///
/// Runs are paired by scenario, service and settings. If one of these differs between all runs, it
/// is the subject of the comparison. A result is called better or worse only if it differs by more
/// than 10% and passes an exact test (Mann-Whitney for figures, Fisher for violations) with a false
/// positive rate of at most 1%.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Two test folders; or run folders, folders of `fencepost ci` or `fencepost matrix`, or their
    /// JSON files
    #[arg(required = true, num_args = 2.., value_name = "RUNS")]
    runs: Vec<PathBuf>,
}

pub(crate) fn main(args: &Args) -> Exit {
    if let Some(path) = args.runs.iter().find(|path| !path.exists()) {
        return Err(fail(
            exit::USAGE,
            format!("{}: no such folder or file", path.display()),
        ));
    }
    let is_test = |path: &PathBuf| path.join(RESULTS_FILE).exists();
    match &args.runs[..] {
        [before, after] if is_test(before) && is_test(after) => {
            let code = findings::compare(before, after).or_fail(exit::MALFORMED)?;
            return Ok(ExitCode::from(code));
        }
        runs if runs.iter().any(is_test) => {
            return Err(fail(
                exit::USAGE,
                "a test can only be compared with one other test; name two test folders (a gate has one for each of its tests, such as runs/ci/redis-test)",
            ));
        }
        _ => {}
    }
    let all: Result<Vec<Vec<Row>>, String> = args.runs.iter().map(|path| read(path)).collect();
    let all = all.or_fail(exit::USAGE)?;
    for (n, path) in args.runs.iter().enumerate() {
        println!("{}: {}", n + 1, path.display());
    }
    println!("{}", table::fitted(&table::beside(&all)));

    let mut code = exit::OK;
    for (n, rows) in all.iter().enumerate().skip(1) {
        println!("{} compared with 1:", n + 1);
        beside(&all[0], rows);
        let (before, after) = (&args.runs[0], &args.runs[n]);
        if is_run(before) && is_run(after) {
            let found = findings::compare(before, after).or_fail(exit::MALFORMED)?;
            if all.len() == 2 && all[0][0].planned.kind() == rows[0].planned.kind() {
                code = found;
            }
            continue;
        }

        // Two gates or matrices give the same name to the same test or run.
        let has_failed = |rows: &[Row], name: &str| {
            let mut own = rows.iter().filter(|row| row.planned.run == name);
            own.any(|row| row.outcome != Came::WELL || !row.reason.is_empty())
        };
        for name in rows.iter().map(|row| &row.planned.run) {
            let pair = [before.join(name), after.join(name)];
            let has_findings = has_failed(&all[0], name) || has_failed(rows, name);
            if pair.iter().all(is_test) || (has_findings && pair.iter().all(|dir| is_run(dir))) {
                println!("\n{name}:");
                findings::compare(&pair[0], &pair[1]).or_fail(exit::MALFORMED)?;
            }
        }
    }
    Ok(ExitCode::from(code))
}

fn is_run(path: &Path) -> bool {
    path.join("run.json").exists()
}

fn read(path: &Path) -> Result<Vec<Row>, String> {
    if is_run(path) {
        return folder::alone(path).map(|row| vec![row]);
    }
    let inside = ["ci.json", "matrix.json"].map(|name| path.join(name));
    match inside.iter().find(|file| file.exists()) {
        Some(file) => rows_of(file),
        None if path.is_dir() => Err(format!(
            "{} is not the folder of a run, a gate or a matrix",
            path.display()
        )),
        None => rows_of(path),
    }
}

fn beside(first: &[Row], other: &[Row]) {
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
