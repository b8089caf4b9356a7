//! Runs failed test cases again, and decides whether their failures count.
//!
//! A safety violation, such as two holders, counts at once. Any other failure runs again while no
//! other case does: first in fresh processes, and then after the cases that A's process had served.
//! If it recurs in neither, it still counts, unless a recorded overload can explain it.

use std::sync::Arc;

use fencepost_checker::checks;
use fencepost_reports::suite::{CLIENT_CRASH, CaseResult, CaseStatus};

use super::attempt::{self, Attempt};
use super::context::Context;
use crate::suite::cases::{Case, plan};
use crate::suite::findings::verdict::{self, is_safety};

/// How many cases of one safety finding are tried in search of one that fails alone.
const CANDIDATES: usize = 3;

/// How often a case with a known symptom must fail alone before it counts as a new finding.
const ATTEMPTS: u32 = 3;

const NEEDS_OTHERS: &str = "A failure did not recur when its case ran alone in fresh processes. It needs the other cases' traffic, or rare timing, so its command repeats the whole test.";

/// What happened when a case ran alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alone {
    NotTried,
    /// Its result is from that attempt.
    Confirmed,
    /// Its failure did not recur in fresh processes, but counts.
    NotRepeated,
}

/// Runs the case of `first` again, while no other case may be running. Returns the new attempt if
/// it replaces `first`. `is_established` means that the finding is already confirmed.
pub(super) async fn repeat_alone(
    cx: &Arc<Context>,
    case: &Case,
    first: &mut Attempt,
    is_established: bool,
) -> Option<Attempt> {
    attempt::set_aside(cx, &mut first.result);
    let known = cx.known(&first.result, true);
    let mut again = attempt::run_alone(cx, case, first.round).await;
    // A known bug can fail any case by chance, and a new bug fails its case every time.
    for _ in (1..ATTEMPTS).filter(|_| known.is_some()) {
        if is_alike(&first.result, &again.result) {
            attempt::set_aside(cx, &mut again.result);
            again = attempt::run_alone(cx, case, first.round).await;
        }
    }
    if is_alike(&first.result, &again.result) {
        return Some(again);
    }
    let is_new = known.is_none() && !is_established;
    let may_need_earlier =
        is_new && !first.earlier_cases.is_empty() && !first.has_stale_connections;
    let recurs = |replayed: &CaseResult| is_alike(&first.result, replayed);
    let note = if may_need_earlier && attempt::replay(cx, case, first, recurs).await {
        let earlier: Vec<String> = first.earlier_cases.iter().map(Case::id).collect();
        let earlier = earlier.join(", ");
        format!("A case fails only in a process that has served other cases: {earlier}.")
    } else if let Some(excuse) = excuse(first, &again.result) {
        let (what, folder) = (outcome(&first.result), first.result.folder.as_deref());
        let place = folder.map(|f| format!(" in {f}")).unwrap_or_default();
        again.result.notes.push(format!(
            "An earlier attempt{place} does not count, because {excuse}. It showed this: {what}"
        ));
        return Some(again);
    } else {
        // A race often fails to recur by chance, so its violation is not attributed to a stall.
        if is_safety_violation(&first.result) && !plan::is_race(&first.result.id) {
            verdict::count_stall_as_fault(&cx.dir, &mut first.result);
        }
        NEEDS_OTHERS.into()
    };
    let result = &mut first.result;
    (result.repeat, result.known) = (cx.options.command(&[]), known);
    result.notes.push(note);
    if again.result.failure.is_some() {
        let other = outcome(&again.result);
        (result.notes).push(format!("Alone, the case showed this instead: {other}"));
    }
    None
}

/// The reason to discard the `first` attempt in favour of `again`, in which its result did not
/// recur.
fn excuse(first: &Attempt, again: &CaseResult) -> Option<String> {
    let result = &first.result;
    if is_proof(result) {
        None
    } else if is_safety_violation(again) {
        Some("a safety violation comes first".into())
    } else if result.folder.is_none() {
        Some("its processes did not start".into())
    } else if first.has_stale_connections {
        Some("A's renewals failed before it had replaced the connections that were reset".into())
    } else {
        first.overload.clone()
    }
}

fn outcome(result: &CaseResult) -> &str {
    (result.failure.as_ref()).map_or(&result.reason, |failure| failure.headline())
}

fn is_crash(result: &CaseResult) -> bool {
    (result.failure.as_ref()).is_some_and(|failure| failure.check == CLIENT_CRASH)
}

/// Whether the failure counts without confirmation, because a busy machine cannot cause it.
fn is_proof(result: &CaseResult) -> bool {
    is_safety_violation(result) || is_crash(result)
}

pub(super) fn is_safety_violation(result: &CaseResult) -> bool {
    result.failure.as_ref().is_some_and(|f| is_safety(&f.check))
}

/// Whether the case failed in another method than the one that it tests. A case about that method
/// explains the failure better.
pub(super) fn is_incidental(result: &CaseResult) -> bool {
    (result.failure.as_ref()).is_some_and(|failure| failure.method != result.method)
}

