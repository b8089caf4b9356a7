//! `fencepost matrix`: runs each combination of services and faults, or of scenarios and seeds.

mod args;
mod plan;

use std::cell::Cell;
use std::process::ExitCode;
use std::time::Instant;

use fencepost_checker::exit;
use fencepost_secrets::out::raw;

pub(crate) use self::args::Args;
use super::explored::{Explored, instead};
use super::process::{Exit, OrFail, block_on};
use super::{batch_plan, show};
use crate::batch::{Batch, Pool, Row, carry_out, check_output, output_folder};

pub(crate) fn main(args: &Args) -> Exit {
    const FOLDER: &str = "runs/matrix";
    const FILE: &str = "matrix.json";
    if args.systems.is_empty() && (args.worker.is_given() || args.service.image.is_some()) {
        return Err("a worker or an image is made for certain services; name them in --systems")
            .or_fail(exit::USAGE);
    }
    let planned = plan::round(args, 0).or_fail(exit::USAGE)?;
    check_output(args.out.as_deref(), FOLDER, FILE, &planned).or_fail(exit::USAGE)?;
    if args.service.plan {
        return batch_plan::check_and_print(&planned, args.json);
    }
    let dir = output_folder(args.out.as_deref(), FOLDER, FILE).or_fail(exit::USAGE)?;
    let mut results = Batch::create(dir, FILE, "matrix", planned).or_fail(exit::USAGE)?;
    let left_out = plan::left_out(args);
    if !left_out.is_empty() {
        let text = format!(
            "{}. Install their servers (see `fencepost doctor`) and use the local host, or name them in --systems.",
            left_out.join(", ")
        );
        eprintln!(
            "{}",
            fencepost_reports::terminal::wrap("Not included: ", &text).join("\n")
        );
    }
    let explored = block_on(rounds(args, &mut results))?.or_fail(exit::HARNESS)?;
    if args.json {
        raw(results.json());
    } else {
        explored.tell();
        show::results(&results, "matrix.html", &[]);
    }
    Ok(ExitCode::from(results.exit_code()))
}

/// Executes all runs once, then repeats them with new seeds until `--budget` has passed. Returns
/// the lock states that were hit, for `--explore`.
async fn rounds(args: &Args, results: &mut Batch) -> Result<Explored, String> {
    // The verdicts follow in the table, so this only counts.
    let (ended, failed) = (Cell::new(0), Cell::new(0));
    let tell = |row: &Row| {
        ended.update(|n| n + 1);
        failed.update(|n| n + u32::from(row.has_failed()));
        if !args.json {
            eprintln!(
                "Runs finished: {}, with a problem: {}",
                ended.get(),
                failed.get()
            );
        }
    };
    let mut pool = Pool {
        jobs: args.jobs.get(),
        until: None,
        retries: 0,
    };
    let end = args.go_on.map(|time| Instant::now() + time);
    let mut explored = Explored::default();
    for planned in results.left().iter().filter(|_| args.explore) {
        explored.of(planned)?;
    }
    let mut interrupted = carry_out(results, pool, tell).await?;
    pool.until = end;
    for round in 1.. {
        let over = end.is_none_or(|end| Instant::now() >= end);
        // If no run has given a result, more rounds will not give one either.
        if interrupted || over || !results.rows().iter().any(Row::is_measured) {
            break;
        }
        let mut planned = plan::round(args, round)?;
        if args.explore {
            explored.learn(results.rows());
            for run in &mut planned {
                let varied = explored.of(run)?.vary(run.seed);
                *run = instead(run, varied, results.dir())?;
            }
        }
        results.plan_more(planned);
        interrupted = carry_out(results, pool, tell).await?;
    }
    if interrupted {
        results.leave_out(true);
    }
    // Runs of the last round that did not start in time do not count as missing.
    results.plan_more(Vec::new());
    explored.learn(results.rows());
    results.write()?;
    Ok(explored)
}
