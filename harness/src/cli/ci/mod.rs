//! `fencepost ci`: runs the tests and scenarios of a gate file, and reports one result.

pub(super) mod file;
mod github;

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use fencepost_checker::exit;
use fencepost_findings::known::KnownFindings;
use fencepost_reports::Pass;
use fencepost_reports::terminal::Digest;
use fencepost_secrets::out::raw;
use fencepost_suite::known_file;

use self::file::Gate;
pub(super) use self::file::param;
use super::process::{Exit, OrFail, block_on};
use super::{batch_plan, packages, show, test};
use crate::batch::{self, Batch, Planned, Pool, Row, carry_out, clear, noise};
use crate::cli::arguments;

/// Run a gate file of tests and scenarios, with one result for CI
///
/// The results folder has ci.json, junit.xml, summary.md and a folder for each run. The exit code
/// is 0 for a pass, 1 for a violation and 9 if a run exceeds a threshold. Other codes mean that a
/// run gave no result (see `fencepost explain outcomes`).
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The gate file (see `fencepost explain ci`)
    #[arg(default_value = "gate.toml")]
    file: PathBuf,
    /// Print an example gate file and exit
    #[arg(long)]
    example: bool,
    /// Print the Debian packages that the gate's servers need and this machine lacks, and exit
    #[arg(long)]
    missing_packages: bool,
    /// Run `fencepost test` on this system instead of reading a gate file; may be repeated
    #[arg(long = "system", value_name = "SYSTEM", conflicts_with = "file")]
    systems: Vec<String>,
    /// With --system, run `fencepost test --thorough`
    #[arg(long, requires = "systems", conflicts_with = "file")]
    thorough: bool,
    /// With --system, run `fencepost test --servers`
    #[arg(long, requires = "systems", conflicts_with_all = ["file", "thorough"])]
    servers: bool,
    /// Check the gate and print the command of each run, without running it
    #[arg(long, conflicts_with_all = ["example", "missing_packages", "resume", "format"])]
    plan: bool,
    /// The results folder [default: runs/ci, after moving earlier results aside]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Continue an interrupted gate, and repeat the runs in which the harness failed
    #[arg(long)]
    resume: bool,
    /// Your worker's command line, instead of the file's `workers`; may be repeated
    #[arg(long = "worker", value_name = "CMD")]
    workers: Vec<String>,
    /// How many runs execute at once, instead of the file's `jobs`
    #[arg(long, value_name = "N", value_parser = arguments::jobs)]
    jobs: Option<NonZeroUsize>,
    /// Execute only one part of the runs: 2/5 is the second of five
    #[arg(long, value_name = "K/N", value_parser = shard)]
    shard: Option<(usize, usize)>,
    /// Start no run after this time, such as 10m, instead of the file's `budget`
    #[arg(long, value_name = "TIME", value_parser = arguments::time)]
    budget: Option<Duration>,
    /// Fail if latency, recovery, throughput or loss is significantly worse than in this ci.json,
    /// and by more than 10%; if repeated, it must be worse than in every file
    #[arg(long = "baseline", value_name = "FILE")]
    baselines: Vec<PathBuf>,
    /// A file from `fencepost accept`, whose findings do not fail a test or a run, instead of the
    /// gate file's `known`
    #[arg(long, value_name = "FILE")]
    known: Option<PathBuf>,
    /// Fail if a known finding no longer occurs
    #[arg(long)]
    strict_known: bool,
    /// What to print: text, ci.json, or text with GitHub Actions annotations
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Text,
    Json,
    Github,
}

fn shard(text: &str) -> Result<(usize, usize), String> {
    let numbers = text.split_once('/').map(|(k, n)| (k.parse(), n.parse()));
    match numbers {
        Some((Ok(k), Ok(n))) if 1 <= k && k <= n => Ok((k, n)),
        _ => Err("write the shard as K/N, such as 2/5 for the second of five shards".into()),
    }
}

const FOLDER: &str = "runs/ci";
const FILE: &str = "ci.json";

/// An example gate that needs nothing installed.
const EXAMPLE: &str = include_str!("../../../embedded/gate.toml");

