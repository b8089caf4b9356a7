//! Decides which cases a test has. Hand-written cases, generated cases and a fault-free run of each
//! lock operation are known from the start. The fault-free runs show which requests each operation
//! sends, and each request then gets one case for each fault that applies to it.
//!
//! A fault-free run is called a recording, and a fault that hits one request is called a
//! disturbance. A sequence is a hand-written case. A list is a generated case, which is named after
//! its client moves, such as `A.acquire+B.wait`.
//!
//! An acquire is also recorded after each *history*, which is a list that uses the lock and leaves
//! it free. If it then takes a new [`Path`], its new requests get cases too, and the other
//! operations are recorded after that history. A release is also recorded after the histories
//! that leave the lock with A, such as one in which a rival has asked for it.
//!
//! This module also builds the combinations that `--thorough` adds, finds the cases that must run
//! for a `--case` value, and corrects misspelt names.

use fencepost_history::Mode;
use fencepost_proxy::{RequestId, looks_like_write};

use super::case::{Case, Injection, KEPT};
use super::disturbances::{self, Position};
use super::generate::{self, LENGTH};
use super::partition::REACHES;
use super::path::Path;
use super::polling::without_polls;
use super::sequences::{self, Sequence};
use crate::lock::{Action, Actor, List, Lock, Move, Need, Operation, Reach, Verb};
use crate::selection::{Selection, is_pattern, matches};

/// The maximum number of occurrences of one command that are disturbed in one operation.
const MOST_OCCURRENCES: usize = 8;

/// The most moves in a history. A client whose path is still new after that is not followed.
const LONGEST_HISTORY: usize = 7;

const ONE_TIME: &str = "the client sends the request only once";
const TOO_OFTEN: &str = "the request has been disturbed eight times in this operation";
const NO_ERROR_REPLY: &str = "the request has no error reply";

impl Selection {
    /// Whether `case` is selected, or must run to discover a selected case. A pattern never selects
    /// a case that needs `--thorough`.
    pub(crate) fn needs(&self, case: &Case) -> bool {
        let id = case.id();
        self.0.is_empty()
            || self.0.iter().any(|word| {
                if is_pattern(word) {
                    !case.is_thorough() && (matches(word, &id) || may_reveal(case, &id, word))
                } else {
                    case.leads_to(word)
                }
            })
    }
}

/// Whether `case`, whose name is `id`, records requests that are needed for cases that may match
/// `pattern`. For example, `release` must run for the pattern `release/*/outage`.
fn may_reveal(case: &Case, id: &str, pattern: &str) -> bool {
    let Some((_, recorded)) = case.records() else {
        return false;
    };

    // Only the part of the pattern before its first wildcard is compared.
    let mut fixed = pattern.split(['*', '?', '[']).next().unwrap_or_default();
    if case.has_history() {
        // Its path decides whether the other operations after its history are recorded.
        let start = &id[..id.rfind('/').map_or(0, |at| at + 1)];
        return start.starts_with(fixed) || fixed.starts_with(start);
    }
    // The path after a history is compared with the path on a new lock.
    let mut parts = fixed.split('/').filter(|part| *part != KEPT);
    if parts
        .next()
        .is_some_and(|part| part.starts_with(['A', 'B']))
    {
        return case.mode == Mode::Exclusive;
    }

    // Some cases of `release` also have a version with a kept lock object.
    if case.records() == Some((Mode::Exclusive, Operation::Release)) {
        fixed = fixed.strip_prefix(&format!("{KEPT}/")).unwrap_or(fixed);
    }
    // This is `shared/` for the recording `shared/release`, and empty for `release`.
    let mode_prefix = &id[..id.rfind('/').map_or(0, |at| at + 1)];

    Operation::ALL.iter().any(|operation| {
        let needs_recording = *operation == recorded || operation.baseline() == Some(recorded);
        let start = format!("{mode_prefix}{operation}/");
        needs_recording && (start.starts_with(fixed) || fixed.starts_with(&start))
    })
}

