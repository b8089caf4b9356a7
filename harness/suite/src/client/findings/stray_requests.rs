//! Finds a client that keeps sending requests for a grant after it has released it, such as a
//! renewal timer that is never cancelled. The server refuses them, so the history shows nothing.
//! But each such grant costs a timer for good, and one request may extend another client's lock.
//!
//! A request belongs to a grant if it names the lock, and has a token that only the acquire and
//! the release of that grant have sent. A client whose owner is the same for all its grants is
//! therefore not examined.

use std::collections::{BTreeSet, HashMap};

use fencepost_history::stamp::millis;
use fencepost_history::{EventType, F};
use fencepost_reports::suite::{Failure, STRAY_REQUESTS, TraceLine};

use super::foreign_write::{SHORTEST_TOKEN, requests_in, requests_of_a};
use super::past::{Call, Past};
use crate::lock::{Actor, Operation};

/// A request that was on its way during the release is no bug, and neither is its retry.
const LEAST_REQUESTS: usize = 3;

/// How many acquires have sent each token.
type Uses<'a> = HashMap<&'a str, usize>;

/// The failure of client A's first grant whose requests went on for a lease after its release.
pub(super) fn find(trace: &[TraceLine], past: &Past) -> Option<Failure> {
    let acquires = past.calls.iter().filter(|call| call.f == F::Acquire);
    let mut uses = Uses::new();
    for token in acquires.flat_map(|acquire| tokens_of(trace, acquire)) {
        *uses.entry(token).or_default() += 1;
    }

    // Only a second grant of the lock shows whether A's tokens differ from grant to grant.
    let is_grant = |call: &&Call| call.actor == Actor::A && call.is(F::Acquire, EventType::Ok);
    let grants = Vec::from_iter(past.calls.iter().filter(is_grant));
    let is_repeated = |grant: &&&Call| {
        (grants.iter()).any(|other| other.key == grant.key && other.invoked != grant.invoked)
    };
    let mut repeated = grants.iter().filter(is_repeated);
    repeated.find_map(|grant| after_release(trace, past, grant, &uses))
}

fn after_release(
    trace: &[TraceLine],
    past: &Past,
    grant: &Call,
    uses: &Uses<'_>,
) -> Option<Failure> {
    let key = grant.key.as_deref()?;
    let calls = || past.calls.iter().filter(|call| call.key == grant.key);

    // After a release that failed, a client is right to go on trying.
    let mut later = calls().filter(|call| call.actor == Actor::A && call.invoked > grant.invoked);
    let release = later.find(|call| call.f != F::Renew)?;
    if !release.is(F::Release, EventType::Ok) {
        return None;
    }

    // The requests of a call are known only by their time, so those of a slow call include the
    // renewals of whatever else the process holds. An owner is therefore in both calls.
    let of_release = tokens_of(trace, release);
    let mut owners = tokens_of(trace, grant);
    owners.retain(|token| of_release.contains(token) && uses[token] == 1);

    let strays = Vec::from_iter(requests_of_a(trace).filter(|line| {
        line.time > release.ended()
            && line.response.is_some()
            && line.disturbed.is_none()
            && owners.iter().any(|owner| line.text.contains(owner))
            && line.text.contains(key)
            && tokens(line).any(|token| owners.contains(token))
    }));
    let lease = millis(grant.ttl_ms?);
    let mut late = strays.iter().skip(LEAST_REQUESTS - 1);
    let last = late.find(|line| line.time > release.ended() + lease)?;

    let explanation = format!(
        "A was still sending {} more than a lease after it had released that grant",
        last.text
    );
    let method = Operation::Release.method();
    Some(Failure::new(STRAY_REQUESTS, method, explanation, last.time))
}

fn tokens_of<'a>(trace: &'a [TraceLine], call: &Call) -> BTreeSet<&'a str> {
    requests_in(trace, call)
        .into_iter()
        .flat_map(tokens)
        .collect()
}

/// The words of a request that may be random, unlike the name of a command.
fn tokens(line: &TraceLine) -> impl Iterator<Item = &str> {
    let words = line.text.split(|c: char| !c.is_ascii_alphanumeric());
    words.filter(|word| word.len() >= SHORTEST_TOKEN && word.contains(char::is_numeric))
}
