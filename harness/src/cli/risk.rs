//! `fencepost risk`: measures how often a paused lock holder resumes and overwrites newer data, on
//! a store that ignores fencing tokens. It runs each combination of lease length, pause length and
//! request rate.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use fencepost_checker::checks::{self};
use fencepost_checker::exit;
use fencepost_checker::judge::history_of;
use fencepost_findings::file::write_whole;
use fencepost_history::Reader;
use fencepost_history::body::{Action, Body, FaultStatus};
use fencepost_reports::riskmap::{Cell, Map};
use fencepost_systems::outputs;

use super::process::{Exit, OrFail, block_on, fail};
use super::{batch_plan, run, show};
use crate::batch::{self, Batch, Planned, Pool, Row, carry_out, folder, named};
use crate::cli::arguments::{self, ServiceArgs, WorkerArgs};
use crate::hunt::{Place, to_toml};

/// Measure how often a paused holder overwrites newer data
///
/// This runs every combination of lease, pause length and request rate, and writes risk.html. The
/// store does not check fencing tokens, so every stale write is accepted and counted.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The lock service to test
    #[arg(long, default_value = fencepost_systems::system::DEFAULT)]
    system: String,
    #[command(flatten)]
    service: ServiceArgs,
    #[command(flatten)]
    worker: WorkerArgs,
    /// The lease lengths, separated by commas
    #[arg(
        long,
        value_name = "TIMES",
        value_parser = arguments::time,
        value_delimiter = ',',
        default_value = "1s,2s,4s"
    )]
    ttl: Vec<Duration>,
    /// How long the holder is paused, separated by commas
    #[arg(
        long,
        value_name = "TIMES",
        value_parser = arguments::time,
        value_delimiter = ',',
        default_value = "500ms,1500ms,3s,5s"
    )]
    pause: Vec<Duration>,
    /// Lock requests per second from each of two clients, separated by commas
    #[arg(
        long,
        value_name = "RATES",
        value_delimiter = ',',
        default_value = "1,10"
    )]
    rate: Vec<f64>,
    /// How many times the holder is paused in each run
    #[arg(long = "repeat", value_name = "N", default_value_t = 5, value_parser = arguments::count::<u32, 1000>)]
    times: u32,
    /// How many runs execute at once
    #[arg(long, value_name = "N", default_value = "1", value_parser = arguments::jobs)]
    jobs: std::num::NonZeroUsize,
    /// The seed for all runs
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The folder for the runs, risk.json and risk.html
    #[arg(long, value_name = "DIR", default_value = "runs/risk")]
    out: PathBuf,
}

const FILE: &str = "runs.json";

pub(crate) fn main(args: &Args) -> Exit {
    let scratch = tempfile::tempdir().or_fail(exit::HARNESS)?;
    let runs = checked(args, scratch.path()).or_fail(exit::USAGE)?;
    drop(scratch);
    if args.service.plan {
        return batch_plan::check_and_print(&runs, false);
    }
    let mut results = open(args).or_fail(exit::USAGE)?;
    let pool = Pool::retrying_once(args.jobs.get());
    let tell = |row: &Row| show::progress("", row);
    block_on(carry_out(&mut results, pool, tell))?.or_fail(exit::HARNESS)?;
    if map(args, &results).or_fail(exit::HARNESS)? == 0 {
        return Err(fail(
            exit::UNKNOWN,
            "no holder was paused in any run; see the reports of the runs",
        ));
    }
    println!("Report: {}", show::near(&results.dir().join("risk.html")));
    Ok(ExitCode::SUCCESS)
}

/// Plans the runs with their scenarios in `scratch`, and checks that `--out` can take them.
fn checked(args: &Args, scratch: &Path) -> Result<Vec<Planned>, String> {
    let mut runs = planned(args, scratch)?;
    outputs::check_files(&args.out, &["risk.json", "risk.html"]).map_err(|e| e.to_string())?;
    batch::check_unused(&args.out, FILE, &runs)?;

    for run in &mut runs {
        let scenario = std::fs::read_to_string(&run.found_by).map_err(|e| e.to_string())?;
        let path = args.out.join(format!("{}.toml", run.fault));
        outputs::check_new(&path, &scenario).map_err(|e| e.to_string())?;
        run.found_by = path.display().to_string();
    }
    Ok(runs)
}

