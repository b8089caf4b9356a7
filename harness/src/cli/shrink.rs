//! `fencepost shrink`: reduces a failing run to a smaller scenario with the same violation.

mod restore;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use fencepost_checker::checks::told;
use fencepost_checker::exit;
use fencepost_checker::verdict::Verdict;
use fencepost_findings::file::write_whole;
use fencepost_systems::outputs::{self, Claim, Occupied};
use fencepost_systems::scenario::Scenario;

use super::process::{Exit, OrFail, block_on, fail};
use super::show;
use crate::batch::{self, Batch, Planned, Pool, Row, carry_out, clear, folder, summary};
use crate::cli::arguments;
use crate::hunt::{Size, Smaller, smaller, to_toml};

/// Reduce a failing run to a smaller scenario that still fails
///
/// Each step removes faults, workers, clients or operations. A step is kept if it violates the same
/// check at least half as often as the original scenario does. The result shows how often the final
/// scenario fails, and which parts could not be removed.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The folder of the failing run
    run: PathBuf,
    /// How many times to run each step
    #[arg(long = "repeat", value_name = "N", default_value_t = 3, value_parser = arguments::count::<u64, 100>)]
    repeats: u64,
    /// Start no step after this time
    #[arg(long, value_name = "TIME", default_value = "20m", value_parser = arguments::time)]
    budget: Duration,
    /// How many runs execute at once
    #[arg(long, value_name = "N", default_value_t = NonZeroUsize::MIN, value_parser = arguments::jobs)]
    jobs: NonZeroUsize,
    /// The folder for the smaller scenario and its last run [default: runs/shrink, after moving
    /// earlier results aside]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

const SHRUNK: &str = "shrunk.toml";

/// Why the search ended without a result.
enum Stop {
    Interrupted,
    Failed(String),
    /// The violation did not recur. The text is the runs' own error if they failed, or else a hint.
    NeverAgain(String),
}

impl From<String> for Stop {
    fn from(why: String) -> Self {
        Stop::Failed(why)
    }
}

/// The check whose violation must be reproduced, and the settings of the runs.
struct Search<'a> {
    args: &'a Args,
    out: PathBuf,
    _claim: Claim,
    check: String,
    /// Whether that violation failed the run. An excused violation then does not reproduce it.
    is_failure: bool,
    /// The original run's options that are not part of its scenario.
    like: Planned,
    seed: u64,
}

/// The result of repeating a scenario: it violated the check in `times` out of `of` runs.
#[derive(Default)]
struct Shown {
    times: u64,
    of: u64,
    /// The folder and seed of the last run that violated the check.
    last: Option<(PathBuf, u64)>,
    /// Why the last inconclusive run gave no result.
    failed: Option<String>,
}

pub(crate) fn main(args: &Args) -> Exit {
    let (search, from) = search(args).or_fail(exit::USAGE)?;
    match block_on(search.shrink(&from))? {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(Stop::Failed(e)) => Err(fail(exit::HARNESS, e)),
        Err(Stop::NeverAgain(why)) => {
            println!(
                "{} did not recur in {} runs of the same scenario{why}",
                search.check, args.repeats
            );
            Ok(ExitCode::from(exit::NOT_SEEN))
        }
        Err(Stop::Interrupted) => {
            let file = search.out.join(SHRUNK);
            if file.exists() {
                println!("Smallest scenario so far: {}", show::near(&file));
            }
            Ok(ExitCode::from(exit::INTERRUPTED))
        }
    }
}