/// The cases that need no recorded requests. `modes` are those that the lock promises.
pub(crate) fn first_cases(modes: &[Mode], is_thorough: bool) -> Vec<Case> {
    let recordings = modes.iter().flat_map(|mode| {
        Operation::ALL
            .iter()
            .filter(|op| !op.is_special() || *mode == Mode::Exclusive)
            .map(|op| Case::of_operation((*mode, *op), Vec::new()))
    });
    let mut cases: Vec<Case> = recordings.collect();
    cases.extend(modes.iter().flat_map(|mode| during_partitions(*mode)));

    let plain = sequences::all().filter(|sequence| is_thorough || !sequence.is_thorough);
    cases.extend(plain.map(|sequence| Case::of_sequences(vec![sequence])));
    for &mode in modes.iter().filter(|mode| **mode != Mode::Exclusive) {
        let repeated = sequences::all().filter(|sequence| sequence.in_every_mode);
        cases.extend(repeated.map(|sequence| Case {
            mode,
            ..Case::of_sequences(vec![sequence])
        }));
    }

    if is_thorough {
        for first in steps() {
            cases.extend(steps().map(|second| Case::of_sequences(vec![first, second])));
        }
    }
    cases
}

/// Each method of the lock while A can reach only some of the servers.
fn during_partitions(mode: Mode) -> impl Iterator<Item = Case> {
    use Operation::{Acquire, Release, Renew};
    [Acquire, Renew, Release]
        .into_iter()
        .flat_map(move |operation| {
            REACHES.map(|reach| Case {
                reach: Some(reach),
                ..Case::of_operation((mode, operation), Vec::new())
            })
        })
}

/// The sequences that run again with one lock object for all acquires.
pub(crate) fn with_kept_objects() -> impl Iterator<Item = Case> {
    let repeated = sequences::all().filter(|sequence| sequence.with_kept_object);
    repeated.map(|sequence| Case::of_sequences(vec![sequence]).with_kept_object())
}

/// The version of `case` with one lock object, if it makes an ordinary release fail. The object
/// must then still be usable for the next acquire.
pub(crate) fn failed_release_with_kept_object(case: &Case) -> Option<Case> {
    let loses_message = |injection: &Injection| {
        ["drop-request", "drop-response"].contains(&injection.disturbance.about().name)
    };
    let is_release = case.operation() == Some((Mode::Exclusive, Operation::Release));

    let fails = case.injections.iter().any(loses_message);
    (is_release && fails && !case.has_history()).then(|| case.with_kept_object())
}

/// The generated cases, except those that the list of a named sequence already covers.
pub(crate) fn generated(lock: &Lock, is_thorough: bool) -> Vec<Case> {
    let named = Vec::from_iter(sequences::all().filter_map(Sequence::list));
    let mut lists = generate::lists(lock, LENGTH + usize::from(is_thorough));
    lists.retain(|list| !named.contains(list));
    let mut cases = Vec::from_iter(lists.into_iter().map(|list| Case {
        is_extra: list.0.len() > LENGTH,
        ..Case::of_list(list)
    }));

    let mut sequels = generate::sequels(lock);
    sequels.retain(|list| named.iter().all(|named| !named.0.starts_with(&list.0)));
    let histories = generate::histories(lock).into_iter();
    let acquires = histories.map(|history| Case::after_history(history, Operation::Acquire));
    let holds = generate::holds(lock).into_iter();
    let releases = holds.map(|history| Case::after_history(history, Operation::Release));
    let recordings = acquires.chain(releases);

    // What has happened to A may also have left its mark on a lock object, which A2 does not share.
    for case in sequels.into_iter().map(Case::of_list).chain(recordings) {
        let can_keep_object = lock.is_reusable && !case.has_second_caller();
        let kept = can_keep_object.then(|| case.with_kept_object());
        cases.push(case);
        cases.extend(kept);
    }
    cases
}

/// The recordings that are worth making once `recording` has taken a new path.
pub(crate) fn extensions(recording: &Case) -> Vec<Case> {
    use Operation::{Acquire, AcquireHeld, Release, Renew, Wait};
    let (Some(history), Some(Acquire)) = (&recording.history, recording.operation) else {
        return Vec::new();
    };

    let of_operation = |operation| Case {
        operation: Some(operation),
        ..recording.clone()
    };
    let mut cases = Vec::from([AcquireHeld, Wait, Renew, Release].map(of_operation));

    let cycle = [Verb::Acquire, Verb::Release].map(|verb| Move::plain(Actor::A, verb));
    cases.extend((!is_search_limit(recording)).then(|| Case {
        history: Some(history.then(&cycle)),
        ..recording.clone()
    }));
    cases
}

/// Whether the history of `recording` is too long to be extended.
pub(crate) fn is_search_limit(recording: &Case) -> bool {
    (recording.history.as_ref()).is_some_and(|history| history.0.len() + 2 > LONGEST_HISTORY)
}

