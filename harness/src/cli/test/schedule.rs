//! Schedules the cases of a test beside the runs that accompany them.
//!
//! Each is a child process, because each moves into a network namespace of its own, from which
//! nothing that it started could reach external servers. The cases are this same command with
//! `--cases-only`, and the runs are an ordinary batch. Neither knows of the other.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};

use fencepost_checker::checks::{AVAILABLE, FAIR};
use fencepost_checker::exit;
use fencepost_checker::verdict::Outcome;
use fencepost_findings::{ALL_FAULTS, CaseStatus, Results};
use fencepost_reports::row::{Came, Row};
use fencepost_suite::Options;
use fencepost_testbed::{RunError, signals};
use indicatif::ProgressBar;
use tokio_util::sync::CancellationToken;

use super::runs::Run;
use crate::batch::runs_as_cases::{self, BATCH_FILE, PREFIX};
use crate::batch::{self, Batch, Pool};
use crate::cli::process::{OrFail, block_on, fail};

/// The option that leaves the runs out.
pub(super) const CASES_ONLY: &str = "--cases-only";

/// The checks that a machine which is busy with the server cases can make a run fail.
const CHECKS_OF_SPEED: [&str; 2] = [AVAILABLE, FAIR];
/// The folder in which such a run is kept while it is repeated alone.
const DISTURBED_RUN: &str = "server-beside-cases";

const POLL: Duration = Duration::from_millis(100);

/// Makes the cases and the runs. Returns the test's folder, and results that the caller must save.
///
/// # Errors
/// The exit code, if the cases gave no results. The reason has been printed.
pub(super) fn run(
    options: &Options,
    runs: Vec<Run>,
    progress_bar: &dyn Fn() -> ProgressBar,
) -> Result<(PathBuf, Results), ExitCode> {
    let started = Instant::now();
    let test = Test {
        dir: choose_folder(options)?,
        options,
        runs,
        finding: CancellationToken::new(),
        cases_ended: CancellationToken::new(),
    };

    let mut results = block_on(test.run(progress_bar))??;
    results.seconds = started.elapsed().as_secs_f64();
    Ok((test.dir, results))
}

/// Chooses the folder of the test, and leaves it empty for the cases.
fn choose_folder(options: &Options) -> Result<PathBuf, ExitCode> {
    let run_id = fencepost_testbed::new_run_id();
    let folder = fencepost_suite::empty_folder(options.out.as_deref(), &run_id);
    let folder = folder
        .map_err(RunError::from)
        .map_err(|e| fail(e.exit_code(), e))?;
    std::fs::remove_dir(folder.file("logs")).or_fail(exit::HARNESS)?;
    Ok(folder.dir)
}

struct Test<'a> {
    dir: PathBuf,
    options: &'a Options,
    runs: Vec<Run>,
    /// Cancelled once the cases or a run have a result that ends the test, as with `--fail-fast`.
    finding: CancellationToken,
    cases_ended: CancellationToken,
}

/// What has become of the runs while the cases ran.
#[derive(PartialEq)]
enum Beside {
    NotStarted,
    /// The run has passed, or has a finding that a busy machine cannot explain.
    Decided,
    /// An interrupt or a finding of the cases has ended it before it showed anything.
    Stopped,
    /// It has not passed, and the load of the cases may be the reason.
    Disturbed,
}