fn open(args: &Args) -> Result<Batch, String> {
    let mut results = Batch::create(&args.out, FILE, "risk", Vec::new())?;
    results.plan_more(planned(args, results.dir())?);
    Ok(results)
}

/// Lists every combination of rate, lease and pause, grouped by rate and lease.
fn places(args: &Args) -> Result<Vec<Place>, String> {
    let mut all = Vec::new();
    for rate in &args.rate {
        if !(0.01..=1_000.0).contains(rate) {
            return Err(format!(
                "--rate {rate}: it must be from 0.01 to 1000 per second"
            ));
        }
        for ttl in &args.ttl {
            let place = |pause: &Duration| Place {
                ttl: *ttl,
                pause: *pause,
                rate: *rate,
            };
            all.extend(args.pause.iter().map(place));
        }
    }
    Ok(all)
}

fn planned(args: &Args, dir: &Path) -> Result<Vec<Planned>, String> {
    let mut all = Vec::new();
    for place in places(args)? {
        let s = place.scenario(args.times).map_err(|e| e.to_string())?;
        let path = dir.join(format!("{}.toml", place.name()));
        outputs::write_new(&path, &to_toml(&s)?).map_err(|e| e.to_string())?;
        let planned = Planned {
            system: args.system.clone(),
            fault: place.name(),
            worker: args.worker.line()?,
            ..args
                .service
                .apply(batch::planned(&s, &path.display().to_string(), args.seed))
        };
        run::check(&planned.command())?;
        all.push(planned);
    }
    Ok(named(all))
}

/// Writes `risk.json` and `risk.html`. Returns how many times a holder was paused in all runs.
fn map(args: &Args, results: &Batch) -> Result<u64, String> {
    let mut map = Map {
        format: 1,
        system: args.system.clone(),
        cells: Vec::new(),
    };
    for place in places(args)? {
        let rows = results
            .rows()
            .iter()
            .filter(|r| r.planned.fault == place.name());
        let mut cell = Cell {
            ttl_ms: place.ttl.as_millis() as u64,
            pause_ms: place.pause.as_millis() as u64,
            rate: place.rate,
            ..Cell::default()
        };
        for row in rows {
            let dir = results.dir().join(&row.planned.run);
            match folder::verdict(&dir) {
                Ok(verdict) => {
                    // Without fencing tokens the store cannot show stale writes, so count the
                    // writes that came after another client's grant instead.
                    let check = |name: &str| verdict.checks.get(name).filter(|c| c.applicable);
                    let stale = check(checks::STALE_FENCE_ACCEPTED)
                        .or_else(|| check(checks::LEASE_OVERRUN));
                    cell.stale += stale.map_or(0, |c| c.count);
                    cell.paused += stops(&dir);
                    cell.runs.push(row.planned.run.clone());
                    let mut version = row
                        .figures
                        .version
                        .iter()
                        .map(|v| format!("{} {v}", args.system));
                    map.system = version.next_back().unwrap_or(map.system);
                }
                Err(_) => cell.reason = row.said(),
            }
        }
        map.cells.push(cell);
    }
    let write = |name: &str, text: String| {
        let path = results.dir().join(name);
        write_whole(&path, text).map_err(|e| format!("{}: {e}", path.display()))
    };
    write(
        "risk.json",
        serde_json::to_string_pretty(&map).map_err(|e| e.to_string())?,
    )?;
    write(
        "risk.html",
        fencepost_reports::riskmap::page(&map).map_err(|e| e.to_string())?,
    )?;
    Ok(map.cells.iter().map(|c| c.paused).sum())
}

/// Counts the faults that took effect in a run.
fn stops(dir: &Path) -> u64 {
    let Ok(history) = Reader::open(&history_of(dir)) else {
        return 0;
    };
    let took = |body: Body| match body {
        Body::Fault(told) => {
            told.action == Action::Install && told.status == Some(FaultStatus::Installed)
        }
        _ => false,
    };
    let events = history.map_while(Result::ok);
    events.filter(|r| took(Body::decode(&r.event))).count() as u64
}
