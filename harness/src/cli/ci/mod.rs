//! `fencepost ci`: the gate of a change, from a file.

mod file;
mod github;

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use fencepost_checker::exit;
use fencepost_nemesis::schedule::Span;

use self::file::Gate;
use super::process::{block_on, fail};
use super::{run, show};
use crate::batch::{Planned, Pool, Results, Row, carry_out, clear, noise, table};
use crate::out::raw;
use crate::scenario::longest;

/// Make every run that a gate file asks for, and say in one answer whether the change may pass
///
/// The folder of results has ci.json, junit.xml (one suite a run), summary.md, and the folder of
/// every run. The exit code is that of the first finding: 1 a violation, 9 a limit was passed; then
/// what kept runs from finding any (docs/guides/ci.md).
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Which runs have to be made (docs/guides/ci.md)
    #[arg(default_value = "gate.toml")]
    file: PathBuf,
    /// Print a gate file to begin with, and run nothing
    #[arg(long)]
    example: bool,
    /// Folder of the results; runs/ci when not given, where earlier ones are moved aside
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Go on with the results in the folder where they were interrupted, and make again what the
    /// harness failed
    #[arg(long)]
    resume: bool,
    /// Command line of your own worker, instead of the file's; may be given several times
    #[arg(long = "worker", value_name = "CMD")]
    workers: Vec<String>,
    /// Runs at once, instead of the file's: they share the machine, and its latencies
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Make one part of all runs only: 2/5 is the second of five
    #[arg(long, value_name = "K/N", value_parser = shard)]
    shard: Option<(usize, usize)>,
    /// Begin no run after so long, such as 10m, instead of the file's budget
    #[arg(long, value_name = "TIME")]
    budget: Option<Span>,
    /// Fail when latency, recovery, throughput or loss is worse than in this ci.json by more than
    /// 10 % and more than noise; of several files, worse than in each
    #[arg(long = "baseline", value_name = "FILE")]
    baselines: Vec<PathBuf>,
    /// What is printed: for people, ci.json, or for people with annotations of GitHub Actions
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
        _ => Err("write it as 2/5: the second of five parts".into()),
    }
}

/// Runs on every machine.
const EXAMPLE: &str = include_str!("../../../../examples/gate.toml");

pub(crate) fn main(args: &Args) -> ExitCode {
    if args.example {
        raw(EXAMPLE.trim_end());
        return ExitCode::SUCCESS;
    }
    gate(args).unwrap_or_else(|code| code)
}

/// # Errors
/// The exit code of what was said to be wrong.
fn gate(args: &Args) -> Result<ExitCode, ExitCode> {
    let usage = |e: String| fail(exit::USAGE, e);
    let harness = |e: String| fail(exit::HARNESS, e);
    let (gate, planned) = read(args).map_err(usage)?;
    if planned.is_empty() {
        println!("nothing to do: the other parts have all runs of the gate");
        return Ok(ExitCode::SUCCESS);
    }
    let before = baselines(&args.baselines, &planned).map_err(usage)?;
    let mut results = open(args, planned).map_err(usage)?;
    let budget = args
        .budget
        .as_ref()
        .map(|span| longest(span, Duration::from_secs(1)));
    let pool = Pool {
        jobs: args.jobs.unwrap_or(gate.jobs).get(),
        until: budget
            .or(gate.budget())
            .map(|budget| Instant::now() + budget),
        retries: gate.retries,
    };
    let left = results.left();
    let seconds: u64 = left.iter().map(|p| p.lasts).sum::<u64>() / pool.jobs as u64;
    eprintln!(
        "{} runs, {} at once: about {seconds} s of load",
        left.len(),
        pool.jobs
    );
    let mut ended = 0;
    let tell = |row: &Row| {
        ended += 1;
        eprintln!("{ended}/{}: {}", left.len(), table::line(row));
    };
    let interrupted = block_on(carry_out(&mut results, pool, tell))?.map_err(harness)?;
    results.leave_out(interrupted);
    results.compare(&before);
    results.write().map_err(harness)?;
    match args.format {
        Format::Json => raw(results.json()),
        Format::Text => show::results(&results, "summary.md"),
        Format::Github => {
            show::results(&results, "summary.md");
            github::annotate(&results);
        }
    }
    Ok(ExitCode::from(results.exit_code()))
}

/// The file, and every run of it that is ours.
fn read(args: &Args) -> Result<(Gate, Vec<Planned>), String> {
    let path = args.file.display().to_string();
    let text = std::fs::read_to_string(&args.file).map_err(|e| {
        format!("cannot read {path}: {e}; `fencepost ci --example` prints one to begin with")
    })?;
    let gate: Gate = crate::refusal::read(&path, &text).map_err(|e| e.to_string())?;
    let planned = gate
        .plan(&args.workers)
        .map_err(|e| format!("{path}: {e}"))?;
    let mut checked = BTreeSet::new();
    for one in planned.iter().filter(|one| checked.insert(one.kind())) {
        run::check(&one.command()).map_err(|e| format!("{path}: {}: {e}", one.run))?;
    }
    let (k, n) = args.shard.unwrap_or((1, 1));
    let ours = planned.into_iter().skip(k - 1).step_by(n).collect();
    Ok((gate, ours))
}

fn open(args: &Args, planned: Vec<Planned>) -> Result<Results, String> {
    const NAME: &str = "ci.json";
    let title = args.file.file_stem().unwrap_or_default().to_string_lossy();
    let usual = PathBuf::from("runs/ci");
    let dir = args.out.as_ref().unwrap_or(&usual);
    if args.resume {
        return Results::resume(dir, NAME, &title, planned);
    }
    if args.out.is_none() {
        clear(dir, NAME)?;
    }
    Results::create(dir, NAME, &title, planned)
}

/// Earlier sessions, each enough to tell a change from noise.
fn baselines(paths: &[PathBuf], planned: &[Planned]) -> Result<Vec<Vec<Row>>, String> {
    paths.iter().map(|path| baseline(path, planned)).collect()
}

/// What ran under another scenario of the same name is compared with nothing.
fn baseline(path: &Path, planned: &[Planned]) -> Result<Vec<Row>, String> {
    let is_same = |row: &Row| {
        let mut now = planned
            .iter()
            .filter(|p| p.scenario == row.planned.scenario);
        now.all(|p| p.fingerprint == row.planned.fingerprint)
    };
    let (same, changed): (Vec<Row>, Vec<Row>) =
        Results::rows_of(path)?.into_iter().partition(is_same);
    let shown = path.display();
    let names: BTreeSet<String> = changed.into_iter().map(|r| r.planned.scenario).collect();
    for name in &names {
        eprintln!("warning: {shown}: `{name}` has changed since, and is not compared");
    }
    match noise::can_tell(&same, planned) {
        Err(e) if names.is_empty() => Err(format!("--baseline {shown}: {e}")),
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