impl Test<'_> {
    async fn run(&self, progress_bar: &dyn Fn() -> ProgressBar) -> Result<Results, ExitCode> {
        let (results, beside) = tokio::join!(self.cases(), self.beside_cases());
        let mut results = results?;

        // A run's finding has interrupted the cases, and not the user.
        if self.finding.is_cancelled() && beside == Ok(Beside::Decided) {
            results.stopped_early |= std::mem::take(&mut results.interrupted);
        }

        let finished = match beside {
            Ok(beside) => self.after_cases(beside, &mut results, progress_bar).await,
            Err(e) => Err(e),
        };
        match finished.and_then(|()| runs_as_cases::add(&self.dir, results.clone())) {
            Ok(complete) => results = complete,
            Err(e) => drop(results.failure.get_or_insert(e)),
        }
        Ok(results)
    }

    /// Completes when whatever still runs must stop.
    async fn stop(&self) {
        self.finding
            .run_until_cancelled(signals::interrupted())
            .await;
    }

    /// Runs the cases, and returns their results without those of the runs.
    async fn cases(&self) -> Result<Results, ExitCode> {
        let _ended = self.cases_ended.clone().drop_guard();

        let output = batch::output_of(&self.cases_command(), Stdio::inherit(), self.stop()).await;
        let results = output.or_fail(exit::HARNESS).and_then(|output| {
            Results::read(&self.dir).map_err(|_| match output.status.code().map(u8::try_from) {
                Some(Ok(code @ (exit::USAGE | exit::HARNESS | exit::INTERRUPTED))) => code.into(),
                _ => fail(
                    exit::HARNESS,
                    format!("the test exited without results ({})", output.status),
                ),
            })
        });
        let mut results = results.inspect_err(|_| self.finding.cancel())?;

        results.command.retain(|word| word != CASES_ONLY);
        results.cases.retain(|case| !case.id.starts_with(PREFIX));
        // A server test also stops early if the service does not even work without faults.
        let is_hopeless = self.options.servers && results.stopped_early;
        if is_hopeless || (self.options.fail_fast && results.outcome() == Outcome::Violated) {
            self.finding.cancel();
        }
        Ok(results)
    }

    /// The arguments of this process, for the cases alone.
    fn cases_command(&self) -> Vec<OsString> {
        let mut added = vec![OsString::from(CASES_ONLY)];
        if self.options.out.is_none() {
            added.extend(["--out".into(), self.dir.clone().into()]);
        }

        let mut words = Vec::from_iter(std::env::args_os().skip(1));
        let worker = words.iter().position(|word| word == "--");
        let worker = worker.unwrap_or(words.len());
        words.splice(worker..worker, added);
        words
    }

    /// Waits until the cases have begun, and saves the plan of the runs, so that a test which is
    /// killed before them has not passed. The run under all faults finds the most bugs per minute,
    /// so it starts at once if the service can have a second cluster.
    async fn beside_cases(&self) -> Result<Beside, String> {
        let begun = loop {
            let has_ended = self.cases_ended.is_cancelled();
            match fencepost_suite::begun(&self.dir) {
                Some(results) => break results,
                None if has_ended => return Ok(Beside::NotStarted),
                None => tokio::time::sleep(POLL).await,
            }
        };

        let mut batch = self.open_batch()?;
        if begun.servers.is_none_or(|servers| servers.clusters < 2) {
            return Ok(Beside::NotStarted);
        }

        // The cases have the progress bar.
        let was_stopped = self.make_runs(&mut batch, &ProgressBar::hidden()).await?;
        let Some(row) = batch.rows().first() else {
            return Ok(Beside::Stopped);
        };
        let run = runs_as_cases::case_of(&self.dir, row.clone())?;

        let mut findings = Vec::from_iter(run.with_further());
        findings.retain(|case| {
            let failure = case.failure.as_ref();
            failure.is_some_and(|failure| !CHECKS_OF_SPEED.contains(&&*failure.check))
        });
        let (known, system) = (&self.options.known, &begun.lock.name);
        if let Some(new) = findings
            .iter()
            .find(|case| known.of(system, case).is_none())
        {
            eprintln!("found in {ALL_FAULTS}: {}", new.headline());
            if self.options.fail_fast {
                self.finding.cancel();
            }
        }

        Ok(
            if !findings.is_empty() || run.status == CaseStatus::Passed {
                Beside::Decided
            } else if was_stopped {
                Beside::Stopped
            } else {
                Beside::Disturbed
            },
        )
    }

    /// Makes the runs that are not decided yet, unless the test has been ended.
    async fn after_cases(
        &self,
        beside: Beside,
        results: &mut Results,
        progress_bar: &dyn Fn() -> ProgressBar,
    ) -> Result<(), String> {
        let runs = self.dir.join(PREFIX);
        let failed = |e: std::io::Error| format!("{}: {e}", runs.display());
        match beside {
            Beside::Decided => return Ok(()),
            Beside::Disturbed => {
                std::fs::rename(&runs, self.dir.join(DISTURBED_RUN)).map_err(failed)?
            }
            Beside::Stopped => std::fs::remove_dir_all(&runs).map_err(failed)?,
            Beside::NotStarted => {}
        }

        if self.finding.is_cancelled() {
            results.stopped_early = true;
            return remove_if_present(&runs).map_err(failed);
        }
        if results.interrupted || beside == Beside::Stopped {
            results.interrupted = true;
            return self.open_batch().map(drop);
        }

        if beside == Beside::Disturbed {
            eprintln!(
                "note: {ALL_FAULTS} is repeated alone, because the other cases may have delayed it"
            );
        }
        results.interrupted = self
            .make_runs(&mut self.open_batch()?, &progress_bar())
            .await?;
        Ok(())
    }

    /// Opens the batch of the runs, and creates it if it does not exist yet.
    fn open_batch(&self) -> Result<Batch, String> {
        let planned = self.runs.iter().map(|run| run.planned.clone()).collect();
        let mut batch =
            Batch::resume(&self.dir.join(PREFIX), BATCH_FILE, "server faults", planned)?;

        for run in &self.runs {
            if let Some(why) = &run.not_applicable
                && batch.left().contains(&run.planned)
            {
                batch.keep(Row::new(&run.planned, Came::UNFIT, why))?;
            }
        }
        Ok(batch)
    }

    /// Returns whether the runs were stopped.
    async fn make_runs(&self, batch: &mut Batch, bar: &ProgressBar) -> Result<bool, String> {
        bar.set_length(batch.left().len() as u64);
        bar.set_message("server faults");

        // One at a time, because the scenarios share the servers of an external system.
        let pool = Pool::retrying_once(1);
        let was_stopped = batch::carry_out_until(batch, pool, |_| bar.inc(1), self.stop()).await;
        bar.finish_and_clear();
        was_stopped
    }
}

fn remove_if_present(dir: &Path) -> std::io::Result<()> {
    if dir.exists() {
        std::fs::remove_dir_all(dir)?;
    }
    Ok(())
}
