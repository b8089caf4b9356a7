//! Describes the failure of a case that tests a worker's own store, and chooses its likely fix.
//!
//! A case runs only after the simpler cases that it contains have passed. What it adds to those is
//! therefore the evidence for the cause. For example, if a late write is rejected but one that
//! stops before its second request is not, then the check and the write are not atomic.

use std::path::Path;

use fencepost_checker::checks::{self, told};
use fencepost_checker::verdict::VerdictFile;
use fencepost_findings::advice::{self, Advice, Lacking};
use fencepost_history::body::Body;
use fencepost_history::{Event, EventType, F, Process, Reader, Refusal, RunFile};
use fencepost_reports::suite::{CaseResult, Evidence, Failure, STORE};

use super::cases::{Access, Interleaving, Kind, Mishap, Resumption};
use crate::engine::ledger::{Attempt, Violation};
use crate::engine::verdict::Checked;
use crate::engine::violations::failed;
use crate::lock::{Actor, Operation};

/// Builds the attempt at a case of the store from the checker's verdict and the attempt's folder.
pub(crate) fn examine(checked: Checked<'_>) -> Attempt {
    let Checked {
        dir,
        run,
        verdict,
        evidence,
        mut outcome,
        ..
    } = checked;
    let violation = find(dir, &run, &verdict, evidence, &outcome);
    outcome.source = None;
    Attempt {
        violations: Vec::from_iter(violation),
        ..Attempt::of(outcome)
    }
}

/// The violation of an attempt, if it has one. Any further violated checks are its consequences.
fn find(
    dir: &Path,
    run: &RunFile,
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
    // With chosen tokens, the test stands in for a lock that has a lease.
    let has_lock = run.store.own.as_ref().is_some_and(|own| !own.without_lock);
    let lacking = Lacking {
        tokens: !run.system.fence,
        lease: has_lock && !run.system.lease,
    };
    let likely = kind.and_then(|kind| choose(kind, first, &events));
    let fix = likely.and_then(|fix| for_lock(fix, lacking));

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
    failure.fingerprint = likely.map(|fix| fix.name.into());
    failure.without_lease = lacking.lease;
    if *name == checks::HOLDER_REJECTED && LateWrite::of(&events).is_some() {
        failure.explanation +=
            "; before that, it had accepted a write of A, which had lost the lock";
    }
    // The holder before A only gives the store its first data.
    failure.since = first_call_of_a(&events).filter(|since| *since < failure.time);

    let mut result = failed(outcome, failure, evidence);
    result.advise(fix);
    Some(Violation {
        result,
        excuse: None,
    })
}

/// A lock without tokens needs another check than a comparison of them.
fn for_lock(fix: Advice, lacking: Lacking) -> Option<Advice> {
    let fences_late_write = [
        advice::COMPARE_TOKENS,
        advice::FENCE_THE_READ,
        advice::FENCE_LATE_READ,
    ];
    if fix.suits(lacking) {
        Some(fix)
    } else {
        fences_late_write
            .contains(&fix)
            .then_some(advice::CHECK_HOLDER)
    }
}

fn choose(kind: Kind, check: &str, events: &[Event]) -> Option<Advice> {
    if check == checks::REJECTED_WRITE {
        return Some(match kind {
            Kind::Failing(_, Mishap::DropResponse) => advice::UNKNOWN_AFTER_ERROR,
            _ => advice::UNDO_REJECTED_WRITE,
        });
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
        Kind::SameValue => {
            return (check == checks::HOLDER_REJECTED).then_some(advice::COUNT_MATCHED_ROWS);
        }
        Kind::UnchangedValue if check == checks::HOLDER_REJECTED => {
            return Some(advice::COUNT_MATCHED_ROWS);
        }
        Kind::UnchangedValue | Kind::EqualValues => return Some(advice::FENCE_EVERY_WRITE),
        Kind::Failing(..) => return Some(advice::PASS_ERRORS_ON),
        Kind::Across(_) => return Some(advice::INTEGER_TOKENS),
        Kind::Interleaved(interleaving) => interleaving,
    };

    let is_in_middle = stop.request > 1 || rival.is_some_and(|point| point.request > 1);
    let late_write = LateWrite::of(events);
    Some(match resumption {
        Resumption::ConnectionError => advice::FENCE_AFTER_ERROR,
        Resumption::LongWait | Resumption::NextMonth => advice::KEEP_THE_FENCE,
        Resumption::AtOnce if check == checks::HOLDER_REJECTED && late_write.is_none() => {
            return None;
        }
        Resumption::AtOnce if is_in_middle => advice::ATOMIC_CHECK,
        Resumption::AtOnce if stop.access.method() == Access::Read => advice::FENCE_LATE_READ,
        Resumption::AtOnce if rival.is_some() => advice::FENCE_THE_READ,
        Resumption::AtOnce if late_write == Some(LateWrite::Vanished) => advice::REPORT_REJECTION,
        Resumption::AtOnce => advice::COMPARE_TOKENS,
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

/// What became of a write of A that the store acknowledged after B had taken the lock over.
#[derive(Clone, Copy, PartialEq)]
enum LateWrite {
    /// The next read returned another value, although nothing was written in between.
    Vanished,
    MayHaveApplied,
}

impl LateWrite {
    fn of(events: &[Event]) -> Option<LateWrite> {
        let is_ok = |event: &Event, f: F| event.kind == EventType::Ok && f.is(&event.f);
        let acknowledged = (events.iter()).rposition(|e| is_of_a(e) && is_ok(e, F::Write))?;
        let last_grant = (events[..acknowledged].iter()).rfind(|event| is_ok(event, F::Acquire))?;
        if is_of_a(last_grant) {
            return None;
        }

        let is_call = |event: &Event| event.kind == EventType::Invoke && F::Write.is(&event.f);
        let sent = events[..acknowledged]
            .iter()
            .rfind(|e| is_of_a(e) && is_call(e))?;
        let mut later = events[acknowledged + 1..].iter();
        let next = later.find(|event| is_ok(event, F::Read) || F::Write.is(&event.f));
        Some(match (Body::decode(sent), next.map(Body::decode)) {
            (Body::Call(call), Some(Body::Values { value, .. })) if value != call.value => {
                LateWrite::Vanished
            }
            _ => LateWrite::MayHaveApplied,
        })
    }
}
