//! `fencepost selftest`: verifies that Fencepost finds known bugs, and passes the correct versions.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_findings::file::write_whole;
use fencepost_secrets::out::raw;
use fencepost_systems::outputs;
use fencepost_testbed::record;
use fencepost_testbed::signals::interrupted;
use serde::Serialize;
use tokio::sync::Notify;

use super::process::{Exit, OrFail, block_on};
use super::{show, test};
use crate::batch::{self, Batch, Pool, carry_out_until, summary};
use crate::cli::arguments;
use crate::selftest::table::Summary;
use crate::selftest::{self, Figures, Judgements, Machine, Manifest, Plan, Row, Settings, State};

/// The number of seeds that `--full` uses.
const FULL: u64 = 5;
const DEFAULT_PART: &str = "checks";
/// The results file of the batch.
const RUNS: &str = "runs.json";
const REPORTS: [&str; 3] = ["selftest.json", "selftest.md", "selftest.html"];

/// Verify that the checks detect known bugs on this machine
///
/// Each self-test case reproduces a bug that a real lock had. Fencepost must report the bug by its
/// symptom, and must pass the correct version of the same lock. `fencepost explain track-record`
/// describes the cases.
///
/// By default, each case runs once. A case that this machine cannot run is skipped with a reason.
/// The exit code is 0 if all other cases give the expected result.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The parts to run, separated by commas: checks, clients, servers, faults, faults-other,
    /// scenarios, demonstrations, or all
    #[arg(long, value_name = "NAME", value_delimiter = ',', default_value = DEFAULT_PART)]
    part: Vec<String>,
    /// Run only these cases, separated by commas: each is the name or id of a bug, the name of a
    /// lock, or a pattern such as 'redis/*'
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    only: Vec<String>,
    /// Run only the locks that have a bug
    #[arg(long)]
    bugs_only: bool,
    /// Run only the locks that must pass
    #[arg(long, conflicts_with = "bugs_only")]
    correct_only: bool,
    /// Run only the cases that need nothing but Python
    #[arg(long)]
    quick: bool,
    /// Run every case with five seeds
    #[arg(long, conflicts_with = "quick")]
    full: bool,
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
    /// Stop at the first case that fails
    #[arg(long)]
    fail_fast: bool,
    /// Fail if this machine cannot run a selected case
    #[arg(long)]
    strict: bool,
    /// Let pip install the library releases that some clients need into this folder
    #[arg(long, value_name = "DIR")]
    packages: Option<PathBuf>,
    /// Check and list the selected cases, without running them
    #[arg(long, conflicts_with_all = ["packages", "format"])]
    plan: bool,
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
    figures: &'a [Figures],
    rows: &'a [Row],
}

pub(crate) fn main(args: &Args) -> Exit {
    let began = record::now();
    let manifest = Manifest::embedded().or_fail(exit::INTERNAL)?;
    if args.plan {
        let scratch = tempfile::tempdir().or_fail(exit::HARNESS)?;
        list(&prepare(args, &manifest, scratch.path())?);
        return Ok(ExitCode::SUCCESS);
    }

    // Refuse before touching any file of an earlier self-test.
    batch::check_unused(&args.out, RUNS, &[]).or_fail(exit::USAGE)?;
    outputs::check_files(&args.out, &REPORTS).or_fail(exit::USAGE)?;
    let plan = prepare(args, &manifest, &args.out)?;
    let batch = Batch::create(&args.out, RUNS, "selftest", plan.runs.clone());
    let mut batch = batch.or_fail(exit::USAGE)?;

    let mut judgements = Judgements::default();
    let code = block_on(execute(args, &plan, &mut batch, &mut judgements))?;
    let code = code.or_fail(exit::HARNESS)?;

    let rows = selftest::rows(&plan, &judgements, batch.dir());
    let file = File {
        format: 1,
        began: &began,
        fencepost: env!("CARGO_PKG_VERSION"),
        command: &command(args),
        figures: &selftest::figures(&plan, &judgements),
        rows: &rows,
    };
    report(&file, args.format, batch.dir())?;

    // A run that does not apply has no exit code, so only its case shows the failure.
    let has = |state| rows.iter().any(|row| row.state == state);
    Ok(ExitCode::from(match code {
        exit::OK if has(State::Failed) => exit::NOT_SEEN,
        exit::OK if args.strict && has(State::Skipped) => exit::UNKNOWN,
        code => code,
    }))
}

