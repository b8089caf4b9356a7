//! Runs server cases side by side, and collects their attempts in the test's ledger.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use fencepost_reports::suite::{CaseResult, CaseStatus, Evidence, Reached};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::attempt::{self, Context, Job, Purpose};
use super::chains::{self, FailedChain};
use super::idle::IdleMeter;
use crate::engine::ledger::{Attempt, Ledger};
use crate::engine::progress::Progress;
use crate::servers::cases::ServerList;

/// How often the progress is updated.
const TICK: Duration = Duration::from_millis(250);

pub(super) struct Pool {
    pub cx: Arc<Context>,
    pub ledger: Ledger,
    /// The runs that appear in the results, each with its own result.
    pub listed: Vec<(Job, CaseResult)>,
    pub reached: Reached,
    pub progress: Progress,
    /// How many runs of cases have finished without being cut short.
    pub done: usize,
    /// The jobs that come before those which a caller of `run` passes.
    pub queue: VecDeque<(Job, Purpose)>,
    pub failed_chains: Vec<FailedChain>,
}

impl Pool {
    /// Runs the queue and then the jobs, and returns the lists that ran to their end, except
    /// chains.
    ///
    /// Once `stop` is cancelled, no job starts, and the running ones are cut short. A result that
    /// `is_decisive` cancels it.
    pub(super) async fn run(
        &mut self,
        mut jobs: impl Iterator<Item = (Job, Purpose)>,
        is_decisive: impl Fn(&CaseResult) -> bool,
        stop: CancellationToken,
    ) -> Vec<ServerList> {
        let mut tasks = JoinSet::new();
        let mut running = Vec::<ServerList>::new();
        let mut finished = Vec::new();
        let mut idle = IdleMeter::start();

        loop {
            let mut slots = self.cx.jobs;
            if idle.poll_for_room() {
                slots = (tasks.len() + 1).clamp(slots, self.cx.most_jobs);
            }
            while tasks.len() < slots
                && !stop.is_cancelled()
                && let Some((job, purpose)) = self.queue.pop_front().or_else(|| jobs.next())
            {
                running.push(job.list.clone());
                tasks.spawn(run_job(self.cx.clone(), job, purpose, stop.clone()));
            }
            self.show_progress(&running, jobs.size_hint().0);

            let (attempts, job, purpose) = match timeout(TICK, tasks.join_next()).await {
                Ok(Some(Ok(ended))) => ended,
                Ok(Some(Err(e))) => std::panic::resume_unwind(e.into_panic()),
                Ok(None) => return finished,
                Err(_) => continue,
            };
            if let Some(at) = running.iter().position(|list| *list == job.list) {
                running.remove(at);
            }

            let id = job.list.to_string();
            let Some(result) = attempts.result(&id, self.cx.site.options.repeat) else {
                continue;
            };
            if is_decisive(&result) {
                stop.cancel();
            }

            if purpose == Purpose::Chain {
                self.collect_chain(job, attempts.of(&id)[0].clone(), &result);
            } else {
                let list = job.list.clone();
                let is_finished = self.collect(attempts, (job, result), purpose);
                finished.extend(is_finished.then_some(list));
            }
        }
    }

    /// Runs one job, whatever the others have found.
    pub(super) async fn run_to_end(&mut self, job: Job, purpose: Purpose) {
        let is_interrupted = self.cx.site.stop.is_cancelled();
        if !is_interrupted {
            let stop = self.cx.site.stop.clone();
            self.run(std::iter::once((job, purpose)), |_| false, stop)
                .await;
            return;
        }

        // An interrupt starts no attempt, but must not lose an earlier one.
        let id = job.list.to_string();
        let stop = self.cx.site.stop.clone();
        let (attempts, job, purpose) = run_job(self.cx.clone(), job, purpose, stop).await;
        if let Some(result) = attempts.result(&id, None) {
            self.collect(attempts, (job, result), purpose);
        }
    }