/// The case that `name` spells with a list and further parts, or that must run to discover it. Such
/// a name has the form `kept/LIST` or `[kept/]HISTORY/OPERATION…`.
pub(crate) fn spelt_by(name: &str, lock: &Lock) -> Option<Case> {
    let rest = name.strip_prefix(&format!("{KEPT}/"));
    let mut parts = rest.unwrap_or(name).split('/');
    let list: List = parts.next()?.parse().ok()?;
    list.validate(Some(lock)).ok()?;

    let mut case = match parts.next().map(Operation::of) {
        None => Case::of_list(list),
        Some(Some(operation)) if list.can_precede(operation) => {
            Case::after_history(list, operation)
        }
        Some(_) => return None,
    };
    case.keeps_object = rest.is_some();
    Some(case)
}

/// Whether `id` names a case in which clients race, so that the order of events varies.
pub(crate) fn is_race(id: &str) -> bool {
    race(id).is_some()
}

/// Whether `id` names a race or a list in which an acquire is cancelled.
pub(crate) fn has_cancellation(id: &str) -> bool {
    let mut lists = id.split('/').filter_map(|part| part.parse::<List>().ok());
    lists.any(|list| list.has(|step| step.verb == Verb::Cancel))
        || race(id).is_some_and(|race| race.needs.contains(&Need::Cancellation))
}

/// Whether one of the sequences in the case `id` has `action`, even for a lock without features.
pub(crate) fn performs(id: &str, action: &Action) -> bool {
    let is_part = |sequence: &&Sequence| id.split(['/', '+']).any(|part| part == sequence.name);
    let mut parts = sequences::all().filter(is_part);
    parts.any(|sequence| (sequence.actions)(&Lock::default()).contains(action))
}

fn race(id: &str) -> Option<&'static Sequence> {
    sequences::all().find(|sequence| sequence.is_race && sequence.name == id)
}

/// The steps, which are the sequences that `--thorough` also runs before another step or before a
/// disturbed operation, as in `long-wait+second-name`.
fn steps() -> impl Iterator<Item = &'static Sequence> {
    sequences::all().filter(|sequence| sequence.is_step)
}

/// The words that can appear in case names, apart from modes and request numbers.
pub(crate) fn words() -> impl Iterator<Item = &'static str> + Clone {
    (Operation::ALL.iter().map(|word| word.name()))
        .chain(
            disturbances::ALL
                .iter()
                .flat_map(|d| d.about().name.split('/')),
        )
        .chain(sequences::all().flat_map(|sequence| sequence.name.split('/')))
        .chain(REACHES.map(Reach::name))
        .chain([KEPT])
}

/// `id` with its misspelt words corrected, if it has any.
pub(crate) fn corrected(id: &str) -> Option<String> {
    let correct = |part| fencepost_systems::refusal::nearest(part, words()).unwrap_or(part);
    let parts: Vec<&str> = id.split('/').map(correct).collect();
    Some(parts.join("/")).filter(|corrected| corrected != id)
}

/// `id` with `*` in place of its request number, if it has one.
pub(crate) fn for_any_request(id: &str) -> Option<String> {
    let mut parts: Vec<&str> = id.split('/').collect();
    let number = parts.iter().position(|p| p.parse::<usize>().is_ok())?;
    parts[number] = "*";
    Some(parts.join("/"))
}

/// The cases that disturb the requests of one operation, grouped by whether they run.
#[derive(Default)]
pub(crate) struct Disturbed {
    pub distinct: Vec<Case>,
    /// Cases that repeat another case, and so run only with `--case` or `--thorough`.
    pub duplicates: Vec<Case>,
    /// Cases that cannot run. [`Case::omission`] gives the reason for each.
    pub omitted: Vec<Case>,
}

