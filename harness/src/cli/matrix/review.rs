//! `fencepost matrix --review`: runs the loads and tests of some candidates, and writes the page
//! from which a design review can choose among them.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use fencepost_checker::exit;
use fencepost_reports::review::{self, Overview, PAGES, REVIEW_FILE};

use super::args::Args;
use super::candidates;
use crate::batch::{Planned, Pool, Results, Row, carry_out, clear, table};
use crate::cli::process::{block_on, fail};
use crate::cli::show;
use crate::out::raw;

/// An unsafe cell is a result of the review, so it does not affect the exit code.
pub(super) fn main(args: &Args) -> ExitCode {
    let mut results = match candidates::plan(args).and_then(|planned| open(args, planned)) {
        Ok(results) => results,
        Err(e) => return fail(exit::USAGE, e),
    };
    let interrupted = match block_on(run_all(args, &mut results)) {
        Err(code) => return code,
        Ok(Err(e)) => return fail(exit::HARNESS, e),
        Ok(Ok(interrupted)) => interrupted,
    };
    let overview = match review::write(results.dir()) {
        Ok(overview) => overview,
        Err(e) => return fail(exit::HARNESS, e),
    };
    if args.json {
        raw(results.json());
    } else {
        print(results.dir(), &overview);
    }
    ExitCode::from(if interrupted {
        exit::INTERRUPTED
    } else if overview.errors.is_empty() {
        exit::OK
    } else {
        exit::HARNESS
    })
}

fn open(args: &Args, planned: Vec<Planned>) -> Result<Results, String> {
    let usual = PathBuf::from("runs/review");
    if args.out.is_none() {
        clear(&usual, REVIEW_FILE)?;
    }
    let dir = args.out.as_ref().unwrap_or(&usual);
    Results::create(dir, REVIEW_FILE, "review", planned)
}

/// Runs each load alone, so that the candidates do not slow each other down, and then the tests.
/// Returns whether the review was interrupted.
async fn run_all(args: &Args, results: &mut Results) -> Result<bool, String> {
    let (started, planned) = (Instant::now(), results.left());
    let (total, mut finished) = (planned.len(), 0);
    let mut report = |row: &Row| {
        finished += 1;
        let part = match &row.planned.test {
            None => "latency and throughput",
            Some(_) if row.planned.scenario == Planned::SERVER_TEST => "server events",
            Some(_) => "holder events",
        };
        let state = if row.is_final() { "done" } else { "incomplete" };
        let (name, seconds) = (&row.planned.fault, started.elapsed().as_secs());
        if !args.json {
            eprintln!("[{finished}/{total}, {seconds} s] {name}: {part} {state}");
        }
    };
    if !args.json {
        eprintln!("Starting {total} runs. Each candidate takes one to three minutes.");
    }
    let pool = |jobs| Pool {
        jobs,
        until: None,
        retries: 0,
    };
    let (loads, tests): (Vec<_>, Vec<_>) = planned.into_iter().partition(|p| p.test.is_none());
    results.plan_more(loads);
    let mut interrupted = carry_out(results, pool(1), &mut report).await?;
    if interrupted {
        results.leave_out(true);
    }
    results.plan_more(tests);
    interrupted = interrupted || carry_out(results, pool(args.jobs.get()), &mut report).await?;
    if interrupted {
        results.leave_out(true);
    }
    results.write()?;
    Ok(interrupted)
}

/// Prints the grid of the review in `dir`.
pub(in crate::cli) fn print(dir: &Path, overview: &Overview) {
    let names = overview.candidates.iter().map(String::as_str);
    let header = std::iter::once("Event").chain(names);
    println!("{}", table::plain(header, overview.rows.clone()));
    for error in &overview.errors {
        show::wrapped("Warning: ", error);
    }
    show::wrapped("", &format!("{}.", overview.headline));
    println!("Report: {}", show::near(&dir.join(PAGES[0])));
}