    /// `further` is the number of jobs that wait besides those in the queue.
    fn show_progress(&mut self, running: &[ServerList], further: usize) {
        let queued = self.queue.iter().map(|(job, _)| &job.list);
        let cases: usize = (running.iter().chain(queued))
            .map(|list| list.links().len())
            .sum();
        let names = running.iter().map(|list| match list.links().len() {
            1 => list.to_string(),
            links => format!("a chain of {links}"),
        });

        // The links of a chain all end at once, so the cases so far do not predict the time left.
        (self.progress).update(self.done, 0, names, cases - running.len() + further);
    }

    /// Lists the links of a chain that has passed, or else has them repeated.
    fn collect_chain(&mut self, job: Job, attempt: Attempt, result: &CaseResult) {
        let has_violation = !attempt.violations.is_empty();
        if !has_violation && attempt.outcome.status == CaseStatus::Passed {
            for (link, attempt) in chains::passed_links(&self.cx, &job, &attempt) {
                self.done += 1;
                self.listed.push((link, attempt.outcome.clone()));
                self.ledger.append(attempt);
            }
            return;
        }

        let suspect = chains::suspect(&self.cx, &job, &attempt);
        self.progress
            .confirmed(&chains::as_failure_of(&suspect, result));
        for other in chains::other_links(&job, &suspect) {
            self.queue.push_front(other);
        }
        (self.queue).push_front((Job::new(suspect.clone(), job.seed), Purpose::Fixed));

        // A missing piece of evidence says nothing about the service, but a stuck lock may.
        let is_undecided = attempt.is_finished && attempt.outcome.status == CaseStatus::Unknown;
        if has_violation || is_undecided {
            self.failed_chains.push(FailedChain {
                job,
                attempt,
                suspect,
            });
        } else if let Some(dir) = attempt.outcome.dir(&self.cx.dir) {
            let _ = std::fs::remove_dir_all(dir);
        }
    }

    fn count_crash_points(&mut self, attempt: &Attempt) {
        let dir = attempt.outcome.dir(&self.cx.dir);
        let evidence = dir
            .and_then(|dir| Evidence::read(&dir).ok())
            .unwrap_or_default();

        for point in evidence.crash_points {
            if !point.was_missed {
                self.reached.crash_points += 1;
                let operations = self.reached.operations.entry(point.phase).or_default();
                operations.insert(point.operation);
            }
        }
    }

    /// Lists the result or removes its folders. Returns whether all its attempts ran to their end.
    fn collect(
        &mut self,
        attempts: Ledger,
        (job, result): (Job, CaseResult),
        purpose: Purpose,
    ) -> bool {
        let own = attempts.of(&result.id);
        for attempt in &own {
            self.count_crash_points(attempt);
        }

        let is_finished = own.iter().all(|attempt| attempt.is_finished);
        let has_violation = own.iter().any(|attempt| !attempt.violations.is_empty());
        self.done += usize::from(is_finished);
        if purpose == Purpose::Search && is_finished {
            let status = result.status.to_string();
            *self.reached.searched.entry(status).or_default() += 1;
        }

        let is_undecided = matches!(result.status, CaseStatus::Unknown | CaseStatus::Error);
        let is_listed = match purpose {
            _ if !is_finished => has_violation || self.cx.site.stop.is_cancelled(),
            Purpose::Fixed | Purpose::Chain => true,
            Purpose::Search => (has_violation || is_undecided) && self.is_new(&result),
            Purpose::Shrink => has_violation,
        };

        if is_listed {
            self.progress.confirmed(&result);
            self.ledger.merge(attempts);
            self.listed.push((Job::new(job.list, job.seed), result));
        } else {
            let dirs = own
                .iter()
                .filter_map(|attempt| attempt.outcome.dir(&self.cx.dir));
            for dir in dirs {
                let _ = std::fs::remove_dir_all(dir);
            }
        }
        is_finished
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

async fn run_job(
    cx: Arc<Context>,
    job: Job,
    purpose: Purpose,
    stop: CancellationToken,
) -> (Ledger, Job, Purpose) {
    let attempts = match purpose {
        Purpose::Chain => attempt::run_chain(&cx, &job, &stop).await,
        _ => attempt::run(&cx, &job, &stop).await,
    };
    (attempts, job, purpose)
}
