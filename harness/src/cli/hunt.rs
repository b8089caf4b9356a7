//! `fencepost hunt`: varies the timing, targets and length of a scenario's faults until a check is
//! violated.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use fencepost_checker::exit;
use fencepost_nemesis::schedule::Span;
use fencepost_reports::Pass;
use fencepost_reports::risk::at_most;
use fencepost_reports::terminal::Digest;
use fencepost_systems::scenario::Scenario;
use fencepost_systems::scenario::generate::FaultList;

use super::explored::{Explored, instead};
use super::process::{Exit, OrFail, block_on};
use super::{batch_plan, run, show};
use crate::batch::{
    self, Batch, Planned, Pool, Row, carry_out, folder, named, output_folder, summary, table,
};
use crate::cli::arguments::{self, ServiceArgs, WorkerArgs};
use crate::hunt::vary;

/// Repeat a scenario with varied faults until a check is violated
///
/// Each run has a new seed. Every third run uses the scenario's own fault schedule. The other runs
/// scale its times by 0.25 to 4 and choose other targets of the same kind. A violation that the
/// scenario expects is no finding, and need not occur in those runs.
///
/// The exit code is 1 for a finding and 0 if most runs passed. Otherwise it is the exit code of the
/// inconclusive runs.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// A built-in scenario (see `fencepost list scenarios`), or the path of a scenario file
    #[arg(required_unless_present = "faults")]
    scenario: Option<String>,
    /// Generate a scenario for each seed from these faults, as `fencepost run --faults` does
    #[arg(long, value_name = "LIST", conflicts_with_all = ["scenario", "explore"])]
    faults: Option<FaultList>,
    /// Lock cycles per second, instead of the scenario's rate
    #[arg(long, allow_negative_numbers = true)]
    rate: Option<f64>,
    /// How long the load of each run lasts, such as 30s, instead of the scenario's duration
    #[arg(long, value_parser = arguments::span)]
    duration: Option<Span>,
    /// The lock service to test, instead of the scenario's
    #[arg(long)]
    system: Option<String>,
    #[command(flatten)]
    service: ServiceArgs,
    #[command(flatten)]
    worker: WorkerArgs,
    /// Start no run after this time
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = arguments::time)]
    budget: Duration,
    /// After the first run, aim faults at the lock states that have been hit least often, and
    /// report which states were hit
    #[arg(long)]
    explore: bool,
    /// How many runs execute at once
    #[arg(long, value_name = "N", default_value_t = NonZeroUsize::MIN, value_parser = arguments::jobs)]
    jobs: NonZeroUsize,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The results folder [default: runs/hunt, after moving earlier results aside]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

impl Args {
    fn found_by(&self) -> String {
        let faults = self.faults.as_ref().map(batch::found_by);
        faults.or(self.scenario.clone()).unwrap_or_default()
    }
}

/// The hunt stops after this many consecutive runs without a result, since the setup is broken.
const IN_VAIN: usize = 3;

pub(crate) fn main(args: &Args) -> Exit {
    const FOLDER: &str = "runs/hunt";
    const FILE: &str = "hunt.json";
    let scenario = batch::scenario_of(&args.found_by()).or_fail(exit::USAGE)?;
    let first = plan(args, &scenario, args.seed).or_fail(exit::USAGE)?;
    run::check(&first.command()).or_fail(exit::USAGE)?;
    batch::check_output(args.out.as_deref(), FOLDER, FILE, &[]).or_fail(exit::USAGE)?;
    if args.service.plan {
        return batch_plan::check_and_print(&named(vec![first]), false);
    }
    let dir = output_folder(args.out.as_deref(), FOLDER, FILE).or_fail(exit::USAGE)?;
    let mut results = Batch::create(dir, FILE, &scenario.name, Vec::new()).or_fail(exit::USAGE)?;
    let interrupted = block_on(hunt(args, &scenario, &mut results))?.or_fail(exit::HARNESS)?;
    Ok(tell(&results, interrupted))
}

fn plan(args: &Args, s: &Scenario, seed: u64) -> Result<Planned, String> {
    let planned = Planned {
        system: args.system.clone().unwrap_or_else(|| s.system.to_string()),
        worker: args.worker.line()?,
        fail_fast: true,
        rate: args.rate,
        ..args
            .service
            .apply(batch::planned(s, &args.found_by(), seed))
    };
    Ok(batch::lasting(planned, args.duration.as_ref(), s))
}

/// Runs the hunt, and returns whether the user interrupted it.
async fn hunt(args: &Args, s: &Scenario, results: &mut Batch) -> Result<bool, String> {
    let end = Instant::now() + args.budget;
    let pool = Pool {
        jobs: args.jobs.get(),
        until: Some(end),
        retries: 0,
    };
    let mut explored = Explored::default();
    let mut interrupted = false;
    let mut seed = args.seed;
    while !interrupted && Instant::now() < end && !is_over(results.rows()) {
        let mut round = Vec::new();
        for _ in 0..pool.jobs {
            round.push(plan(args, s, seed)?);
            seed = seed.wrapping_add(1);
        }
        let varied = named(round)
            .into_iter()
            .map(|planned| next(args, &mut explored, s, results.dir(), planned));
        let varied = varied.collect::<Result<_, _>>()?;
        results.plan_more(varied);
        let known = results.rows().len();
        interrupted = carry_out(results, pool, |row| show::progress("", row)).await?;
        explored.learn(results.rows());
        for row in &results.rows()[known..] {
            forget(results.dir(), row)?;
        }
    }
    if args.explore {
        explored.tell();
    }
    results.plan_more(Vec::new());
    results.write()?;
    Ok(interrupted)
}

