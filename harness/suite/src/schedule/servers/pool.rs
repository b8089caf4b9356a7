//! Runs server cases side by side, and collects their attempts in the test's ledger.

use std::sync::Arc;
use std::time::Duration;

use fencepost_reports::suite::{CaseResult, CaseStatus, Evidence, Reached};
use tokio::task::JoinSet;

use super::attempt::{self, Context, Job};
use crate::findings::ledger::Ledger;
use crate::schedule::progress::Progress;

/// How often the progress is updated.
const TICK: Duration = Duration::from_millis(500);

/// Why a case runs, which decides whether its folders are kept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A planned or selected case, which always appears in the results.
    Fixed,
    /// A random case of `--budget`, which appears in the results only if it shows something new.
    Search,
    /// A shortened or repeated failed case, which appears in the results only if it fails.
    Shrink,
}

pub(super) struct Pool {
    pub cx: Arc<Context>,
    pub ledger: Ledger,
    /// The runs that appear in the results, each with its own result.
    pub listed: Vec<(Job, CaseResult)>,
    pub reached: Reached,
    pub progress: Progress,
    /// How many runs of cases have finished without being cut short.
    pub done: usize,
}

impl Pool {
    /// Runs the jobs, and returns how many of them ran to their end. If a result `is_decisive`, the
    /// other jobs are cut short.
    pub(super) async fn run(
        &mut self,
        mut jobs: impl Iterator<Item = (Job, Purpose)>,
        is_decisive: impl Fn(&CaseResult) -> bool,
    ) -> usize {
        let (stop, mut tasks) = (self.cx.site.stop.child_token(), JoinSet::new());
        let (mut running, done_before) = (Vec::<String>::new(), self.done);
        loop {
            while tasks.len() < self.cx.jobs
                && !stop.is_cancelled()
                && let Some((job, purpose)) = jobs.next()
            {
                running.push(job.list.to_string());
                let (cx, stop) = (self.cx.clone(), stop.clone());
                tasks.spawn(async move { (attempt::run(&cx, &job, &stop).await, job, purpose) });
            }
            let (waiting, _) = jobs.size_hint();
            // The time that is left cannot be estimated from the cases of a search.
            let sample = self.cx.site.options.budget.map_or(self.done, |_| 0);
            self.progress
                .update(self.done, sample, running.iter().cloned(), waiting);
            let (attempts, job, purpose) = match tokio::time::timeout(TICK, tasks.join_next()).await
            {
                Ok(Some(Ok(ended))) => ended,
                Ok(Some(Err(e))) => std::panic::resume_unwind(e.into_panic()),
                Ok(None) => return self.done - done_before,
                Err(_) => continue,
            };
            let id = job.list.to_string();
            if let Some(at) = running.iter().position(|other| *other == id) {
                running.remove(at);
            }
            if let Some(result) = attempts.result(&id, self.cx.site.options.repeat) {
                if is_decisive(&result) {
                    stop.cancel();
                }
                self.collect(attempts, (job, result), purpose);
            }
        }
    }

    fn collect(&mut self, attempts: Ledger, (job, result): (Job, CaseResult), purpose: Purpose) {
        let own = attempts.of(&result.id);
        let folders: Vec<_> = own
            .iter()
            .filter_map(|a| a.outcome.dir(&self.cx.dir))
            .collect();
        for point in folders
            .iter()
            .flat_map(|dir| Evidence::read(dir))
            .flat_map(|e| e.crash_points)
            .filter(|point| !point.was_missed)
        {
            self.reached.crash_points += 1;
            self.reached
                .operations
                .entry(point.phase)
                .or_default()
                .insert(point.operation);
        }
        let is_finished = own.iter().all(|attempt| attempt.is_finished);
        let has_violation = own.iter().any(|attempt| !attempt.violations.is_empty());
        self.done += usize::from(is_finished);
        if purpose == Purpose::Search && is_finished {
            *self
                .reached
                .searched
                .entry(result.status.to_string())
                .or_default() += 1;
        }
        let is_undecided = matches!(result.status, CaseStatus::Unknown | CaseStatus::Error);
        let is_listed = match purpose {
            _ if !is_finished => has_violation || self.cx.site.stop.is_cancelled(),
            Purpose::Fixed => true,
            Purpose::Search => (has_violation || is_undecided) && self.is_new(&result),
            Purpose::Shrink => has_violation,
        };
        if is_listed {
            self.progress.confirmed(&result);
            self.ledger.merge(attempts);
            self.listed.push((job, result));
        } else {
            folders
                .iter()
                .for_each(|dir| drop(std::fs::remove_dir_all(dir)));
        }
    }

    /// Whether `result` has a failure or an outcome that no result in `listed` has.
    fn is_new(&self, result: &CaseResult) -> bool {
        let listed = self
            .listed
            .iter()
            .flat_map(|(_, result)| result.with_further());
        result.with_further().any(|new| {
            !listed.clone().any(|old| match new.failure {
                Some(_) => old.explains(new),
                None => {
                    (old.status, &old.reason, &old.notes) == (new.status, &new.reason, &new.notes)
                }
            })
        })
    }
}
