//! Executes the runs of a batch within a time budget, optionally in parallel.

use std::time::{Duration, Instant};

use fencepost_checker::verdict::Outcome;
use fencepost_reports::row::{Came, Planned, Row};
use fencepost_testbed::signals::interrupted;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;

use super::execute;
use super::results::{Batch, put_aside};

/// A run is considered hung if it takes this much longer than its load.
const SLACK: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug)]
pub struct Pool {
    /// The maximum number of concurrent runs.
    pub jobs: usize,
    /// No run starts after this time.
    pub until: Option<Instant>,
    /// How many times a run is retried after a harness failure.
    pub retries: u32,
}

impl Pool {
    /// A pool without a deadline, which retries a run once after a harness failure.
    pub(crate) fn retrying_once(jobs: usize) -> Pool {
        Pool {
            jobs,
            until: None,
            retries: 1,
        }
    }
}

/// Executes the remaining runs, and saves each row as its run ends. On Ctrl-C, it stops the active
/// runs, starts no others, and returns true. It forks only on the calling thread, because a run
/// dies with the thread that started it.
///
/// # Errors
/// If the results cannot be saved.
pub async fn carry_out(
    results: &mut Batch,
    pool: Pool,
    mut told: impl FnMut(&Row),
) -> Result<bool, String> {
    carry_out_until(results, pool, |row| told(row), interrupted()).await
}

/// The same, but it stops when `interrupted` completes, and not on Ctrl-C. `told` may change a row
/// before it is saved.
pub(crate) async fn carry_out_until(
    results: &mut Batch,
    pool: Pool,
    mut told: impl FnMut(&mut Row),
    interrupted: impl Future<Output = ()>,
) -> Result<bool, String> {
    results.check_run_folders()?;
    let (stop, stopped) = watch::channel(false);
    tokio::pin!(interrupted);
    let mut left = results.left().into_iter();
    let mut running = FuturesUnordered::new();
    loop {
        let over = *stop.borrow() || pool.until.is_some_and(|end| Instant::now() >= end);
        while !over && running.len() < pool.jobs.max(1) {
            let Some(planned) = left.next() else { break };
            running.push(tried(
                results.command(&planned),
                planned,
                results.dir().to_owned(),
                pool.retries,
                stopped.clone(),
            ));
        }
        tokio::select! {
            row = running.next() => match row {
                Some(mut row) => {
                    told(&mut row);
                    results.keep(row)?;
                }
                None => break,
            },
            // The guard keeps the future from being polled after it has completed.
            () = &mut interrupted, if !*stopped.borrow() => drop(stop.send(true)),
        }
    }
    let interrupted = *stopped.borrow();
    Ok(interrupted)
}

/// Executes one run, and retries it after a harness failure. The row lists those failures.
async fn tried(
    command: Vec<String>,
    planned: Planned,
    out: std::path::PathBuf,
    retries: u32,
    stop: watch::Receiver<bool>,
) -> Row {
    let dir = out.join(&planned.run);
    let mut failed = Vec::new();
    loop {
        let limit = planned.length() + SLACK;
        let mut row = execute::run(&planned, &command, &dir, limit, stop.clone()).await;
        let again =
            row.outcome == Came::Judged(Outcome::HarnessFailure) && failed.len() < retries as usize;
        if !again || *stop.borrow() {
            row.failed_before = failed;
            return row;
        }
        if let Err(e) = put_aside(&dir) {
            row.reason += &format!("; not retried: {e}");
            row.failed_before = failed;
            return row;
        }
        failed.push(row.reason);
    }
}
