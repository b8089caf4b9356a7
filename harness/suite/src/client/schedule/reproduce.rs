//! Runs a client's queue to its end, and then finds the shortest command that repeats each failure.
//!
//! Client cases share their processes, so a failure may need the cases before it. A failed case
//! therefore runs again *alone*. If it then passes, a *replay* first runs the cases that its
//! process had served before.

use fencepost_reports::suite::CaseResult;

use super::recordings::Recording;
use super::scheduled::Scheduled;
use super::subject::{Client, ClientQueue, waiting};
use crate::client::cases::{Case, Path};
use crate::engine::ledger::{Next, Setting, is_proof};
use crate::engine::queue::{Entry, Turn};

/// The maximum number of cases per finding that are run again to find one that fails alone.
const CANDIDATES: usize = 3;

/// The note for a failure that recurred neither alone nor in a replay.
const NEEDS_OTHERS: &str = "A failure did not recur when its case ran alone in fresh processes. It needs the other cases' traffic, or rare timing, so its command repeats the whole test.";

/// A case that has a result.
#[derive(Clone, Copy)]
struct Tried<'a> {
    position: usize,
    entry: &'a Entry<Scheduled>,
    result: &'a CaseResult,
}

impl Tried<'_> {
    /// Whether the case's last attempt ran to its end, and needs no retry.
    fn has_finished(&self) -> bool {
        let attempts = &self.entry.attempts;
        attempts.last().is_none_or(|last| last.is_finished)
            && attempts.next(&self.result.id, None) != Some(Next::Retry)
    }
}

/// The cases that have a result. The one that explains a finding best comes before the others.
fn ranked(queue: &ClientQueue) -> Vec<Tried<'_>> {
    let mut tried = Vec::new();
    for (position, entry) in queue.entries.iter().enumerate() {
        tried.extend(entry.result.as_ref().map(|result| Tried {
            position,
            entry,
            result,
        }));
    }
    tried.sort_by_cached_key(|tried| tried.entry.case.rank(tried.result));
    tried
}

/// Runs cases until none is left. Returns true if the test stopped early instead.
pub(super) async fn run(client: &mut Client, queue: &mut ClientQueue) -> bool {
    let cx = client.cx.clone();
    loop {
        queue.run(client).await;
        if queue.must_stop(client) && due(client, queue).is_none() {
            return waiting(queue).next().is_some()
                || !ranked(queue).iter().all(Tried::has_finished);
        }

        // No case runs alone before the measurements of the lock's timing have ended.
        (cx.stop)
            .run_until_cancelled(cx.lock.measured.expiry.wait())
            .await;

        // A replay starts with fresh processes, so that its cases pass one process on to each
        // other.
        if let Some(turns) = due(client, queue) {
            if turns.len() > 1 {
                cx.retire_rivals().await;
                cx.end_victims();
            }
            for turn in turns {
                queue.run_one(client, turn).await;
            }
            continue;
        }

        // An operation whose case left no recording gets an empty one, because the cases of
        // another operation may be waiting for it. After that, only waiting cases are left, such
        // as those that would disturb all others.
        let is_over = |position: usize| {
            let mut result = queue.entries[position].result.iter();
            queue.is_finished(position) || result.any(|result| result.folder.is_some())
        };
        let unrecorded = (0..queue.entries.len())
            .filter(|position| queue.entries[*position].case.case.records().is_some())
            .filter(|position| is_over(*position))
            .map(|position| queue.entries[position].case.case.id())
            .find(|id| client.recorded.awaits(id));
        let next = client.most_urgent(queue).or_else(|| waiting(queue).next());
        if let Some(id) = unrecorded {
            let path = Path::default();
            client.record(queue, Recording { id, path });
        } else if let Some(turn) = next {
            queue.run_one(client, turn).await;
        } else {
            return false;
        }
    }
}

/// The further attempts of the best-ranked case that needs any. Only a replay has more than one.
fn due(client: &Client, queue: &ClientQueue) -> Option<Vec<Turn>> {
    let tried = ranked(queue);
    (0..tried.len()).find_map(|rank| due_for(client, queue, tried[rank], &tried[..rank]))
}

