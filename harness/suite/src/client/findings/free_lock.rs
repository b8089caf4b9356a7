//! Tells apart two causes of an acquire that was wrongly refused in a failed case. Either the lock
//! stayed taken, or it was free and only this client could not get it, for example because the
//! client refused without sending a request.

use std::path::Path;

use fencepost_history::{EventType, Reader};
use fencepost_reports::suite::{LineKind, TraceLine, read_trace};

use crate::lock::Operation;

/// Describes the evidence, if any, that the lock was free when a client was refused at `time`.
pub(super) fn evidence(dir: &Path, time: i64) -> Option<&'static str> {
    if refuses_itself(&read_trace(dir).unwrap_or_default(), time) {
        return Some("the client refused the lock without sending a request");
    }
    is_free_for_others(dir, time).then_some("another client then got the lock at its first attempt")
}

/// Whether a client refused the lock without sending a request. This counts only if the trace has
/// other requests of its process, because otherwise its requests may just be invisible.
///
/// Two refusals are examined: the first that ended at or after `time`, and the first whose call
/// began at or after `time`. They can be the same.
fn refuses_itself(trace: &[TraceLine], time: i64) -> bool {
    let refusals = || trace.iter().filter(|line| line.kind == LineKind::Refusal);
    let first = refusals().find(|line| line.time >= time);
    let next = refusals().find(|line| line.invoked >= Some(time));
    first.into_iter().chain(next).any(|refusal| {
        let call = refusal.invoked.unwrap_or(i64::MIN)..=refusal.time;
        // The first letter of a client's name identifies its process: B and B2 share one.
        let is_own = |line: &&TraceLine| {
            line.kind == LineKind::Request && refusal.actor.get(..1) == line.actor.get(..1)
        };
        let mut requests = trace.iter().filter(is_own).peekable();
        requests.peek().is_some() && !requests.any(|line| call.contains(&line.time))
    })
}

/// Whether another client got the lock at its first try, just after the last of the refusals that
/// follow `time`. The lock was then free, so the refused client is the cause.
fn is_free_for_others(dir: &Path, time: i64) -> bool {
    /// How soon after the last refusal the successful acquire must begin: 50 ms, in nanoseconds.
    const JUST_AFTER: i64 = 50_000_000;
    let Ok(records) = Reader::open(&dir.join("history.jsonl")) else {
        return false;
    };

    // The first grant decides. If a release comes before it, the lock may have been taken until
    // then.
    let mut refused = Vec::new();
    let mut last_refusal = i64::MIN;
    let mut last_invocation = i64::MAX;
    let events = records.flatten().map(|record| record.event);
    for event in events.filter(|event| event.time >= time) {
        match (Operation::of(&event.f), event.kind) {
            (Some(Operation::Acquire), EventType::Invoke) => last_invocation = event.time,
            (Some(Operation::Acquire), EventType::Fail) => {
                last_refusal = event.time;
                refused.push(event.process);
            }
            (Some(Operation::Acquire), EventType::Ok) => {
                return !refused.contains(&event.process)
                    && last_invocation < last_refusal.saturating_add(JUST_AFTER);
            }
            (Some(Operation::Release), _) => return false,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_the_clients_own_only_if_its_requests_are_visible() {
        let request = |time| TraceLine::new(time, "B".into(), LineKind::Request, String::new());
        let mut refusal = TraceLine::new(9, "B2".into(), LineKind::Refusal, String::new());
        refusal.invoked = Some(5);
        assert!(refuses_itself(&[request(1), refusal.clone()], 9));
        assert!(!refuses_itself(&[request(6), refusal.clone()], 9));
        let mut next = refusal.clone();
        (next.invoked, next.time) = (Some(10), 11);
        assert!(refuses_itself(&[request(6), refusal.clone(), next], 9));
        assert!(!refuses_itself(&[refusal], 9));
    }
}
