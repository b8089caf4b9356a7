//! Looks for the shortest list of steps that shows each new finding, so that the finding names only
//! the faults that it needs. For example, `pause.leader+outlast+heal+restart.same` becomes
//! `pause.leader+outlast+heal` if that fails in the same way. The shortest list then runs again, to
//! count how often it fails.
//!
//! The pool adds each run that fails to `pool.kept.listed`, and this module reads its results
//! there.

use std::time::Duration;

use fencepost_reports::suite::{CaseResult, Repeats};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::attempt::{Order, Purpose};
use super::pool::Pool;
use crate::servers::cases::ServerList;

/// The time limit for all searches and repeats together. Cases that still run then are cut short.
const LIMIT: Duration = Duration::from_secs(90);
/// How many more times the shortest failing list runs, to count how often it fails.
const REPEATS: usize = 2;
/// How many findings are shrunk at once. One finding has too few candidates to keep the machine
/// busy, but with many findings, none would get past its first step within `LIMIT`.
const BATCH: usize = 3;

/// An order that has failed, with its result.
type Failed = (Order, CaseResult);

/// Returns the shortest failed case of each finding, with how often it ran and failed.
pub(super) async fn shrink(pool: &mut Pool) -> Vec<CaseResult> {
    let stop = pool.cx.site.stop.child_token();
    let overdue = stop.clone();
    let _timer = AbortOnDropHandle::new(tokio::spawn(async move {
        tokio::time::sleep(LIMIT).await;
        overdue.cancel();
    }));

    let mut failed = pool.kept.listed.clone();
    failed.retain(|(_, result)| result.is_new_failure());
    failed.sort_by_key(|(order, _)| order.list.complexity());
    let mut tried = Vec::from_iter(pool.kept.listed.iter().map(|(order, _)| order.list.clone()));

    let mut shrunk = Vec::<CaseResult>::new();
    loop {
        let mut batch = next_batch(&mut failed, &shrunk);
        if batch.is_empty() {
            return shrunk;
        }

        while shorten(pool, &mut batch, &mut tried, &stop).await {}

        let mut batch = without_duplicates(batch, &shrunk);

        // A user who wants to fail fast does not want to wait for a rate.
        if !pool.cx.site.options.fail_fast {
            count_repeats(pool, &mut batch, &stop).await;
        }
        shrunk.extend(batch.into_iter().map(|(_, result)| result));
    }
}

/// Takes the next failures to shrink from `failed`, and drops those that `shrunk` explains. A
/// failure that an earlier one of the batch explains stays in `failed`.
fn next_batch(failed: &mut Vec<Failed>, shrunk: &[CaseResult]) -> Vec<Failed> {
    failed.retain(|(_, result)| !shrunk.iter().any(|shorter| shorter.explains(result)));

    let mut batch = Vec::<Failed>::new();
    for (order, result) in std::mem::take(failed) {
        let is_explained = batch.iter().any(|(_, earlier)| earlier.explains(&result));
        // A list with crash points can run for a minute, and would hold up the quicker ones.
        let is_other_kind = (batch.first()).is_some_and(|(first, _)| {
            first.list.has_crash_points() != order.list.has_crash_points()
        });

        if is_explained || is_other_kind || batch.len() == BATCH {
            failed.push((order, result));
        } else {
            batch.push((order, result));
        }
    }
    batch
}

/// Drops the failures that `shrunk` or an earlier failure of the batch explains. Two failures can
/// turn out to be one finding once they are shorter.
fn without_duplicates(batch: Vec<Failed>, shrunk: &[CaseResult]) -> Vec<Failed> {
    let mut distinct = Vec::<Failed>::new();
    for (order, result) in batch {
        let mut earlier = (shrunk.iter()).chain(distinct.iter().map(|(_, result)| result));
        if !earlier.any(|earlier| earlier.explains(&result)) {
            distinct.push((order, result));
        }
    }
    distinct
}

/// Runs the candidates of the batch that are not in `tried`, and adds them to it. Replaces each
/// failure with its shortest candidate that fails alike, now or in an earlier run. Returns whether
/// any failure was replaced.
async fn shorten(
    pool: &mut Pool,
    batch: &mut [Failed],
    tried: &mut Vec<ServerList>,
    stop: &CancellationToken,
) -> bool {
    let mut orders = Vec::new();
    for (order, result) in batch.iter() {
        for list in candidates(order, result) {
            if !tried.contains(&list) {
                tried.push(list.clone());
                orders.push(Order::new(list, order.seed, Purpose::Shrink));
            }
        }
    }

    // Nothing is shorter than the list without a fault, so its failure ends the search.
    let no_fault = ServerList::default().to_string();
    let needs_no_fault = |other: &CaseResult| {
        other.id == no_fault && batch.iter().all(|(_, result)| fails_alike(result, other))
    };
    pool.run(orders.into_iter(), needs_no_fault, stop.child_token())
        .await;

    let mut has_changed = false;
    for failed in batch {
        let (order, result) = &*failed;
        let candidates = candidates(order, result);
        let shortest = (pool.kept.listed.iter())
            .filter(|(order, other)| candidates.contains(&order.list) && fails_alike(result, other))
            .min_by_key(|(order, _)| order.list.0.len());

        if let Some(shortest) = shortest {
            *failed = shortest.clone();
            has_changed = true;
        }
    }
    has_changed
}

