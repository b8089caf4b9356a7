//! Reads from a trace, the list of requests and responses that the proxy saw, which precautions the
//! client under test (A) already takes. A finding must not suggest one of them as its fix. For
//! example, a client that sends `SET … PX` is not told to set the expiry with the grant.

use std::collections::BTreeSet;

use fencepost_history::{EventType, F};
use fencepost_reports::suite::TraceLine;

use super::foreign_write::{
    APPLIED, CHECKING_SCRIPTS, SHORTEST_TOKEN, has_response, requests_in, requests_of_a,
};
use super::past::Past;

/// The words with which a request to Redis sets an expiry.
const EXPIRIES: [&str; 6] = ["PX", "EX", "PEXPIRE", "EXPIRE", "PSETEX", "SETEX"];

/// What the client was seen to do. A field is also false if the trace does not show the answer.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Precautions {
    /// The acquire that the last fault hit sent only one request.
    pub acquires_in_one_request: bool,
    /// Every write of that acquire that the server applied had an expiry.
    pub sets_expiry: bool,
    /// The disturbed request was sent again, and the server applied it.
    pub retries: bool,
    /// The last renewal sent only scripts that check the owner before they write.
    pub renews_atomically: bool,
    /// The server applied a write of the last release.
    pub releases: bool,
    /// The last two grants in A's process were requested with different owner tokens.
    pub varies_token: bool,
}

impl Precautions {
    /// Reads the precautions from the trace and the history, both of which end at the failure.
    pub(super) fn of(trace: &[TraceLine], past: &Past) -> Precautions {
        let requests = |call: Option<_>| call.map_or(Vec::new(), |call| requests_in(trace, call));
        let last = |f: F| requests(past.calls_of_a().rfind(|call| call.f == f));

        // These are the requests of the acquire that A had open when the last fault began.
        let struck_at = past.faults.last().map_or(i64::MIN, |(_, time)| *time);
        let acquire = requests(
            past.calls_of_a()
                .rfind(|call| call.f == F::Acquire && call.is_open_at(struck_at)),
        );

        let own_calls = past.calls.iter().filter(|call| call.actor.is_under_test());
        let mut grants = own_calls.filter(|call| call.is(F::Acquire, EventType::Ok));
        Precautions {
            acquires_in_one_request: acquire.len() == 1,
            sets_expiry: sets_expiry(&acquire),
            retries: retries(trace),
            renews_atomically: checks_owner(&last(F::Renew)),
            releases: last(F::Release)
                .iter()
                .any(|line| has_response(line, APPLIED)),
            varies_token: have_own_tokens(
                &requests(grants.next_back()),
                &requests(grants.next_back()),
            ),
        }
    }
}

/// Whether the server applied any of `requests`, and each one that it applied had an expiry.
fn sets_expiry(requests: &[&TraceLine]) -> bool {
    let mut writes = requests
        .iter()
        .filter(|line| has_response(line, APPLIED))
        .peekable();
    writes.peek().is_some()
        && writes.all(|line| line.text.split(' ').any(|word| EXPIRIES.contains(&word)))
}

/// Whether A sent its first disturbed request to the same server again, and the server applied it.
fn retries(trace: &[TraceLine]) -> bool {
    let mut requests = requests_of_a(trace);
    let Some(failed) = requests.find(|line| line.disturbed.is_some()) else {
        return false;
    };
    requests.any(|line| {
        line.text == failed.text && line.server == failed.server && has_response(line, APPLIED)
    })
}

/// Whether there are requests, and each is a script that checks the owner before it writes.
fn checks_owner(requests: &[&TraceLine]) -> bool {
    let is_checking = |line: &&TraceLine| {
        CHECKING_SCRIPTS
            .iter()
            .any(|script| line.text.contains(script))
    };
    !requests.is_empty() && requests.iter().all(is_checking)
}

/// Whether each of two acquires sent a word that looks random, and that the other did not send.
fn have_own_tokens(one: &[&TraceLine], other: &[&TraceLine]) -> bool {
    let tokens = |requests: &[&TraceLine]| -> BTreeSet<String> {
        let words = requests
            .iter()
            .flat_map(|line| line.text.split(|c: char| !c.is_ascii_alphanumeric()));
        let looks_random = |word: &&str| {
            word.len() >= SHORTEST_TOKEN
                && word.contains(char::is_numeric)
                && word.contains(char::is_alphabetic)
        };
        words.filter(looks_random).map(Into::into).collect()
    };
    let (one, other) = (tokens(one), tokens(other));
    !one.is_subset(&other) && !other.is_subset(&one)
}

#[cfg(test)]
mod tests {
    use fencepost_reports::suite::LineKind;

    use super::*;

    fn request(text: &str, response: &str) -> TraceLine {
        let mut line = TraceLine::new(0, "A".into(), LineKind::Request, text.into());
        line.response = Some(response.into());
        line
    }

    #[test]
    fn a_precaution_needs_the_requests_that_show_it() {
        let set = request("SET lock 1f2e3d4c NX PX 1000", "OK");
        let other = request("SETNX lock 9a8b7c6d", "1");
        assert!(sets_expiry(&[&set]) && !sets_expiry(&[&set, &other]) && !sets_expiry(&[]));
        assert!(have_own_tokens(&[&set], &[&other]) && !have_own_tokens(&[&set], &[&set]));

        let script = request("EVAL {get,pexpire} 1 lock 1f2e3d4c", "0");
        assert!(checks_owner(&[&script]) && !checks_owner(&[&script, &set]) && !checks_owner(&[]));

        let mut refused = request("DEL lock", "BUSY");
        refused.disturbed = Some("refused".into());
        assert!(retries(&[refused.clone(), request("DEL lock", "1")]));
        assert!(!retries(&[request("DEL lock", "1"), refused, set]));
    }
}