pub(crate) fn main(args: &Args) -> Exit {
    if args.example {
        raw(EXAMPLE.trim_end());
        return Ok(ExitCode::SUCCESS);
    }
    let (gate, planned) = read(args).or_fail(exit::USAGE)?;
    if args.missing_packages {
        return print_missing_packages(&planned).or_fail(exit::USAGE);
    }
    if planned.is_empty() {
        println!("nothing to do: this shard has no runs");
        return Ok(ExitCode::SUCCESS);
    }
    let before = baselines(&args.baselines, &planned).or_fail(exit::USAGE)?;
    let known = known_findings(args, &gate).or_fail(exit::USAGE)?;
    if !args.resume {
        batch::check_output(args.out.as_deref(), FOLDER, FILE, &planned).or_fail(exit::USAGE)?;
    }
    if args.plan {
        return match gate.build {
            // The build may create the worker.
            Some(_) => Ok(batch_plan::print(&planned, false)),
            None => batch_plan::check_and_print(&planned, false),
        };
    }
    gate.build
        .as_deref()
        .map_or(Ok(()), build)
        .or_fail(exit::HARNESS)?;
    let mut results = open(args, planned).or_fail(exit::USAGE)?;
    results.known = known;
    let pool = Pool {
        jobs: args.jobs.unwrap_or(gate.jobs).get(),
        until: args
            .budget
            .or(gate.budget)
            .map(|budget| Instant::now() + budget),
        retries: gate.retries,
    };
    let left = results.left();
    let seconds: u64 = left.iter().map(|p| p.lasts).sum::<u64>() / pool.jobs as u64;
    // A test's length depends on its lock's requests, which are not known yet.
    let estimate = match left.iter().any(|p| p.test.is_some()) {
        true => String::new(),
        false => format!(", about {seconds} s"),
    };
    eprintln!("Runs: {}, {} at once{estimate}", left.len(), pool.jobs);
    let mut ended = 0;
    let tell = |row: &Row| {
        ended += 1;
        show::progress(&format!("{ended}/{}: ", left.len()), row);
    };
    let interrupted = block_on(carry_out(&mut results, pool, tell))?.or_fail(exit::HARNESS)?;
    results.leave_out(interrupted);
    results.report_stale();
    results.compare(&before);
    results.write().or_fail(exit::HARNESS)?;
    let known_file = args.known.as_deref().or(gate.known.as_deref());
    match args.format {
        Format::Json => raw(results.json()),
        Format::Text => print(&results, known_file),
        Format::Github => {
            print(&results, known_file);
            github::annotate(&results);
        }
    }
    Ok(ExitCode::from(results.exit_code()))
}

/// Runs the gate's `build`. Its output must not mix with the results on standard output.
fn build(command: &str) -> Result<(), String> {
    eprintln!("Building: {command}");
    let mut shell = std::process::Command::new("sh");
    if let Some(caller) = fencepost_systems::host::caller::Caller::current() {
        caller.runs(&mut shell);
    }
    match shell
        .args(["-c", command])
        .stdout(std::io::stderr())
        .status()
    {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!(
            "the gate's `build` failed ({status}), so nothing was run"
        )),
        Err(e) => Err(format!("cannot start sh for the gate's `build`: {e}")),
    }
}

/// The file of known findings that the gate passes to each of its tests and runs.
fn known_findings(args: &Args, gate: &Gate) -> Result<KnownFindings, String> {
    let is_strict = args.strict_known || gate.strict_known;
    match args.known.as_ref().or(gate.known.as_ref()) {
        None if is_strict => {
            Err("--strict-known needs a file of known findings; name one with --known".into())
        }
        Some(path) if path.to_str().is_none() => Err(format!(
            "{}: the path is not UTF-8; rename the file",
            path.display()
        )),
        path => known_file::of_options(path.map(PathBuf::as_path), is_strict),
    }
}

fn print_missing_packages(planned: &[Planned]) -> Result<ExitCode, String> {
    let (mut missing, mut unpackaged) = (BTreeSet::new(), BTreeSet::new());
    for run in planned {
        for requirement in packages::missing_for_run(run)? {
            if requirement.packages.is_empty() {
                unpackaged.insert(format!(
                    "{} is missing and has no Debian package: {}",
                    requirement.program,
                    requirement.instructions()
                ));
            }
            missing.extend(requirement.packages);
        }
    }
    for text in unpackaged {
        eprintln!("warning: {text}");
    }
    missing.iter().for_each(raw);
    Ok(ExitCode::SUCCESS)
}

