//! Describes the failure of a case that tests a worker's own store, and chooses its likely fix.
//!
//! A case runs only after the simpler cases that it contains have passed. What it adds to those is
//! therefore the evidence for the cause. For example, if a late write is rejected but one that
//! stops before its second request is not, then the check and the write are not atomic.

use std::path::Path;

use fencepost_checker::checks::{self, told};
use fencepost_checker::verdict::VerdictFile;
use fencepost_history::body::Body;
use fencepost_history::{Event, EventType, F, Process, Reader, Refusal, Value};
use fencepost_reports::suite::{CaseResult, Evidence, Failure, STORE};

use super::ledger::Violation;
use super::violations::failed;
use crate::cases::store::{Access, Interleaving, Kind, Resumption};
use crate::cases::{Actor, Operation};

#[derive(PartialEq, Eq)]
pub(crate) struct Fix {
    pub name: &'static str,
    text: &'static str,
}

const COMPARE: Fix = Fix {
    name: "compare-tokens",
    text: "Keep the highest token in the store beside the data, and never lower it. Make every write compare its token with that one, and save its own.",
};
const REPORT_REJECTION: Fix = Fix {
    name: "report-rejection",
    text: "The late write was acknowledged, but did not change the value. Look at the result of the statement, such as its row count, and report a rejection. If it created a second record, make the key unique.",
};
pub(crate) const FENCE_THE_READ: Fix = Fix {
    name: "fence-the-read",
    text: "Make the read save its token too, so that an older holder cannot write between a new holder's read and its write. If your writes do not depend on a read, declare blind writes.",
};
const FENCE_LATE_READ: Fix = Fix {
    name: "fence-late-read",
    text: "The same write is safe if its holder has read in time. A read with an old token must neither lower the saved token nor make a later write valid.",
};
const ATOMIC: Fix = Fix {
    name: "atomic-check",
    text: "Another holder got in between two requests. Check the token and change the data in one atomic step, or keep what you checked locked or watched until the change is committed. A retry must check again.",
};
const ALLOW_EQUAL: Fix = Fix {
    name: "allow-equal-token",
    text: "Reject only a token that is lower than the highest one. A holder uses its token more than once.",
};
const FENCE_PER_LOCK: Fix = Fix {
    name: "fence-per-lock",
    text: "Keep the highest token and the value separately for each lock.",
};
const INTEGER: Fix = Fix {
    name: "integer-tokens",
    text: "The same steps pass with other tokens. Store and compare tokens as 64-bit integers, and not as text, floats or shorter integers.",
};
const KEEP_FENCE: Fix = Fix {
    name: "keep-the-fence",
    text: "The same write is safe if it comes at once. A paused holder can return at any time, so nothing that fences it may expire.",
};
const FENCE_AFTER_ERROR: Fix = Fix {
    name: "fence-after-error",
    text: "The same write is safe without the error. If the token cannot be checked, fail the write. A retry must check the token again.",
};
const UNDO: Fix = Fix {
    name: "undo-rejected-write",
    text: "Check the token before you change any data, or roll the change back when you reject it.",
};

/// The violation of an attempt, if it has one. Any further violated checks are its consequences.
pub(super) fn find(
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
    if fix == Some(&REPORT_REJECTION) {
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
    result.fix = fix.map(|fix| fix.name.into());
    result.advice = fix.map(|fix| fix.text.into());
    Some(Violation {
        result,
        excuse: None,
    })
}

fn choose(kind: Kind, check: &str, events: &[Event]) -> Option<&'static Fix> {
    if check == checks::REJECTED_WRITE {
        return Some(&UNDO);
    }
    let Interleaving {
        stop,
        rival,
        resumption,
    } = match kind {
        Kind::InTurns => return repeats_accepted_token(events).then_some(&ALLOW_EQUAL),
        Kind::TwoLocks => return Some(&FENCE_PER_LOCK),
        Kind::Across(_) => return Some(&INTEGER),
        Kind::Interleaved(interleaving) => interleaving,
    };

    let is_in_middle = stop.request > 1 || rival.is_some_and(|point| point.request > 1);
    Some(match resumption {
        Resumption::ConnectionError => &FENCE_AFTER_ERROR,
        Resumption::LongWait | Resumption::NextMonth => &KEEP_FENCE,
        Resumption::AtOnce if check == checks::HOLDER_REJECTED => return None,
        Resumption::AtOnce if is_in_middle => &ATOMIC,
        Resumption::AtOnce if stop.access.method() == Access::Read => &FENCE_LATE_READ,
        Resumption::AtOnce if rival.is_some() => &FENCE_THE_READ,
        Resumption::AtOnce if has_last_write_survived(events) => &COMPARE,
        Resumption::AtOnce => &REPORT_REJECTION,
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
