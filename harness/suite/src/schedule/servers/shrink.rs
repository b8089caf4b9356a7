//! Looks for the shortest list of steps that shows each new finding, so that the finding names only
//! the faults that it needs. For example, `pause.leader+outlast+heal+restart.same` becomes
//! `pause.leader+outlast+heal` if that fails in the same way. The shortest list then runs again, to
//! count how often it fails.
//!
//! The pool adds each run that fails to `pool.listed`, and this module reads its results there.

use std::time::Duration;

use fencepost_reports::suite::{CaseResult, Repeats};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::attempt::{Job, Purpose};
use super::pool::Pool;
use crate::cases::ServerList;

/// The time limit for all searches and repeats together. Cases that still run then are cut short.
const LIMIT: Duration = Duration::from_secs(90);
/// How many more times the shortest failing list runs, to count how often it fails.
const REPEATS: usize = 2;

/// Returns the shortest failed case of each finding, with how often it ran and failed.
pub(super) async fn shrink(pool: &mut Pool) -> Vec<CaseResult> {
    let stop = pool.cx.site.stop.child_token();
    let overdue = stop.clone();
    let _timer = AbortOnDropHandle::new(tokio::spawn(async move {
        tokio::time::sleep(LIMIT).await;
        overdue.cancel();
    }));

    let mut failed = pool.listed.clone();
    failed.retain(|(_, result)| result.is_new_failure());
    failed.sort_by_key(|(job, _)| job.list.complexity());
    let mut tried = Vec::from_iter(pool.listed.iter().map(|(job, _)| job.list.clone()));

    let mut shrunk = Vec::<CaseResult>::new();
    for (mut job, mut result) in failed {
        if shrunk.iter().any(|shorter| shorter.explains(&result)) {
            continue;
        }

        while let Some(shorter) = find_shorter(pool, &job, &result, &mut tried, &stop).await {
            (job, result) = shorter;
        }

        // A user who wants to fail fast does not want to wait for a rate.
        if !pool.cx.site.options.fail_fast {
            result.repeats = Some(count_repeats(pool, job, &result, &stop).await);
        }
        shrunk.push(result);
    }
    shrunk
}

/// Runs the candidates of a failed job that are not in `tried`, and adds them to it. Returns the
/// shortest candidate that fails like `result`, now or in an earlier run.
async fn find_shorter(
    pool: &mut Pool,
    job: &Job,
    result: &CaseResult,
    tried: &mut Vec<ServerList>,
    stop: &CancellationToken,
) -> Option<(Job, CaseResult)> {
    let candidates = candidates(job, result);
    let mut untried = candidates.clone();
    untried.retain(|list| !tried.contains(list));
    tried.extend(untried.clone());

    // Nothing is shorter than the list without a fault, so its failure ends the search.
    let no_fault = ServerList::default().to_string();
    let needs_no_fault = |other: &CaseResult| other.id == no_fault && fails_alike(result, other);
    let jobs = (untried.into_iter()).map(|list| (Job::new(list, job.seed), Purpose::Shrink));
    pool.run(jobs, needs_no_fault, stop.child_token()).await;

    (pool.listed.iter())
        .filter(|(job, other)| candidates.contains(&job.list) && fails_alike(result, other))
        .min_by_key(|(job, _)| job.list.0.len())
        .cloned()
}

/// The lists that may show a failure more simply: those with one step or one link less. If the
/// failure followed one of many tries, that try is a candidate too. It names no further try, so
/// the search always ends.
fn candidates(job: &Job, result: &CaseResult) -> Vec<ServerList> {
    let point = (result.failure.as_ref()).and_then(|failure| failure.crash_point.as_ref());
    let single_try = point.and_then(|point| point.case.as_ref()?.parse().ok());

    let mut lists = job.list.shorter();
    lists.extend(single_try);
    lists
}

/// Runs a failed job again, and counts its runs and its failures, including the first.
async fn count_repeats(
    pool: &mut Pool,
    job: Job,
    result: &CaseResult,
    stop: &CancellationToken,
) -> Repeats {
    let listed_before = pool.listed.len();
    let jobs = std::iter::repeat_n((job, Purpose::Shrink), REPEATS);
    let finished = pool.run(jobs, |_| false, stop.clone()).await;

    let failures = (pool.listed[listed_before..].iter())
        .filter(|(_, other)| fails_alike(result, other))
        .count();

    // A run that was cut short has not finished, but it may still have shown the violation.
    let mut repeats = Repeats::default();
    repeats.runs = 1 + finished.max(failures) as u32;
    repeats.failed = 1 + failures as u32;
    repeats
}

/// Whether `other` has a new failure with the symptom of `finding`.
fn fails_alike(finding: &CaseResult, other: &CaseResult) -> bool {
    let symptom = finding
        .failure
        .as_ref()
        .map(|failure| failure.key().symptom);
    let new = other.with_further().filter(|other| other.known.is_none());
    new.flat_map(|other| &other.failure)
        .any(|failure| Some(failure.key().symptom) == symptom)
}
