//! Describes the failure of a case that tests a worker's own store, and chooses its likely fix.
//!
//! A case runs only after the simpler cases that it contains have passed. What it adds to those is
//! therefore the evidence for the cause. For example, if a late write is rejected but one that
//! stops before its second request is not, then the check and the write are not atomic.

use std::path::Path;

use fencepost_checker::checks::{self, told};
use fencepost_checker::verdict::VerdictFile;
use fencepost_findings::advice::{self, Advice};
use fencepost_history::body::Body;
use fencepost_history::{Event, EventType, F, Process, Reader, Refusal, Value};
use fencepost_reports::suite::{CaseResult, Evidence, Failure, STORE};

use super::cases::{Access, Interleaving, Kind, Resumption};
use crate::engine::ledger::{Attempt, Violation};
use crate::engine::verdict::Checked;
use crate::engine::violations::failed;
use crate::lock::{Actor, Operation};

/// Builds the attempt at a case of the store from the checker's verdict and the attempt's folder.
pub(crate) fn examine(checked: Checked<'_>) -> Attempt {
    let mut outcome = checked.outcome;
    let violation = find(checked.dir, &checked.verdict, checked.evidence, &outcome);
    outcome.source = None;
    Attempt {
        violations: Vec::from_iter(violation),
        ..Attempt::of(outcome)
    }
}

/// The violation of an attempt, if it has one. Any further violated checks are its consequences.
fn find(
    dir: &Path,
    verdict: &VerdictFile,
    evidence: &Evidence,
    outcome: &CaseResult,
) -> Option<Violation> {
    let mut violated = told(verdict.named());
    violated.retain(|(_, check)| !check.as_expected());
    let (first, _) = *violated.first()?;

    let records = Reader::open(&dir.join("history.jsonl"))
        .into_iter()
        .flatten();
    let events = Vec::from_iter(records.map_while(Result::ok).map(|record| record.event));
    let is_of_store = checks::OF_THE_STORE.contains(&first);
    let kind = Kind::of(&outcome.id).filter(|_| is_of_store);
    let fix = kind.and_then(|kind| choose(kind, first, &events));

    // A write that had no effect was lost, and has overwritten nothing.
    if fix == Some(advice::REPORT_REJECTION) {
        violated.sort_by_key(|(name, _)| *name != checks::LOST_UPDATE);
    }
    let ((name, check), consequences) = violated.split_first()?;

    let method = if is_of_store {
        STORE
    } else {
        Operation::Acquire.method()
    };
    let time = check.story.iter().map(|step| step.time).max();
    let mut failure = Failure::new(name, method, check.reason.clone(), time.unwrap_or(i64::MAX));
    failure.consequences = Vec::from_iter(consequences.iter().map(|(name, _)| name.to_string()));
    failure.fingerprint = fix.map(|fix| fix.name.into());
    // The holder before A only gives the store its first data.
    failure.since = first_call_of_a(&events).filter(|since| *since < failure.time);

    let mut result = failed(outcome, failure, evidence);
    result.advise(fix);
    Some(Violation {
        result,
        excuse: None,
    })
}

fn choose(kind: Kind, check: &str, events: &[Event]) -> Option<Advice> {
    if check == checks::REJECTED_WRITE {
        return Some(advice::UNDO_REJECTED_WRITE);
    }
    let Interleaving {
        stop,
        rival,
        resumption,
    } = match kind {
        Kind::InTurns => {
            return repeats_accepted_token(events).then_some(advice::ALLOW_EQUAL_TOKEN);
        }
        Kind::TwoLocks => return Some(advice::FENCE_PER_LOCK),
        Kind::Across(_) => return Some(advice::INTEGER_TOKENS),
        Kind::Interleaved(interleaving) => interleaving,
    };

    let is_in_middle = stop.request > 1 || rival.is_some_and(|point| point.request > 1);
    Some(match resumption {
        Resumption::ConnectionError => advice::FENCE_AFTER_ERROR,
        Resumption::LongWait | Resumption::NextMonth => advice::KEEP_THE_FENCE,
        Resumption::AtOnce if check == checks::HOLDER_REJECTED => return None,
        Resumption::AtOnce if is_in_middle => advice::ATOMIC_CHECK,
        Resumption::AtOnce if stop.access.method() == Access::Read => advice::FENCE_LATE_READ,
        Resumption::AtOnce if rival.is_some() => advice::FENCE_THE_READ,
        Resumption::AtOnce if has_last_write_survived(events) => advice::COMPARE_TOKENS,
        Resumption::AtOnce => advice::REPORT_REJECTION,
    })
}

fn is_of_a(event: &Event) -> bool {
    matches!(event.process, Process::Client(process) if Actor::of_process(process) == Actor::A)
}

fn first_call_of_a(events: &[Event]) -> Option<i64> {
    events
        .iter()
        .find(|event| is_of_a(event))
        .map(|event| event.time)
}

/// Whether the store rejected the call that came directly after an accepted one with its token.
fn repeats_accepted_token(events: &[Event]) -> bool {
    let results = events
        .iter()
        .filter(|event| event.kind != EventType::Invoke);
    let results =
        Vec::from_iter(results.filter(|event| F::of(&event.f).is_some_and(F::is_operation)));
    results.windows(2).any(|pair| {
        let was_accepted = pair[0].error.is_none() && !F::Acquire.is(&pair[0].f);
        was_accepted && pair[1].says(Refusal::StaleFence)
    })
}

/// Whether the last read returned the value of the last write, which is the old holder's.
fn has_last_write_survived(events: &[Event]) -> bool {
    let (mut written, mut read) = (Value::Null, Value::Null);
    for event in events {
        match Body::decode(event) {
            Body::Call(call) if call.f == F::Write => written = call.value,
            Body::Values { value, .. } => read = value,
            _ => {}
        }
    }
    written == read
}