/// Prints what each test covered and found and the findings of the runs, then the table of all
/// runs.
fn print(results: &Batch, known_file: Option<&Path>) {
    let mut explained = Vec::new();
    for row in results.rows() {
        if let Some(text) = batch::test::text(row, results.dir()) {
            println!("{}:\n{text}\n", row.planned.run);
            explained.push(&*row.planned.run);
        }
    }

    let (in_full, _) = batch::findings::split_failures(results.dir(), results.rows());
    let is_violated_run =
        |row: &&Row| row.planned.test.is_none() && row.code() == Some(exit::VIOLATED);
    for row in in_full.into_iter().filter(is_violated_run) {
        if let Ok(digest) = Digest::read(&results.dir().join(&row.planned.run), Pass::default()) {
            println!("{}:\n{}\n", row.planned.run, digest.explanation());
        }
    }

    show::results(results, "summary.md", &explained);
    if results.exit_code() == exit::VIOLATED {
        let known_file = known_file.and_then(Path::to_str);
        println!("{}", show::accept_command(results.dir(), known_file));
    }
}

/// Reads the gate, and plans the runs of this shard.
fn read(args: &Args) -> Result<(Gate, Vec<Planned>), String> {
    let (path, gate) = if args.systems.is_empty() {
        let path = args.file.display().to_string();
        let text = fencepost_systems::refusal::load_settings(&args.file).map_err(|e| {
            let hint = if e.kind() == std::io::ErrorKind::NotFound {
                "; pass --system to run without a gate file, or start from `fencepost init` or `fencepost ci --example`"
            } else {
                ""
            };
            format!("cannot read {path}: {e}{hint}")
        })?;
        let gate: Gate =
            fencepost_systems::refusal::read(&path, &text).map_err(|e| e.to_string())?;
        (path, gate)
    } else {
        let test = if args.servers {
            Planned::SERVER_TEST
        } else if args.thorough {
            batch::test::THOROUGH
        } else {
            batch::test::NAME
        };
        ("--system".into(), Gate::of_test(&args.systems, test))
    };
    let planned = gate
        .plan(&args.workers)
        .map_err(|e| format!("{path}: {e}"))?;
    let mut checked = BTreeSet::new();
    for one in &planned {
        let with_any_seed = Planned {
            seed: 0,
            ..one.clone()
        };
        if !checked.insert(with_any_seed.command()) {
            continue;
        }
        test::check_planned(one).map_err(|e| format!("{path}: {}: {e}", one.run))?;
    }
    Ok((gate, file::part(planned, args.shard.unwrap_or((1, 1)))))
}

fn open(args: &Args, planned: Vec<Planned>) -> Result<Batch, String> {
    let title = args.file.file_stem().unwrap_or_default().to_string_lossy();
    let usual = PathBuf::from(FOLDER);
    let dir = args.out.as_ref().unwrap_or(&usual);
    if args.resume {
        return Batch::resume(dir, FILE, &title, planned);
    }
    if args.out.is_none() {
        clear(dir, FILE)?;
    }
    Batch::create(dir, FILE, &title, planned)
}

/// Reads the baselines. Each must have enough runs to distinguish a change from noise.
fn baselines(paths: &[PathBuf], planned: &[Planned]) -> Result<Vec<Vec<Row>>, String> {
    paths.iter().map(|path| baseline(path, planned)).collect()
}

/// Reads one baseline, and drops the runs whose scenario has changed since.
fn baseline(path: &Path, planned: &[Planned]) -> Result<Vec<Row>, String> {
    let is_same = |row: &Row| {
        let mut now = planned
            .iter()
            .filter(|p| p.scenario == row.planned.scenario);
        now.all(|p| p.fingerprint == row.planned.fingerprint)
    };
    let (same, changed): (Vec<Row>, Vec<Row>) =
        batch::rows_of(path)?.into_iter().partition(is_same);
    // A changed scenario is a gap, which the gate reports with its results.
    match noise::can_tell(&same, planned) {
        Err(e) if changed.is_empty() => Err(format!("--baseline {}: {e}", path.display())),
        _ => Ok(same),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_counted_from_one() {
        assert_eq!(shard("2/5"), Ok((2, 5)));
        for wrong in ["0/5", "6/5", "2", "a/b", "1/0"] {
            assert!(shard(wrong).is_err(), "{wrong}");
        }
    }
}
