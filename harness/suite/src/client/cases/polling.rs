//! Makes test cases disturb only the first round of a polling loop. A client that waits for a held
//! lock may poll, and this module removes the repeats from that client's recorded requests.
//!
//! How often a waiter polls depends on timing. If the later rounds counted, the names of cases
//! would change from run to run, and a case would often wait for a request that is never sent.
//!
//! A round is one pass through the loop. For example, `GET SET GET SET GET` has the round `GET
//! SET`, and only its first two requests are kept. Requests are compared by their signatures, and a
//! request's `occurrence` counts those with its signature, from 1.

use fencepost_proxy::{RequestId, UNDECODED};

use crate::lock::Operation;

/// A request that occurs more often than this during a wait is part of a polling loop.
const POLLING: usize = 4;

/// The most requests in one round of a loop that is recognised by its pattern.
const LONGEST_ROUND: usize = 8;

/// Returns the `requests` of `operation` without the repeats of a polling loop. A request is part
/// of a loop if it belongs to a repeated round, or if it occurs more than `POLLING` times.
pub(super) fn without_polls(operation: Operation, requests: &[RequestId]) -> Vec<RequestId> {
    let round = match operation {
        Operation::Wait | Operation::WaitTimeout | Operation::Reclaim => repeated_round(requests),
        // A client that blocks instead of being refused polls here too. Its loop is recognised only
        // by the number of occurrences.
        Operation::AcquireHeld if requests.iter().all(|r| r.command != UNDECODED) => &[],
        // No request is removed from any other operation.
        _ => return requests.to_vec(),
    };

    let is_repeated_poll = |request: &RequestId| {
        let is_same = |other: &&RequestId| other.signature == request.signature;
        // The requests of an unknown protocol all have one command, although they may differ. The
        // first few are therefore all kept.
        if request.command == UNDECODED {
            return request.occurrence > POLLING;
        }
        let is_polled = requests.iter().filter(is_same).count() > POLLING
            || round.iter().any(|other| is_same(&other));
        is_polled && request.occurrence > 1
    };
    let kept = requests.iter().filter(|r| !is_repeated_poll(r));
    kept.cloned().collect()
}

/// Finds requests that are sent twice in a row and then start again, and returns one round of them.
/// The shortest round wins. The result is empty if there is none.
fn repeated_round(requests: &[RequestId]) -> &[RequestId] {
    let is_round = |(start, length): &(usize, usize)| {
        let is_repeated = |at: usize| {
            let later = requests.get(at + length);
            later.is_some_and(|later| later.signature == requests[at].signature)
        };
        // The range includes `start + length`, so a third round must at least have begun.
        (*start..=start + length).all(is_repeated)
    };

    let mut rounds = (1..=LONGEST_ROUND)
        .flat_map(|length| (0..requests.len()).map(move |start| (start, length)));
    (rounds.find(is_round)).map_or(&[], |(start, length)| &requests[start..start + length])
}