/// Prepares a search for the run's first reported violation, and restores the run's scenario.
fn search(args: &Args) -> Result<(Search<'_>, Scenario), String> {
    let dir = &args.run;
    let (ran, verdict) = (folder::ran(dir)?, folder::verdict(dir)?);
    let checks = verdict.named();
    let first = told(checks).into_iter().next();
    let (check, result) = first.ok_or_else(|| {
        format!(
            "{}: this run violated no check, so there is nothing to shrink",
            dir.display()
        )
    })?;
    let said = |flag: &str| {
        let at = ran.command.iter().position(|w| w == flag)?;
        ran.command.get(at + 1).cloned()
    };
    for flag in ["--replay", "--image"] {
        if said(flag).is_some() {
            return Err(format!(
                "{}: this run used {flag}, which a scenario file cannot express",
                dir.display()
            ));
        }
    }
    let mut scenario = restore::scenario(dir, &ran)?;
    let mut like = Planned {
        worker: said("--worker"),
        ..Planned::default()
    };
    // A system file stays in place, because its commands are relative to its folder.
    if let Some(path) = said("--system").filter(|word| fencepost_systems::refusal::is_path(word)) {
        let params = std::mem::take(&mut scenario.params);
        let params = params.iter().map(|(name, value)| format!("{name}={value}"));
        like.params = fencepost_secrets::passwords::refer_in_words(&Vec::from_iter(params));
        like.system = path;
        scenario.system = Scenario::default().system;
    }
    let usual = PathBuf::from("runs/shrink");
    let out = args.out.clone().unwrap_or(usual);
    match (out.join(SHRUNK).exists(), &args.out) {
        (true, Some(_)) => {
            return Err(format!(
                "{} already holds {SHRUNK}; name another --out",
                out.display()
            ));
        }
        _ => clear(&out, SHRUNK)?,
    }
    let search = Search {
        args,
        _claim: claim(&out).map_err(|e| e.to_string())?,
        out,
        check: check.into(),
        is_failure: !result.as_expected(),
        like,
        seed: ran.seed,
    };
    Ok((search, scenario))
}

/// Locks the output folder, unless shrinking would replace or delete a user's files in it.
fn claim(out: &Path) -> Result<Claim, Occupied> {
    let claim = outputs::claim(out)?;
    outputs::check_files(out, &[SHRUNK, "shown"])?;
    outputs::check_disposable(&out.join("tries"), &["tries.json"])?;
    Ok(claim)
}

