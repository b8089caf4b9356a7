//! `fencepost compare`: runs, or results of many, side by side.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_checker::verdict::Verdict;

use super::process::fail;
use crate::batch::{Results, Row, folder, noise, table};

/// Show significant differences between runs, gates or matrices
///
/// Runs are paired by scenario, service and settings. If one of these differs between all runs, it
/// is the subject of the comparison. A result is called better or worse only if it differs by more
/// than 10% and passes an exact test (Mann-Whitney for figures, Fisher for violations) with a false
/// positive rate of at most 1%.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run folders, folders of `fencepost ci` or `fencepost matrix`, or their JSON files
    #[arg(required = true, num_args = 2.., value_name = "RUNS")]
    runs: Vec<PathBuf>,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    let all: Result<Vec<Vec<Row>>, String> = args.runs.iter().map(|path| read(path)).collect();
    let all = match all {
        Ok(all) => all,
        Err(e) => return fail(exit::USAGE, e),
    };
    for (n, path) in args.runs.iter().enumerate() {
        println!("{}: {}", n + 1, path.display());
    }
    println!("{}", table::fitted(&table::beside(&all)));
    for (n, rows) in all.iter().enumerate().skip(1) {
        println!("{} compared with 1:", n + 1);
        beside(&all[0], rows);
    }
    ExitCode::SUCCESS
}

fn read(path: &Path) -> Result<Vec<Row>, String> {
    if path.join("run.json").exists() {
        return folder::alone(path).map(|row| vec![row]);
    }
    let inside = ["ci.json", "matrix.json"].map(|name| path.join(name));
    match inside.iter().find(|file| file.exists()) {
        Some(file) => Results::rows_of(file),
        None if path.is_dir() => Err(format!(
            "{} is not the folder of a run, a gate or a matrix",
            path.display()
        )),
        None => Results::rows_of(path),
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
    if compared.is_empty() {
        println!("  no figures are compared, because the runs have no scenario in common");
    }
    for c in compared {
        println!("  {}: {}", c.metric, c.said());
    }
}

/// Of each check, in how many runs it was violated, and in how many it could answer.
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
