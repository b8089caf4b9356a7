//! Finds a client that keeps sending requests for a grant after it has released it, such as a
//! renewal timer that is never cancelled. The server refuses them, so the history shows nothing.
//! But each such grant costs a timer for good, and one request may extend another client's lock.
//!
//! A request belongs to a grant if it names the lock, and has a token that only the acquire and
//! the release of that grant have sent. A client whose owner is the same for all its grants is
//! therefore not examined.

use fencepost_history::stamp::millis;
use fencepost_history::{EventType, F};
use fencepost_reports::suite::{Failure, STRAY_REQUESTS, TraceLine};

use super::foreign_write::{SHORTEST_TOKEN, requests_in, requests_of_a};
use super::past::{Call, Past};
use crate::lock::{Actor, Operation};

/// A request that was on its way during the release is no bug, and neither is its retry.
const LEAST_REQUESTS: usize = 3;

/// The failure of client A's first grant whose requests went on for a lease after its release.
pub(super) fn find(trace: &[TraceLine], past: &Past) -> Option<Failure> {
    let is_grant = |call: &&Call| call.actor == Actor::A && call.is(F::Acquire, EventType::Ok);
    let mut grants = past.calls.iter().filter(is_grant);
    grants.find_map(|grant| after_release(trace, past, grant))
}

fn after_release(trace: &[TraceLine], past: &Past, grant: &Call) -> Option<Failure> {
    let key = grant.key.as_deref()?;
    let calls = || past.calls.iter().filter(|call| call.key == grant.key);

    // After a release that failed, a client is right to go on trying.
    let mut later = calls().filter(|call| call.actor == Actor::A && call.invoked > grant.invoked);
    let release = later.find(|call| call.f != F::Renew)?;
    if !release.is(F::Release, EventType::Ok) {
        return None;
    }

    let owners = owner_tokens(trace, past, grant, release);
    let strays = Vec::from_iter(requests_of_a(trace).filter(|line| {
        let is_answered = line.response.is_some() && line.disturbed.is_none();
        let is_for_grant = line.text.contains(key) && tokens(line).any(|w| owners.contains(&w));
        line.time > release.ended() && is_answered && is_for_grant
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

/// The tokens that `grant` and its `release` have both sent, and no other acquire. There are none
/// unless A's process has acquired the lock at another time too.
///
/// The requests of a call are known only by their time, so those of a slow call include the
/// renewals of whatever else the process holds.
fn owner_tokens<'a>(
    trace: &'a [TraceLine],
    past: &Past,
    grant: &Call,
    release: &Call,
) -> Vec<&'a str> {
    let mut others = Vec::from_iter(&past.calls);
    others.retain(|call| call.f == F::Acquire && call.invoked != grant.invoked);
    let is_own_grant = |call: &&Call| {
        call.actor == Actor::A && call.key == grant.key && call.is(F::Acquire, EventType::Ok)
    };
    if !others.iter().any(is_own_grant) {
        return Vec::new();
    }

    let sent_in = |call: &Call| requests_in(trace, call).into_iter().flat_map(tokens);
    let mut owners = Vec::from_iter(sent_in(grant));
    owners.retain(|owner| sent_in(release).any(|token| token == *owner));
    for token in others.into_iter().flat_map(sent_in) {
        owners.retain(|owner| *owner != token);
    }
    owners
}

/// The words of a request that may be random, unlike the name of a command.
fn tokens(line: &TraceLine) -> impl Iterator<Item = &str> {
    let words = line.text.split(|c: char| !c.is_ascii_alphanumeric());
    words.filter(|word| word.len() >= SHORTEST_TOKEN && word.contains(char::is_numeric))
}