impl Search<'_> {
    /// Shrinks the scenario `from`, and prints the result and how often it violates the check.
    async fn shrink(&self, from: &Scenario) -> Result<(), Stop> {
        let end = Instant::now() + self.args.budget;
        let first = self.shows(from, None).await?;
        eprintln!(
            "Original scenario: violated in {} of {} runs",
            first.times, first.of
        );
        if first.times == 0 {
            let why = first.failed.map(|why| format!(": {why}"));
            return Err(Stop::NeverAgain(
                why.unwrap_or("; try a higher --repeat".into()),
            ));
        }
        self.keep(from, &first)?;
        let enough = first.times.div_ceil(2);
        let mut kept = vec![from.clone()];
        let needed = self.steps(&mut kept, enough, end).await?;
        // A step may have been kept by luck, so measure the result again, and go back a step if it
        // fails too rarely.
        while let Some(small) = kept.pop() {
            let shown = self.shows(&small, None).await?;
            if shown.times >= enough || kept.is_empty() {
                self.keep(&small, &shown)?;
                self.tell(from, &small, &shown, &needed);
                return Ok(());
            }
        }
        Ok(())
    }

    /// Adds each smaller scenario that still fails to `kept`. Returns the steps that were rejected.
    async fn steps(
        &self,
        kept: &mut Vec<Scenario>,
        enough: u64,
        end: Instant,
    ) -> Result<Vec<String>, Stop> {
        let mut needed = Vec::new();
        let mut refused: Vec<(Scenario, String)> = Vec::new();
        let (mut at, mut found) = (0, false);
        while let Some(small) = kept.last() {
            let Some(Smaller { what, scenario }) = smaller(small).into_iter().nth(at) else {
                if !found {
                    break;
                }
                // After a successful step, the rejected ones may work, so start another pass.
                (at, found) = (0, false);
                needed.clear();
                continue;
            };
            if let Some((_, said)) = refused.iter().find(|(s, _)| *s == scenario) {
                needed.push(said.clone());
                at += 1;
                continue;
            }
            if Instant::now() >= end {
                needed.push("the remaining steps, because --budget ran out".into());
                break;
            }
            let shown = self.shows(&scenario, Some(enough)).await?;
            let said = format!("{what}: violated in {} of {} runs", shown.times, shown.of);
            eprintln!("{said}");
            if shown.times >= enough {
                self.keep(&scenario, &shown)?;
                kept.push(scenario);
                found = true;
            } else {
                needed.push(said.clone());
                refused.push((scenario, said));
                // Advance only here. After a kept step, the next candidate has moved to `at`.
                at += 1;
            }
        }
        Ok(needed)
    }

    fn tell(&self, from: &Scenario, small: &Scenario, shown: &Shown, needed: &[String]) {
        show::wrapped("Before: ", &Size::of(from).to_string());
        show::wrapped("After:  ", &Size::of(small).to_string());
        println!(
            "The smaller scenario violated {} in {} of {} runs.",
            self.check, shown.times, shown.of
        );
        if !needed.is_empty() {
            println!("Steps that were not kept:");
        }
        for step in needed {
            println!("  {step}");
        }
        let seed = shown.last.as_ref().map_or(self.seed, |(_, seed)| *seed);
        let again = self.planned(small, &self.out.join(SHRUNK), seed).command();
        println!("Repeat: fencepost {}", summary::shell(&again));
        println!(
            "Report: {}",
            show::near(&self.out.join("shown/report.html"))
        );
    }

    fn planned(&self, s: &Scenario, file: &Path, seed: u64) -> Planned {
        let of = batch::planned(s, &file.display().to_string(), seed);
        let like = &self.like;
        Planned {
            run: format!("try-{seed}"),
            worker: like.worker.clone(),
            params: like.params.clone(),
            system: match like.system.is_empty() {
                true => of.system.clone(),
                false => like.system.clone(),
            },
            ..of
        }
    }

    /// Runs a scenario up to `--repeat` times, and counts the violations. If `enough` is given, it
    /// stops as soon as that count is reached or can no longer be reached.
    async fn shows(&self, s: &Scenario, enough: Option<u64>) -> Result<Shown, Stop> {
        let tries = self.out.join("tries");
        if tries.exists() {
            std::fs::remove_dir_all(&tries).map_err(failed(&tries))?;
        }
        std::fs::create_dir_all(&tries).map_err(failed(&tries))?;
        let file = tries.join("try.toml");
        write_whole(&file, to_toml(s)?).map_err(failed(&file))?;
        let mut results = Batch::create(&tries, "tries.json", "shrink", Vec::new())?;
        let pool = Pool::retrying_once(self.args.jobs.get());
        let mut shown = Shown::default();
        loop {
            let left = self.args.repeats - shown.of;
            let decided = |enough| shown.times >= enough || shown.times + left < enough;
            if left == 0 || enough.is_some_and(decided) {
                break;
            }
            let round = left.min(pool.jobs as u64);
            let seeds = (0..round).map(|n| self.seed.wrapping_add(shown.of + n));
            results.plan_more(seeds.map(|seed| self.planned(s, &file, seed)).collect());
            if carry_out(&mut results, pool, |_| {}).await? {
                return Err(Stop::Interrupted);
            }
            for row in &results.rows()[shown.of as usize..] {
                shown.count(row, self.is_shown_by(row), results.dir());
            }
        }
        Ok(shown)
    }

    fn is_shown_by(&self, row: &Row) -> bool {
        row.checks.get(&self.check) == Some(&Verdict::Violated)
            && (!self.is_failure || row.code() == Some(exit::VIOLATED))
    }

    /// Saves the smallest scenario so far, and a run of it that violated the check.
    fn keep(&self, s: &Scenario, shown: &Shown) -> Result<(), Stop> {
        let (file, kept) = (self.out.join(SHRUNK), self.out.join("shown"));
        write_whole(&file, to_toml(s)?).map_err(failed(&file))?;
        if let Some((run, _)) = &shown.last {
            if kept.exists() {
                std::fs::remove_dir_all(&kept).map_err(failed(&kept))?;
            }
            std::fs::rename(run, &kept).map_err(failed(&kept))?;
        }
        Ok(())
    }
}

impl Shown {
    fn count(&mut self, row: &Row, is_shown: bool, dir: &Path) {
        self.of += 1;
        if is_shown {
            self.times += 1;
            self.last = Some((dir.join(&row.planned.run), row.planned.seed));
        } else if !row.is_measured() {
            self.failed = Some(row.reason.clone());
        }
    }
}

fn failed(path: &Path) -> impl FnOnce(std::io::Error) -> String {
    let path = path.display().to_string();
    move |e| format!("{path}: {e}")
}
