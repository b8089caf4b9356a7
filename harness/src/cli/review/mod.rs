//! `fencepost review`: runs the loads and tests of some candidates, and writes the page
//! from which a design review can choose among them.

mod args;
mod candidates;

use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use fencepost_checker::exit;
use fencepost_findings::file::write_whole;
use fencepost_reports::review::{self, OVERLOAD_FILE, Overview, PAGES, REVIEW_FILE};
use fencepost_reports::suite::Delay;
use fencepost_secrets::out::raw;
use fencepost_suite::probe_overload;
use fencepost_systems::system::Which;
use fencepost_testbed::signals;
use serde_json::json;
use tokio::sync::mpsc::UnboundedReceiver;

pub(crate) use self::args::Args;
use crate::batch::{Batch, Planned, Pool, Row, carry_out, check_output, output_folder, table};
use crate::cli::process::{Exit, OrFail, block_on};
use crate::cli::{batch_plan, show};

/// How many times the review runs a case whose result depends on timing (a race).
const TRIES: u64 = 5;
/// The fewest short tests that may run at once. Each has one cluster and mostly waits for leases.
const LIGHT_JOBS: usize = 5;

/// Runs the review. An unsafe lock is a valid result, so it does not affect the exit code.
pub(super) fn main(args: &Args) -> Exit {
    const FOLDER: &str = "runs/review";
    let planned = candidates::plan(args).or_fail(exit::USAGE)?;
    check_output(args.out.as_deref(), FOLDER, REVIEW_FILE, &planned).or_fail(exit::USAGE)?;
    if args.service.plan {
        return batch_plan::check_and_print(&planned, args.json);
    }
    let dir = output_folder(args.out.as_deref(), FOLDER, REVIEW_FILE).or_fail(exit::USAGE)?;
    let mut results = Batch::create(dir, REVIEW_FILE, "review", planned).or_fail(exit::USAGE)?;
    let interrupted = block_on(run_all(args, &mut results))?.or_fail(exit::HARNESS)?;
    let overview = review::write(results.dir()).or_fail(exit::HARNESS)?;
    if args.json {
        raw(results.json());
    } else {
        print(results.dir(), &overview);
    }
    Ok(ExitCode::from(if interrupted {
        exit::INTERRUPTED
    } else if overview.errors.is_empty() {
        exit::OK
    } else {
        exit::HARNESS
    }))
}

/// Runs each load alone, so that the candidates do not slow each other down. It then runs the
/// tests, and tries each race again. Returns whether the review was interrupted.
async fn run_all(args: &Args, results: &mut Batch) -> Result<bool, String> {
    let (loads, tests): (Vec<_>, Vec<_>) =
        (results.left().into_iter()).partition(|p| p.test.is_none());
    let (of_servers, mut light): (Vec<_>, Vec<_>) =
        (tests.into_iter()).partition(|p| p.scenario == Planned::SERVER_TEST);
    if !args.json {
        eprintln!("Each candidate takes about two minutes.");
    }
    let mut stages = Stages {
        results,
        is_quiet: args.json,
        first_seed: args.seed,
        started: Instant::now(),
        overload: probe_overload(),
        interrupts: signals::listen(),
        is_interrupted: false,
    };
    for load in loads {
        stages.run(vec![load], 1).await?;
    }
    for tests in of_servers.chunks(if args.jobs.get() == 1 { 1 } else { usize::MAX }) {
        stages.run(tests.to_vec(), args.jobs.get()).await?;
    }
    let overview = review::write(stages.results.dir()).map_err(|e| e.to_string())?;
    for nth in 1..TRIES {
        light.extend((1..).zip(&overview.races).map(|(race, planned)| Planned {
            run: format!("{}-race-{race}-try-{}", planned.run, nth + 1),
            seed: planned.seed.wrapping_add(nth),
            ..planned.clone()
        }));
    }
    // The servers of a system file may be the user's own, which two tests must not share.
    let is_built_in =
        |p: &Planned| matches!(Which::find(&p.system, Path::new("")), Ok(Which::Named(_)));
    let (built_in, own) = light.into_iter().partition(is_built_in);
    stages
        .run(built_in, args.jobs.get().max(LIGHT_JOBS))
        .await?;
    stages.run(own, 1).await?;
    stages.results.write()?;
    Ok(stages.is_interrupted)
}

/// Runs one group of runs after another, and measures the machine's load between the groups.
struct Stages<'a> {
    results: &'a mut Batch,
    is_quiet: bool,
    /// Only the further tries of a race have other seeds.
    first_seed: u64,
    started: Instant,
    /// The delay that the last measurement found, if the machine was overloaded.
    overload: Option<Delay>,
    /// Receives Ctrl-C and other signals, so that one that arrives between two groups is not lost.
    interrupts: UnboundedReceiver<()>,
    is_interrupted: bool,
}

impl Stages<'_> {
    async fn run(&mut self, runs: Vec<Planned>, jobs: usize) -> Result<(), String> {
        let report = |row: &Row| {
            let part = match &row.planned.test {
                None => "latency and throughput",
                Some(_) if row.planned.seed != self.first_seed => "another try of a race",
                Some(_) if row.planned.scenario == Planned::SERVER_TEST => "server events",
                Some(_) => "holder events",
            };
            let state = if row.is_final() { "done" } else { "incomplete" };
            let (name, seconds) = (&row.planned.fault, self.started.elapsed().as_secs());
            if !self.is_quiet {
                eprintln!("[{seconds} s] {name}: {part} {state}");
            }
        };
        let pool = Pool {
            jobs,
            until: None,
            retries: 0,
        };
        self.results.plan_more(runs.clone());
        self.is_interrupted |= self.interrupts.try_recv().is_ok();
        self.is_interrupted = self.is_interrupted || carry_out(self.results, pool, report).await?;
        if self.is_interrupted {
            self.results.leave_out(true);
            return Ok(());
        }
        let before = std::mem::replace(&mut self.overload, probe_overload());
        let Some(delay) = before.or(self.overload) else {
            return Ok(());
        };
        for run in runs {
            let dir = self.results.dir().join(run.run);
            std::fs::create_dir_all(&dir)
                .and_then(|()| write_whole(&dir.join(OVERLOAD_FILE), json!(delay).to_string()))
                .map_err(|e| format!("{}: {e}", dir.display()))?;
        }
        Ok(())
    }
}

/// Prints the grid of the review in `dir`.
pub(in crate::cli) fn print(dir: &Path, overview: &Overview) {
    let names = overview.candidates.iter().map(String::as_str);
    let header = std::iter::once("Event").chain(names);
    println!("{}", table::plain(header, overview.rows.clone()));
    for error in &overview.errors {
        show::wrapped("Warning: ", error);
    }
    show::wrapped("", &overview.stores);
    show::wrapped("", &format!("{}.", overview.headline));
    println!("Report: {}", show::near(&dir.join(PAGES[0])));
}