/// Whether an undisturbed acquire, renewal or release hangs, or ends its worker. Every other case
/// would only wait for the same.
pub(super) fn is_fatal(result: &CaseResult) -> bool {
    let hangs = (result.failure.as_ref()).is_some_and(|f| f.check == checks::RETURNS_IN_TIME);
    result.id == result.method && (hangs || is_crash(result) || result.status == CaseStatus::Error)
}

/// Whether a result would keep the test from passing.
pub(super) fn is_bad(result: &CaseResult) -> bool {
    match result.status {
        CaseStatus::Failed => result.known.is_none(),
        CaseStatus::Unknown | CaseStatus::Error => true,
        _ => false,
    }
}

/// Whether the bad result `other` adds nothing to `known`.
pub(super) fn is_alike(known: &CaseResult, other: &CaseResult) -> bool {
    known.status == other.status && (known.failure.is_none() || known.explains(other))
}

/// Turns a failure that a busy machine can cause into an unknown result, unless it belongs to a
/// `confirmed` finding. Only a test that ends early has such failures left.
pub(super) fn discount(result: &mut CaseResult, confirmed: &[CaseResult]) {
    let counts = is_proof(result) || confirmed.iter().any(|c| c.explains(result));
    if result.failure.is_some() && !counts {
        // Without a folder, `fencepost check` does not revive the failure.
        (result.status, result.failure, result.folder) = (CaseStatus::Unknown, None, None);
        result.reason = "it failed beside other cases, and was not repeated alone".into();
    }
}

/// The cases that must run alone. `results` begin with those that explain a bug best. The first
/// case of a finding that is confirmed stands for the rest, and its command repeats the finding.
/// It does not stand for a case with a more serious trigger, which the finding would then claim.
pub(super) fn due(results: &[(&CaseResult, Alone)]) -> Vec<usize> {
    let trigger = |result: &CaseResult| result.failure.as_ref()?.trigger;
    let is_due = |at: &usize| {
        let (result, alone) = results[*at];
        let alike = |wanted: Alone| {
            let earlier = results[..*at].iter().filter(|(_, alone)| *alone == wanted);
            let stands_for =
                |known: &CaseResult| is_alike(known, result) && trigger(known) <= trigger(result);
            earlier.filter(|(known, _)| stands_for(known)).count()
        };
        alone == Alone::NotTried
            && is_bad(result)
            && alike(Alone::Confirmed) == 0
            && alike(Alone::NotRepeated) < CANDIDATES
    };
    (0..results.len()).filter(is_due).collect()
}

#[cfg(test)]
mod tests {
    use fencepost_reports::suite::{Failure, Trigger};

    use super::Alone::*;
    use super::*;
    use crate::suite::findings::verdict::clock_step_note;

    fn failed(check: &str) -> CaseResult {
        let mut result = CaseResult::new("long-hold", String::new(), "renew");
        result.status = CaseStatus::Failed;
        result.failure = Some(Failure::new(check, "renew", String::new(), 0));
        result
    }

    #[test]
    fn only_a_safety_violation_counts_without_confirmation() {
        let status = |check, confirmed: &[CaseResult]| {
            let mut result = failed(check);
            discount(&mut result, confirmed);
            result.status
        };
        let leak = "freed-in-time.leak";
        assert_eq!(status(leak, &[]), CaseStatus::Unknown);
        assert_eq!(status(leak, &[failed(leak)]), CaseStatus::Failed);
        assert_eq!(status("double-holder.client", &[]), CaseStatus::Failed);
    }

    #[test]
    fn a_failure_that_a_clock_step_excuses_stays_in_the_note() {
        let note = clock_step_note("the clock stepped", &failed("double-holder.client"));
        assert!(note.contains("went on holding a lock"), "{note}");
    }

    #[test]
    fn the_most_serious_trigger_of_a_finding_is_confirmed_too() {
        let [ordinary, fault] = [Trigger::OrdinaryUse, Trigger::Fault].map(|trigger| {
            let mut result = failed("double-holder.service");
            result
                .failure
                .iter_mut()
                .for_each(|f| f.trigger = Some(trigger));
            result
        });
        assert_eq!(due(&[(&fault, Confirmed), (&ordinary, NotTried)]), [1]);
        assert!(due(&[(&ordinary, Confirmed), (&fault, NotTried)]).is_empty());
    }

    #[test]
    fn each_finding_is_repeated_until_one_of_its_cases_fails_alone() {
        let (late, twice) = (failed("freed-in-time.leak"), failed("double-holder.client"));
        assert!(is_safety_violation(&twice) && !is_safety_violation(&late));
        let of = [(&late, Confirmed), (&late, NotTried), (&twice, NotTried)];
        assert_eq!(due(&of), [2]);
        let mut of = vec![(&twice, NotRepeated), (&twice, NotTried)];
        assert_eq!(due(&of), [1]);
        of.splice(0..0, [(&twice, NotRepeated); CANDIDATES - 1]);
        assert!(due(&of).is_empty());
    }
}
