//! Reads the trace, the list of requests and responses that the proxy saw, to find out which
//! request changed another client's lock. Client A is the client under test, and its rivals are the
//! clients that compete with it. A token here is the value that identifies a lock's owner in a
//! request, and not a fencing token.
//!
//! The history alone can blame the wrong operation, because it does not record automatic renewals
//! as calls. For example, a renewal that overwrites the rival's token lets a correct release
//! succeed, and the checker sees only that release. `diagnosis.rs` corrects the blame with the
//! answers from this module. The helpers that search a trace are here too.

use std::path::Path;

use fencepost_checker::verdict::Culprit;
use fencepost_history::{EventType, F};
use fencepost_proxy::looks_like_write;
use fencepost_reports::suite::{LineKind, TraceLine, read_trace};

use super::past::{Call, Past};
use crate::lock::Actor;

/// The responses, separated by `|`, that mean that a server applied a write.
pub(super) const APPLIED: &str =
    "OK|1|UPDATE 1|DELETE 1|INSERT 0 1|OK, 1 changed|n=1|n=1 nModified=1|succeeded|200 true";
/// The responses, separated by `|`, that mean that a write changed nothing.
const REJECTED: &str = "0|UPDATE 0|DELETE 0|OK, 0 changed|n=0|failed|200 false";

/// The minimum length of a word in a request for it to count as an owner's token.
pub(super) const SHORTEST_TOKEN: usize = 6;

/// How a trace shows the Redis scripts that check the owner before they write.
pub(super) const CHECKING_SCRIPTS: [&str; 3] = ["{get,del}", "{get,expire}", "{get,pexpire}"];

/// Whether the response to `line` is one of `responses`, which are separated by `|`.
pub(super) fn has_response(line: &TraceLine, responses: &str) -> bool {
    responses
        .split('|')
        .any(|response| line.response.as_deref() == Some(response))
}

pub(super) fn requests_of_a(trace: &[TraceLine]) -> impl Iterator<Item = &TraceLine> {
    trace
        .iter()
        .filter(|line| line.kind == LineKind::Request && line.actor == "A")
}

/// Finds a renewal with client A's token that the server applied while a rival held the lock.
pub(super) fn renewal<'a>(trace: &'a [TraceLine], past: &Past) -> Option<&'a TraceLine> {
    // Find A's last grant, and the next grant of the same lock.
    let mut grants = past
        .calls
        .iter()
        .filter(|call| call.is(F::Acquire, EventType::Ok));
    let own = grants.clone().rfind(|call| call.actor == Actor::A)?;
    let rival = grants.find(|call| call.key == own.key && call.ended() > own.ended())?;

    // Each hold is taken to last until its client's next call. A must still have believed in its
    // hold when the rival's began, and the rival must run in another process.
    let next_call = |grant: &Call| {
        let mut later = past
            .calls
            .iter()
            .filter(|call| call.invoked > grant.ended());
        later
            .find(|call| call.actor == grant.actor)
            .map_or(i64::MAX, |call| call.invoked)
    };
    let (released, rivals_hold) = (next_call(own), rival.ended()..next_call(rival));
    if released < rivals_hold.start || rival.actor.is_under_test() {
        return None;
    }

    // A's token is a long word that A's acquire sent and the rival's did not. Find the writes with
    // that token that the server applied during the rival's hold.
    let sends = |call: &Call, word: &str| {
        let mut lines = trace.iter().filter(|line| call.is_open_at(line.time));
        lines.any(|line| line.actor == call.actor.to_string() && line.text.contains(word))
    };
    let is_token =
        |word: &str| word.len() >= SHORTEST_TOKEN && sends(own, word) && !sends(rival, word);
    let mut writes = requests_of_a(trace).filter(|line| {
        let mut words = line.text.split(|c: char| !c.is_ascii_alphanumeric());
        rivals_hold.contains(&line.time) && has_response(line, APPLIED) && words.any(is_token)
    });

    // A write before A's release began is a renewal. A later one may be the release itself, so it
    // counts only if a different write follows: a release may first wait for a renewal, and then
    // send its own write.
    let first = writes.next()?;
    (first.time < released || writes.any(|write| write.text != first.text)).then_some(first)
}

/// Finds a write to the lock that the server applied after its holder B was killed, and that A
/// sent outside any call.
pub(super) fn to_dead_holder<'a>(trace: &'a [TraceLine], past: &Past) -> Option<&'a TraceLine> {
    let (_, killed) = past.faults.last().filter(|(name, _)| name == "kill")?;
    let is_grant = |call: &&Call| call.is(F::Acquire, EventType::Ok);
    let grant = past.calls.iter().rfind(is_grant)?;
    if grant.actor != Actor::B || !past.dead.contains(&Actor::B.worker()) {
        return None;
    }

    let key = grant.key.as_deref()?;
    requests_of_a(trace).find(|line| {
        let is_in_call = past.calls_of_a().any(|call| call.is_open_at(line.time));
        line.time > *killed && !is_in_call && line.text.contains(key) && has_response(line, APPLIED)
    })
}

/// Whether the call that ended at `time` granted A the lock without any request, although the trace
/// shows other requests of A.
pub(super) fn is_silent_grant(trace: &[TraceLine], past: &Past, time: i64) -> bool {
    let call = past.call_ending_at(time);
    let grant = call.filter(|call| call.actor == Actor::A && call.is(F::Acquire, EventType::Ok));
    grant.is_some_and(|grant| requests_in(trace, grant).is_empty())
        && requests_of_a(trace).next().is_some()
}

