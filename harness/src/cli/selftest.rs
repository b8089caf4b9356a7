//! `fencepost selftest`: verifies that the checks detect known bugs, and pass the correct versions.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_findings::file::write_whole;
use fencepost_secrets::out::raw;
use fencepost_systems::outputs;
use fencepost_testbed::record;
use serde::Serialize;

use super::process::{Exit, OrFail, block_on};
use super::{show, test};
use crate::batch::{Batch, Pool, carry_out, summary, table as runs_table};
use crate::cli::arguments;
use crate::selftest::{self, Machine, Plan, Row, Wish, table};

/// The number of seeds that `--full` uses.
const FULL: u64 = 5;

/// Verify that the checks detect known bugs on this machine
///
/// Each self-test case reproduces a bug that a real lock had. The checks must report the bug, and
/// must pass the correct version of the same lock.
///
/// By default, each case runs once. A case that this machine cannot run is skipped with a reason.
/// The exit code is 0 if all other cases give the expected result.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only the cases that need nothing but Python
    #[arg(long)]
    quick: bool,
    /// Run every case with five seeds
    #[arg(long, conflicts_with = "quick")]
    full: bool,
    /// Run only these cases, given by name or id and separated by commas
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    only: Vec<String>,
    /// Where the servers run
    #[arg(long, value_name = "HOST", default_value = "local", value_parser = ["local", "docker"])]
    on: String,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many seeds to run for each case
    #[arg(long, value_parser = arguments::count::<u64, 1000>)]
    seeds: Option<u64>,
    /// How many runs execute at once
    #[arg(long, value_name = "N", default_value = "3", value_parser = arguments::jobs)]
    jobs: std::num::NonZeroUsize,
    /// The folder for the runs, the cases' files, and selftest.json, .md and .html
    #[arg(long, value_name = "DIR", default_value = "runs/selftest")]
    out: PathBuf,
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Text,
    Json,
    Markdown,
}

/// The contents of `selftest.json`.
#[derive(Serialize)]
struct File<'a> {
    format: u32,
    /// The start time, in RFC 3339 format.
    began: &'a str,
    fencepost: &'static str,
    command: &'a str,
    rows: &'a [Row],
}

pub(crate) fn main(args: &Args) -> Exit {
    let began = record::now();
    let machine = block_on(Machine::examined())?;
    let (plan, mut results) = prepare(args, &machine).or_fail(exit::USAGE)?;
    let pool = Pool::retrying_once(args.jobs.get());
    let tell = |row: &crate::batch::Row| eprintln!("{}", runs_table::line(row));
    let interrupted = block_on(carry_out(&mut results, pool, tell))?.or_fail(exit::HARNESS)?;
    if interrupted {
        results.leave_out(true);
    }
    let rows = selftest::rows(&plan.lines, results.rows(), results.dir());
    let command = command(args);
    let file = File {
        format: 1,
        began: &began,
        fencepost: env!("CARGO_PKG_VERSION"),
        command: &command,
        rows: &rows,
    };
    let json = serde_json::to_string_pretty(&file).unwrap_or_default();
    let day = began.get(..10).unwrap_or_default();
    let markdown = table::markdown(&rows, &command, day);
    let page = table::page(&rows, &command, day).or_fail(exit::INTERNAL)?;
    let written = [
        ("selftest.json", &json),
        ("selftest.md", &markdown),
        ("selftest.html", &page),
    ]
    .into_iter()
    .try_for_each(|(name, text)| write_whole(&results.dir().join(name), text));
    results
        .write()
        .and(written.map_err(|e| format!("{}: {e}", results.dir().display())))
        .or_fail(exit::HARNESS)?;
    match args.format {
        Format::Text => {
            println!("{}", table::text(&rows));
            println!(
                "Report: {}",
                show::near(&results.dir().join("selftest.html"))
            );
        }
        Format::Json => raw(json),
        Format::Markdown => raw(markdown),
    }
    let code = selftest::exit_code(results.exit_code(), &rows);
    Ok(ExitCode::from(code))
}

/// Plans the runs, and creates the output folder with the files that they need.
fn prepare(args: &Args, machine: &Machine) -> Result<(Plan, Batch), String> {
    let controls = selftest::controls().map_err(|e| e.to_string())?;
    // Refuse before touching any file of an earlier self-test.
    let taken = args.out.join(RUNS);
    if taken.exists() {
        return Err(format!(
            "{} already holds {RUNS}; name another --out",
            args.out.display()
        ));
    }
    let names = [
        "selftest.json",
        "selftest.md",
        "selftest.html",
        "summary.md",
        "junit.xml",
    ];
    outputs::check_files(&args.out, &names).map_err(|e| e.to_string())?;
    let files = absolute(&args.out)?.join("controls");
    selftest::write_files(&files, &controls)?;
    let wish = Wish {
        quick: args.quick,
        only: args.only.clone(),
        on: args.on.clone(),
        seed: args.seed,
        seeds: args.seeds.unwrap_or(if args.full { FULL } else { 1 }),
    };
    let plan = selftest::plan(&controls, &wish, machine, &files)?;
    for one in &plan.runs {
        test::check_planned(one).map_err(|e| format!("{}: {e}", one.run))?;
    }
    let results = Batch::create(&args.out, RUNS, "selftest", plan.runs.clone())?;
    Ok((plan, results))
}

const RUNS: &str = "runs.json";

fn absolute(path: &Path) -> Result<PathBuf, String> {
    std::path::absolute(path).map_err(|e| format!("{}: {e}", path.display()))
}

/// The command line that repeats this self-test.
fn command(args: &Args) -> String {
    let mut words = vec!["fencepost".to_owned(), "selftest".into()];
    words.extend(args.quick.then(|| "--quick".into()));
    words.extend(args.full.then(|| "--full".into()));
    let mut say = |flag: &str, value: String| words.extend([flag.to_owned(), value]);
    if !args.only.is_empty() {
        say("--only", args.only.join(","));
    }
    if args.on != "local" {
        say("--on", args.on.clone());
    }
    if args.seed != 1 {
        say("--seed", args.seed.to_string());
    }
    if let Some(seeds) = args.seeds {
        say("--seeds", seeds.to_string());
    }
    summary::shell(&words)
}