/// Whether a run found a violation, or the last [`IN_VAIN`] runs gave no result.
fn is_over(rows: &[Row]) -> bool {
    let mut last = rows.iter().rev().take(IN_VAIN);
    rows.iter().any(found) || (rows.len() >= IN_VAIN && last.all(|r| !r.is_measured()))
}

/// Deletes the folder and the varied scenario of a run that passed. Other runs are kept, because
/// the summary prints a repeat command that needs their scenario.
fn forget(dir: &Path, row: &Row) -> Result<(), String> {
    if row.code() != Some(exit::OK) {
        return Ok(());
    }
    let run = dir.join(&row.planned.run);
    std::fs::remove_dir_all(&run).map_err(|e| format!("{}: {e}", run.display()))?;
    let varied = Path::new(&row.planned.found_by);
    match varied.starts_with(dir) {
        true => std::fs::remove_file(varied).map_err(|e| format!("{}: {e}", varied.display())),
        false => Ok(()),
    }
}

/// Varies a run's faults, except in the first run and, without `--explore`, in every third.
fn next(
    args: &Args,
    explored: &mut Explored,
    s: &Scenario,
    dir: &Path,
    planned: Planned,
) -> Result<Planned, String> {
    if args.faults.is_some() {
        return Ok(planned);
    }
    let explorer = explored.of(&planned)?;
    let nth = planned.seed.wrapping_sub(args.seed);
    let varied = match args.explore {
        _ if s.faults.is_empty() || nth == 0 => return Ok(planned),
        true => explorer.vary(planned.seed),
        false if nth.is_multiple_of(3) => return Ok(planned),
        false => vary(s, planned.seed),
    };
    instead(&planned, varied, dir)
}

fn found(row: &Row) -> bool {
    row.code() == Some(exit::VIOLATED)
}

/// Whether a hunt without a finding counts as a pass. Most of its runs must have passed.
fn is_conclusive(rows: &[Row]) -> bool {
    let passed = rows.iter().filter(|r| r.code() == Some(exit::OK)).count();
    passed * 2 > rows.len() && !is_over(rows)
}

fn tell(results: &Batch, interrupted: bool) -> ExitCode {
    let rows = results.rows();
    println!("{}.\n", summary::tally(rows));
    let Some(row) = rows.iter().find(|r| found(r)) else {
        let good = rows.iter().filter(|r| r.code() == Some(exit::OK)).count();
        let conclusive = is_conclusive(rows);
        if conclusive {
            let most = at_most(good as u64) * 100.0;
            let text = format!(
                "No violation in {good} runs. The 95% upper bound of the failure rate is {most:.1}%."
            );
            show::wrapped(if interrupted { "" } else { "PASS  " }, &text);
        } else {
            let text = format!(
                "Inconclusive: only {good} of {} runs passed, and the others showed nothing. Their reasons are above.",
                rows.len()
            );
            show::wrapped("FAIL  ", &text);
        }
        return ExitCode::from(match (interrupted, conclusive) {
            (true, _) => exit::INTERRUPTED,
            (false, true) => exit::OK,
            _ => results.exit_code(),
        });
    };
    let dir = results.dir().join(&row.planned.run);
    let shrink = ["shrink".to_owned(), show::near(&dir)];
    let commands = [
        format!(
            "Repeat: fencepost {}",
            summary::shell(&row.planned.command())
        ),
        format!("Shrink: fencepost {}", summary::shell(&shrink)),
    ];
    match folder::verdict(&dir) {
        Ok(verdict) => {
            let digest = Digest::read(&dir, Pass::default()).unwrap_or_default();
            show::saved_run(&dir, &digest, &verdict, &commands, false);
        }
        Err(_) => println!("FAIL  {}\n{}", table::line(row), commands.join("\n")),
    }
    ExitCode::from(exit::VIOLATED)
}

#[cfg(test)]
mod tests {
    use fencepost_checker::verdict::Outcome;
    use fencepost_reports::row::Came;

    use super::*;

    #[test]
    fn a_hunt_passes_only_if_most_of_its_runs_did() {
        let row = |outcome| Row::new(&Planned::default(), Came::Judged(outcome), "");
        let (passed, unknown) = (Outcome::AsExpected, Outcome::Unknown);
        assert!(is_conclusive(&[passed, passed, unknown].map(row)));
        assert!(!is_conclusive(&[passed, unknown, unknown].map(row)));
        assert!(!is_conclusive(&[]));
    }
}