/// Writes the files of the cases into `dir`, and plans and validates the selected runs.
fn prepare<'a>(args: &Args, manifest: &'a Manifest, dir: &Path) -> Result<Plan<'a>, ExitCode> {
    let selected = selftest::select(manifest, &args.part, &args.only).or_fail(exit::USAGE)?;
    let packages = args.packages.as_ref().map(std::path::absolute).transpose();
    let seeds = args.seeds.unwrap_or(if args.full { FULL } else { 1 });
    let settings = Settings {
        dir: std::path::absolute(dir).or_fail(exit::USAGE)?,
        packages: packages.or_fail(exit::USAGE)?,
        is_quick: args.quick,
        runs_bugs: !args.correct_only,
        runs_correct: !args.bugs_only,
        is_on_docker: args.on == "docker",
        seeds: (0..seeds).map(|n| args.seed.wrapping_add(n)).collect(),
    };
    selftest::write_files(&settings.dir, &manifest.edits).or_fail(exit::USAGE)?;

    let mut machine = block_on(Machine::examine(settings.packages.clone()))?;
    let plan = selftest::plan(manifest, &selected, &settings, &mut |needs| {
        machine.lacks(needs)
    });
    let plan = plan.or_fail(exit::USAGE)?;
    for run in &plan.runs {
        let checked = test::check_planned(run).map_err(|e| format!("{}: {e}", run.run));
        checked.or_fail(exit::USAGE)?;
    }
    Ok(plan)
}

fn list(plan: &Plan) {
    for case in &plan.cases {
        let (part, entry) = (case.selected.part, case.selected.entry);
        let mut line = format!(
            "{}: {} in {}",
            part.name, entry.name, case.selected.case.lock
        );
        if let Some(why) = &case.lacks {
            line += &format!(" (cannot run: {why})");
        }
        println!("{line}");
    }
    println!("Cases: {}. Runs: {}.", plan.cases.len(), plan.runs.len());
}

/// Executes the runs, prints the judgement of each as it ends, and returns their exit code.
async fn execute(
    args: &Args,
    plan: &Plan<'_>,
    batch: &mut Batch,
    judgements: &mut Judgements,
) -> Result<u8, String> {
    let dir = batch.dir().to_owned();
    let stop = Notify::new();
    let (mut ended, mut first_failure) = (0, None);

    let on_end = |row: &mut batch::Row| {
        ended += 1;
        let line = judgements.add(plan, row, &dir);
        eprintln!("[{ended}/{}] {line}", plan.runs.len());
        if args.fail_fast && row.code() != Some(exit::OK) {
            first_failure.get_or_insert(row.code().unwrap_or(exit::NOT_SEEN));
            stop.notify_one();
        }
    };
    let stopped = async {
        tokio::select! {
            () = interrupted() => {}
            () = stop.notified() => {}
        }
    };
    let pool = Pool::retrying_once(args.jobs.get());
    if carry_out_until(batch, pool, on_end, stopped).await? {
        batch.leave_out(true);
    }
    batch.write()?;

    // The runs that --fail-fast has interrupted must not hide the failure.
    Ok(first_failure.unwrap_or(batch.exit_code()))
}

/// Writes the reports into `dir`, and prints one of them.
fn report(file: &File, format: Format, dir: &Path) -> Result<(), ExitCode> {
    let summary = Summary {
        rows: file.rows,
        figures: file.figures,
        command: file.command,
        day: file.began.get(..10).unwrap_or_default(),
    };
    let json = serde_json::to_string_pretty(file).or_fail(exit::INTERNAL)?;
    let markdown = summary.markdown();
    let html = summary.html().or_fail(exit::INTERNAL)?;

    for (name, text) in REPORTS.into_iter().zip([&json, &markdown, &html]) {
        let path = dir.join(name);
        let written = write_whole(&path, text).map_err(|e| format!("{}: {e}", path.display()));
        written.or_fail(exit::HARNESS)?;
    }

    match format {
        Format::Text => {
            println!("{}", summary.text());
            println!("Report: {}", show::near(&dir.join("selftest.html")));
        }
        Format::Json => raw(json),
        Format::Markdown => raw(markdown),
    }
    Ok(())
}

/// The command line that selects the same runs.
fn command(args: &Args) -> String {
    let mut words = vec!["fencepost".to_owned(), "selftest".into()];
    for (flag, is_set) in [
        ("--quick", args.quick),
        ("--full", args.full),
        ("--bugs-only", args.bugs_only),
        ("--correct-only", args.correct_only),
    ] {
        words.extend(is_set.then(|| flag.into()));
    }

    let mut add = |option: &str, value: String| words.extend([option.to_owned(), value]);
    if args.part != [DEFAULT_PART] {
        add("--part", args.part.join(","));
    }
    if !args.only.is_empty() {
        add("--only", args.only.join(","));
    }
    if let Some(packages) = &args.packages {
        add("--packages", packages.display().to_string());
    }
    if args.on != "local" {
        add("--on", args.on.clone());
    }
    if args.seed != 1 {
        add("--seed", args.seed.to_string());
    }
    if let Some(seeds) = args.seeds {
        add("--seeds", seeds.to_string());
    }
    summary::shell(&words)
}
