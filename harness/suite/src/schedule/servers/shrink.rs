//! Looks for the shortest list that shows each new finding, so that its trigger names only the
//! faults that it needs. It then counts how often that list fails.

use std::time::{Duration, Instant};

use fencepost_reports::suite::{CaseResult, Repeats};

use super::attempt::{Job, Purpose};
use super::pool::Pool;

/// The time limit of the search for shorter lists. Cases that still run then are cut short.
const LIMIT: Duration = Duration::from_secs(90);
/// How many more times the shortest failing list runs, to count how often it fails.
const REPEATS: usize = 2;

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

/// Returns the shortest failed case of each finding, with how often it ran and failed.
pub(super) async fn shrink(pool: &mut Pool) -> Vec<CaseResult> {
    pool.deadline = Some(Instant::now() + LIMIT);

    let mut failed = pool.listed.clone();
    failed.retain(|(_, result)| result.is_new_failure());
    failed.sort_by_key(|(job, _)| job.list.complexity());
    let mut tried: Vec<_> = pool
        .listed
        .iter()
        .map(|(job, _)| job.list.clone())
        .collect();

    let mut shrunk = Vec::<CaseResult>::new();
    for (mut job, mut result) in failed {
        if shrunk.iter().any(|shorter| shorter.explains(&result)) {
            continue;
        }

        // Each round continues with the shortest list that still fails, until no shorter one does.
        loop {
            let mut shorter = job.list.shorter();
            let seed = job.seed;
            let point = result
                .failure
                .as_ref()
                .and_then(|failure| failure.crash_point.as_ref());
            shorter.extend(point.and_then(|point| point.case.as_ref()?.parse().ok()));

            let untried = shorter.iter().filter(|list| !tried.contains(list)).cloned();
            let untried = untried.map(|list| (Job::new(list, seed), Purpose::Shrink));
            let needs_no_fault = |other: &CaseResult| {
                other.id == shorter[0].to_string() && fails_alike(&result, other)
            };
            pool.run(untried, needs_no_fault, None).await;

            let listed = pool.listed.iter();
            let failing = listed
                .filter(|(job, other)| shorter.contains(&job.list) && fails_alike(&result, other));
            let shortest = failing.min_by_key(|(job, _)| job.list.0.len()).cloned();
            tried.extend(shorter);
            let Some(shortest) = shortest else { break };
            (job, result) = shortest;
        }

        // A user who wants to fail fast does not want to wait for a rate.
        if pool.cx.site.options.fail_fast {
            shrunk.push(result);
            continue;
        }

        let before = pool.listed.len();
        let again = std::iter::repeat_n((job, Purpose::Shrink), REPEATS);
        let runs = pool.run(again, |_| false, None).await;
        let failures = pool.listed[before..]
            .iter()
            .filter(|(_, again)| fails_alike(&result, again))
            .count();

        let mut repeats = Repeats::default();
        repeats.runs = 1 + runs.max(failures) as u32;
        repeats.failed = 1 + failures as u32;
        result.repeats = Some(repeats);
        shrunk.push(result);
    }
    shrunk
}