/// The lists that may show a failure more simply: those with one step or one link less. If the
/// failure followed one of many tries, that try is a candidate too. It names no further try, so
/// the search always ends.
fn candidates(order: &Order, result: &CaseResult) -> Vec<ServerList> {
    let point = (result.failure.as_ref()).and_then(|failure| failure.server.crash_point.as_ref());
    let single_try = point.and_then(|point| point.case.as_ref()?.parse().ok());

    let mut lists = order.list.shorter();
    lists.extend(single_try);
    lists
}

/// Runs the orders of the batch again, and records in each result how often its list ran and
/// failed, including the first time.
async fn count_repeats(pool: &mut Pool, batch: &mut [Failed], stop: &CancellationToken) {
    let listed_before = pool.kept.listed.len();
    let mut orders = Vec::new();
    for (order, _) in batch.iter() {
        let again = Order::new(order.list.clone(), order.seed, Purpose::Shrink);
        orders.extend(std::iter::repeat_n(again, REPEATS));
    }
    let finished = pool.run(orders.into_iter(), |_| false, stop.clone()).await;

    for (order, result) in batch {
        let runs = finished.iter().filter(|list| **list == order.list).count();
        let failures = (pool.kept.listed[listed_before..].iter())
            .filter(|(repeat, other)| repeat.list == order.list && fails_alike(result, other))
            .count();

        // A run that was cut short has not finished, but it may still have shown the violation.
        result.repeats = Some(Repeats {
            runs: 1 + runs.max(failures) as u32,
            failed: 1 + failures as u32,
        });
    }
}

/// Whether `other` has a new failure with the symptom of `finding`.
fn fails_alike(finding: &CaseResult, other: &CaseResult) -> bool {
    let symptom = finding.failure.as_ref().map(|failure| failure.key().kind);
    let new = other.with_further().filter(|other| other.known.is_none());
    new.flat_map(|other| &other.failure)
        .any(|failure| Some(failure.key().kind) == symptom)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_checker::checks;
    use fencepost_reports::suite::{CaseStatus, Failure, SERVICE};

    use super::*;

    fn two_holders(list: &str, fault: &str) -> Failed {
        let mut result = CaseResult::new(list, String::new(), SERVICE);
        let failure = Failure::new(checks::DOUBLE_HOLDER_SERVICE, SERVICE, String::new(), 0);
        result.failure.insert(failure).fault = Some(fault.parse().unwrap());
        result.status = CaseStatus::Failed;
        (Order::new(list.parse().unwrap(), 0, Purpose::Fixed), result)
    }

    fn ids(failed: &[Failed]) -> Vec<&str> {
        failed.iter().map(|(_, result)| &*result.id).collect()
    }

    #[test]
    fn a_batch_has_one_failure_of_each_finding() {
        let mut failed = vec![
            two_holders("restart.all", "kill"),
            two_holders("restart.leader", "kill"),
            two_holders("failover", "failover"),
            two_holders("power-cut.all", "power-cut"),
            two_holders("replace.leader", "member-replace"),
        ];

        let first = next_batch(&mut failed, &[]);
        assert_eq!(ids(&first), ["restart.all", "failover", "power-cut.all"]);

        let shrunk = Vec::from_iter(first.into_iter().map(|(_, result)| result));
        assert_eq!(ids(&next_batch(&mut failed, &shrunk)), ["replace.leader"]);
        assert!(failed.is_empty());
    }

    #[test]
    fn a_failure_that_has_lost_its_crash_points_stays_in_its_batch() {
        let batch = vec![
            two_holders("tries@snapshot", "kill"),
            two_holders("failover", "failover"),
            two_holders("restart.leader", "kill"),
        ];

        let distinct = without_duplicates(batch, &[]);

        assert_eq!(ids(&distinct), ["tries@snapshot", "failover"]);
    }

    #[test]
    fn crash_points_get_a_batch_of_their_own() {
        let mut failed = vec![
            two_holders("failover", "failover"),
            two_holders("tries@snapshot", "kill"),
        ];

        assert_eq!(ids(&next_batch(&mut failed, &[])), ["failover"]);
        assert_eq!(ids(&next_batch(&mut failed, &[])), ["tries@snapshot"]);
    }
}