/// Whether the process that made the last release has written nothing since that began, although
/// the trace shows its earlier requests.
pub(super) fn is_silent_release(trace: &[TraceLine], past: &Past) -> bool {
    let last = past.calls.iter().rfind(|call| call.f != F::Acquire);
    let release = last.filter(|call| call.is(F::Release, EventType::Ok));

    release.is_some_and(|release| {
        let (earlier, later): (Vec<_>, Vec<_>) =
            requests_of_process(trace, release.actor).partition(|line| line.time < release.invoked);
        !earlier.is_empty() && !later.iter().any(|line| looks_like_write(&line.text))
    })
}

/// Whether client A has sent requests since it began its last release, and the server rejected all
/// of them.
pub(super) fn is_release_rejected(trace: &[TraceLine], past: &Past) -> bool {
    let release = past.calls_of_a().rfind(|call| call.f == F::Release);
    let since = release.map_or(i64::MAX, |call| call.invoked);
    let mut requests = requests_of_a(trace)
        .filter(|line| line.time >= since)
        .peekable();
    requests.peek().is_some() && requests.all(|line| has_response(line, REJECTED))
}

/// Whether other processes have sent requests for the lock of the last grant since that grant was
/// requested, and each of them only read the lock or was rejected.
pub(super) fn rivals_changed_nothing(trace: &[TraceLine], past: &Past) -> bool {
    let is_grant = |call: &&Call| call.is(F::Acquire, EventType::Ok);
    let Some(holder) = past.calls.iter().rfind(is_grant) else {
        return false;
    };
    let key = holder.key.as_deref().unwrap_or_default();
    let is_of_rival = |line: &&TraceLine| {
        // The first letter of a client's name identifies its process: B and B2 share one.
        let is_holders = line
            .actor
            .starts_with(|c| holder.actor.to_string().starts_with(c));
        line.kind == LineKind::Request && !is_holders && line.text.contains(key)
    };

    let since_grant = trace.iter().filter(|line| line.time >= holder.invoked);
    let mut requests = since_grant.filter(is_of_rival).peekable();
    requests.peek().is_some()
        && requests.all(|line| {
            let is_read = line.text.starts_with("GET ");
            // The response nil proves a rejection only for `SET`. A script can return nil after it
            // has written.
            let is_failed_set = line.text.starts_with("SET ") && has_response(line, "nil");
            is_read || is_failed_set || has_response(line, REJECTED)
        })
}

/// The requests of a client's process. Clients whose names differ only in a final digit, such as A
/// and A2, share a process.
fn requests_of_process(trace: &[TraceLine], client: Actor) -> impl Iterator<Item = &TraceLine> {
    let name = client.to_string();
    trace.iter().filter(move |line| {
        let process = name.trim_end_matches(char::is_numeric);
        line.kind == LineKind::Request && line.actor.starts_with(process)
    })
}

/// The requests that the process of `call` sent during it.
pub(super) fn requests_in<'a>(trace: &'a [TraceLine], call: &Call) -> Vec<&'a TraceLine> {
    requests_of_process(trace, call.actor)
        .filter(|line| call.is_open_at(line.time))
        .collect()
}

/// Whether a stale release or renewal did check the owner, but with the next holder's token. For
/// example, two callers share one lock object, and the second acquire overwrites the token that the
/// first caller then releases with. `culprit` is the call that the checker blames.
pub(super) fn shares_token(dir: &Path, past: &Past, culprit: Option<&Culprit>) -> bool {
    // Find the stale call, and the last grant of its lock before that call ended.
    let invoked = culprit.map(|culprit| culprit.invoke.time);
    let Some(stale) = past.calls.iter().find(|c| Some(c.invoked) == invoked) else {
        return false;
    };
    let grants = past
        .calls
        .iter()
        .filter(|c| c.is(F::Acquire, EventType::Ok) && c.key == stale.key);
    let Some(next) = grants.clone().rfind(|c| c.ended() < stale.ended()) else {
        return false;
    };

    // A word is the next holder's token if it is long, has a digit, and was sent by that holder's
    // acquire but not by every acquire of the lock.
    let trace = &read_trace(dir).unwrap_or_default();
    let sends = |call: &Call, word: &str| {
        requests_in(trace, call)
            .iter()
            .any(|line| line.text.contains(word))
    };
    let is_next_token = |word: &str| {
        let may_be_token = word.len() >= SHORTEST_TOKEN && word.contains(char::is_numeric);
        may_be_token && sends(next, word) && grants.clone().any(|other| !sends(other, word))
    };

    // A request checks the owner if it is a known script that does so, or if it carries that token
    // outside the lock's name.
    let checks_owner = |line: &&TraceLine| {
        let key = stale.key.as_deref().unwrap_or_default();
        let arguments = line.text.split(' ').filter(|word| !word.contains(key));
        let mut words = arguments.flat_map(|word| word.split(|c: char| c.is_ascii_punctuation()));
        CHECKING_SCRIPTS
            .iter()
            .any(|script| line.text.contains(script))
            || words.any(is_next_token)
    };

    // The stale call must have written after the next grant, and checked the owner in every such
    // write.
    let mut writes = requests_in(trace, stale);
    writes.retain(|line| line.time > next.ended() && has_response(line, APPLIED));
    !writes.is_empty() && writes.iter().all(checks_owner)
}