/// `better` are the cases that rank before `tried`.
fn due_for(
    client: &Client,
    queue: &ClientQueue,
    tried: Tried<'_>,
    better: &[Tried<'_>],
) -> Option<Vec<Turn>> {
    let (scheduled, observed) = (&tried.entry.case, tried.entry.case.observed());

    // A test that ends early makes no further attempts, except for a failure in a reused process.
    // It must still learn whether that failure needs the earlier cases.
    let was_reused = tried.result.failure.is_some() && !observed.earlier_cases.is_empty();
    if queue.stop.is_cancelled() || (queue.must_stop(client) && !was_reused) {
        return None;
    }
    if let Some(turn) = queue.waiting().find(|turn| turn.entry == tried.position) {
        return (!turn.is_concurrent()).then(|| vec![turn]);
    }

    let Some(Next::Reproduce(setting)) = tried.entry.attempts.next(&tried.result.id, None) else {
        return None;
    };
    if queue.is_superseded(scheduled) || !needs_reproduction(client, tried.result, better) {
        return None;
    }

    let mut entries = Vec::new();
    if setting == Setting::Replay {
        // There is no replay if the process was fresh. Nor is there one after a failure on stale
        // pooled connections, because it would only grow that pool again.
        if observed.earlier_cases.is_empty() || observed.has_stale_connections {
            return None;
        }
        for earlier in observed.earlier_cases.iter().map(Case::id) {
            entries
                .extend((queue.entries.iter()).position(|entry| entry.case.case.id() == earlier));
        }
    }
    entries.push(tried.position);
    Some(Vec::from_iter(
        entries.into_iter().map(|entry| Turn { entry, setting }),
    ))
}

/// Whether to keep looking for a single case that reproduces the finding of `result`. The search
/// ends when a better-ranked case of that finding has failed alone, or when [`CANDIDATES`] of them
/// have been run alone.
fn needs_reproduction(client: &Client, result: &CaseResult, better: &[Tried<'_>]) -> bool {
    let alike = better.iter().filter(|other| other.result.explains(result));
    let settings =
        Vec::from_iter(alike.filter_map(|other| other.entry.attempts.reproduced_in(other.result)));

    // Other cases cannot affect a command-line lock with a long lease, so it needs no search. Its
    // holds share no process, and no load can disturb a long lease.
    let is_isolated = client.cx.lock.is_command && client.cx.lock.mostly_sleeps();
    !is_isolated && !settings.contains(&Setting::Alone) && settings.len() < CANDIDATES
}

/// The results of all cases. A case that was stopped because of another's failure is listed only if
/// it proved a violation. Within a finding, cases that fail alone come first.
pub(super) fn results(client: &Client, queue: &ClientQueue) -> Vec<CaseResult> {
    let options = &client.cx.options;
    let mut results = Vec::new();
    for tried in ranked(queue) {
        let mut result = tried.result.clone();
        let is_listed =
            tried.has_finished() || result.failure.is_some() || queue.stop.is_cancelled();
        if (!is_listed || queue.is_superseded(&tried.entry.case))
            && !result.with_further().any(is_proof)
        {
            continue;
        }

        // If the failure did not recur alone, it needs a replay or concurrent cases. The command
        // that repeats it is then that of the whole test.
        let setting = tried.entry.attempts.reproduced_in(&result);
        if setting > Some(Setting::Alone) {
            let earlier = &tried.entry.case.observed().earlier_cases;
            result.needs_used_process = !earlier.is_empty();
            result.repeat = options.command(&options.cases.0);
            result.notes.push(match setting {
                Some(Setting::Replay) => format!(
                    "A case fails only in a process that has served other cases: {}.",
                    Vec::from_iter(earlier.iter().map(Case::id)).join(", ")
                ),
                _ => NEEDS_OTHERS.into(),
            });
        }
        results.push((setting, result));
    }

    // The sort is stable. It moves a case that did not fail alone to the end, if another case of
    // its finding did.
    let alone = results
        .iter()
        .filter(|(setting, _)| *setting == Some(Setting::Alone));
    let alone: Vec<CaseResult> = alone.map(|(_, result)| result.clone()).collect();
    results.sort_by_key(|(setting, result)| {
        *setting > Some(Setting::Alone) && alone.iter().any(|other| other.explains(result))
    });
    results.into_iter().map(|(_, result)| result).collect()
}
