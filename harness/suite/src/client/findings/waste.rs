//! Writes the notes about a client that is safe but wasteful, such as a waiter that spins. Each is
//! measured in one kind of case, so that a test does not repeat it with many different figures.

use std::collections::HashMap;
use std::path::Path;

use fencepost_history::F;
use fencepost_history::stamp::millis;
use fencepost_reports::suite::read_trace;

use super::foreign_write::requests_in;
use super::past::Past;

/// A waiter spins if it sends one command to one server more often than this per second.
const SPINNING: i64 = 250;

/// The note about client A, the client under test, for the case named `case` whose folder is `dir`.
/// In `long-wait`, A waits for a held lock. In `renew/N/error-reply`, request N of a renewal gets
/// an error, for any N. Both read the whole history, so its end is given as `i64::MAX`.
pub(super) fn note(dir: &Path, case: &str) -> Option<String> {
    match case.split('/').collect::<Vec<_>>()[..] {
        ["long-wait"] => spinning(dir, &Past::read(dir, i64::MAX)),
        ["renew", _, "error-reply"] => giving_up(&Past::read(dir, i64::MAX)),
        _ => None,
    }
}

/// Returns a note if A repeated one command too often during its longest acquire.
fn spinning(dir: &Path, past: &Past) -> Option<String> {
    let trace = read_trace(dir).unwrap_or_default();
    let acquires = past.calls_of_a().filter(|call| call.f == F::Acquire);
    let wait = acquires.max_by_key(|call| call.ended() - call.invoked)?;

    let mut counts = HashMap::new();
    for line in requests_in(&trace, wait) {
        let command = line.text.split(' ').next()?;
        *counts.entry((command, line.server)).or_insert(0) += 1;
    }

    // A wait of less than a second counts as a whole second, so that a short burst is tolerated.
    let (count, (command, _)) = counts.into_iter().map(|(key, count)| (count, key)).max()?;
    let ms = (wait.ended() - wait.invoked) / millis(1);
    (count * 1000 > SPINNING * ms.max(1000)).then(|| format!("A waiter sent {command} at least {count} times in {ms} ms. Pause between attempts, or wait for a notification."))
}

/// Returns a note if A reported its lock as lost after the failed renewal, although at least three
/// tenths of its lease were left. The lease is counted from the start of A's last acquire before
/// the fault.
fn giving_up(past: &Past) -> Option<String> {
    let (_, failed_at) = past.faults.first()?;
    let lost_at = past.first_loss.filter(|lost_at| lost_at > failed_at)?;
    let grant = past
        .calls_of_a()
        .rfind(|call| call.f == F::Acquire && call.ended() < *failed_at)?;

    let lease = millis(grant.ttl_ms?);
    let tenths_left = (lease - (lost_at - grant.invoked)).checked_div(lease / 10)?;
    (tenths_left >= 3).then(|| format!("A holder gave up its lock after one failed renewal, with at least {tenths_left}0% of its lease left. It could retry while the lease lasts."))
}