/// One case for each disturbance of each request in `path`, which `recording` has taken. The cases
/// of the `known` paths already cover the requests with which those begin too.
pub(crate) fn disturbed(recording: &Case, path: &Path, known: &[&Path]) -> Disturbed {
    let Some((_, operation)) = recording.operation() else {
        return Disturbed::default();
    };
    let requests = &without_polls(operation, &path.requests())[..];
    let overlap = path.keeping(requests).overlap(known);

    // A request that a client sends only once in its life, such as `SCRIPT LOAD`, keeps its number.
    // It is ignored when the position of another request is determined.
    let regular = |request: &&RequestId| !request.is_one_time;
    let numbered = (1..).zip(requests).filter(|(_, request)| regular(request));
    let numbers: Vec<usize> = numbered.map(|(number, _)| number).collect();

    let is_write = |request: &RequestId| regular(&request) && looks_like_write(&request.command);

    let mut cases = Disturbed::default();
    for injection in injections(requests) {
        let (number, disturbance) = (injection.number, injection.disturbance);
        let covered = if disturbance.about().depends_on_data {
            overlap.responses
        } else {
            overlap.requests
        };
        if recording.has_history() && number <= covered {
            continue;
        }

        // A kill after a read is a duplicate of the kill before that read. That does not hold if
        // the read is left to the baseline, which runs with the lock in another state. `previous`
        // is therefore `None` if the previous request is covered.
        let previous = requests[covered.min(number - 1)..number - 1].last();
        let position = Position {
            operation,
            is_first: Some(&number) == numbers.first(),
            is_last: Some(&number) == numbers.last(),
            needs_own_case: number > covered && !operation.is_special(),
            earlier_can_get_error: (requests[..number - 1].iter().filter(regular))
                .any(|earlier| earlier.has_error_reply),
            is_read: injection.request.is_read(),
            is_first_write: requests.iter().position(is_write) == Some(number - 1),
            follows_read: previous.filter(regular).is_some_and(RequestId::is_read),
        };
        if !disturbance.applies(&position) {
            continue;
        }

        let omission = omission(&injection);
        let case = Case {
            injections: vec![injection],
            ..recording.clone()
        };
        if omission.is_some() {
            cases.omitted.push(Case { omission, ..case });
        } else if disturbance.is_duplicate(&position) {
            cases.duplicates.push(case);
        } else {
            cases.distinct.push(case);
        }
    }
    cases
}

/// Variants of `case` that first run a step sequence or a short list. There are none unless `case`
/// disturbs a renewal or a release, with a new lock object for each acquire.
pub(crate) fn after_steps(case: &Case, lock: &Lock) -> Vec<Case> {
    if case.keeps_object
        || case.has_history()
        || !matches!(case.operation(), Some((Mode::Exclusive, op)) if !op.acquires())
    {
        return Vec::new();
    }
    let after_step = |step| Case {
        sequences: vec![step],
        ..case.clone()
    };
    let after_list = |list| Case {
        list: Some(list),
        ..case.clone()
    };
    let named: Vec<List> = steps().filter_map(Sequence::list).collect();
    let mut lists = generate::lists(lock, LENGTH - 1);
    lists.retain(|list| list.leaves_holder() && !named.contains(list));
    let after_lists = lists.into_iter().map(after_list);
    steps().map(after_step).chain(after_lists).collect()
}

/// The cases that add a second disturbance to `case`, given the `requests` that followed its first.
/// For example, `release/1/drop-response/1/interleave` delays the retry of a release. There are
/// none unless `case` consists of one disturbance that has `allows_second_fault`.
pub(crate) fn pairs(case: &Case, requests: &[RequestId]) -> Vec<Case> {
    match (case.operation(), &case.injections[..]) {
        (Some((mode, operation)), [first])
            if first.disturbance.about().allows_second_fault
                && case.sequences.is_empty()
                && case.moves().is_none()
                && !case.keeps_object =>
        {
            injections(&without_polls(operation, requests))
                .filter(|second| {
                    second.disturbance.about().can_be_second_fault && omission(second).is_none()
                })
                .map(|second| Case::of_operation((mode, operation), vec![first.clone(), second]))
                .collect()
        }
        _ => Vec::new(),
    }
}

/// The reason why `injection` cannot be applied to its request, or `None` if it can.
fn omission(injection: &Injection) -> Option<&'static str> {
    let request = &injection.request;
    if request.is_one_time {
        Some(ONE_TIME)
    } else if request.occurrence > MOST_OCCURRENCES {
        Some(TOO_OFTEN)
    } else if injection.disturbance.about().needs_error_reply && !request.has_error_reply {
        Some(NO_ERROR_REPLY)
    } else {
        None
    }
}

/// Every combination of one of the `requests` with a disturbance.
fn injections(requests: &[RequestId]) -> impl Iterator<Item = Injection> {
    (1..).zip(requests).flat_map(move |(number, request)| {
        disturbances::ALL.iter().map(move |disturbance| Injection {
            number,
            request: request.clone(),
            disturbance: *disturbance,
        })
    })
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
