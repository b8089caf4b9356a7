//! Finds the failures and the notes in one attempt at a client case. Most failures are violations
//! that the checker has found, and the others show only in the evidence or in the proxy's trace.

use std::path::Path;

use fencepost_checker::checks;
use fencepost_checker::judge::waived_checks;
use fencepost_findings::fingerprint;
use fencepost_history::run::Waiver;
use fencepost_reports::suite::{CLIENT_CRASH, CaseResult, Evidence, Failure, read_trace};

use super::diagnosis::diagnose;
use super::past::Past;
use super::{fixes, idle_limit, stale_response, stray_requests, waste};
use crate::client::cases::plan::is_race;
use crate::engine::excuses;
use crate::engine::ledger::{Attempt, Violation};
use crate::engine::verdict::{self, Checked};
use crate::engine::violations::{self, Description, ViolatedCheck};

/// Builds the attempt at a client case from the checker's verdict and the attempt's folder.
pub(crate) fn examine(checked: Checked<'_>) -> Attempt {
    let note = waiver_note(&checked)
        .or_else(|| checked.late_write_note())
        .or_else(|| note(&checked));
    let mut notes = Vec::from_iter(note.map(String::from));

    let mut violations = violations::find(&checked, describe);
    let (dir, evidence, outcome) = (checked.dir, checked.evidence, checked.outcome);
    let unchecked = unchecked_failure(dir, &outcome, evidence, !violations.is_empty());
    violations.extend(unchecked.map(|failure| Violation {
        result: violations::failed(&outcome, failure, evidence),
        excuse: None,
    }));

    if violations.is_empty() {
        notes.extend(waste::note(dir, &outcome.id));
        notes.extend(idle_limit::note(dir, &outcome.id));
    }
    verdict::conclude(outcome, evidence, violations, notes)
}

/// Diagnoses a violated check, and chooses the fix to suggest.
fn describe(violated: &ViolatedCheck<'_>) -> Description {
    let ViolatedCheck {
        dir,
        run,
        verdict,
        name,
        check,
        lock,
        evidence,
        outcome,
    } = *violated;
    let diagnosis = diagnose(dir, run, verdict, (name, check), outcome);
    let fix = fixes::choose(&diagnosis);

    let mut failure = diagnosis.failure;
    failure.lock = lock.map(Into::into);
    failure.chance = excuses::chance(&failure, check, evidence, is_race(&outcome.id));
    Description { failure, fix }
}

/// Finds a failure of a client case that the checker cannot see: a crash of the client, a late
/// response that it mistook for that of another request, or requests for a released grant.
fn unchecked_failure(
    dir: &Path,
    outcome: &CaseResult,
    evidence: &Evidence,
    has_violations: bool,
) -> Option<Failure> {
    let method = &outcome.method;
    if let Some(crash) = evidence.crash.clone() {
        let output = Vec::from_iter(evidence.crash_output.iter().map(String::as_str));
        let mut failure = Failure::new(CLIENT_CRASH, method, crash.text, crash.time);
        failure.fingerprint = (!output.is_empty()).then(|| fingerprint::of_crash(&output, ""));
        return Some(failure);
    }

    // The trace is searched only for a case that has no other violation.
    if has_violations {
        return None;
    }
    let trace = read_trace(dir).unwrap_or_default();
    stale_response::find(&trace, method)
        .or_else(|| stray_requests::find(&trace, &Past::read(dir, i64::MAX)))
}

/// A note about the first waiver of the case that has let a violation pass.
fn waiver_note(checked: &Checked<'_>) -> Option<&'static str> {
    let mut waivers = checked.run.rules.waivers.iter().copied();
    let used = waivers.find(|waiver| {
        let mut waived = waived_checks(*waiver).iter();
        waived.any(|check| checked.violates(check))
    })?;

    Some(match used {
        Waiver::SynchronisedClocks => {
            "A skewed wall clock broke the lock. The worker promises `synchronised_clocks`, so this is not a failure."
        }
        Waiver::LostState => {
            "The servers forgot a lock or its tokens when they restarted. They do not promise `durable`, so no client can prevent this."
        }
        Waiver::NestedAcquire => {
            "A nested acquire and its release ended the outer hold. That is usual for the lock of a session or an elector, so do not nest it."
        }
        Waiver::PartlyRemoved => {
            "After an operator had ended a hold, the fencing tokens started again, or a late call reported success. That alone is not a failure."
        }
        Waiver::UnnoticedDeletion => {
            "A holder did not notice that an operator had deleted its lock. That is usual on this service, where a client renews only its session, so end the session instead."
        }
        Waiver::NoRenewal => {
            "A holder did not notice that an operator had ended its hold. The lock has no lease, so there is no renewal at which it could."
        }
        // The case then does not apply, and its reason explains why.
        Waiver::GuessedKeys => return None,
        // Only the cases of a store have it.
        Waiver::FailedRequest => return None,
    })
}

/// A note about a violated check that does not fail a client case. The first rule that applies
/// wins.
fn note(checked: &Checked<'_>) -> Option<&'static str> {
    let note = if checked.violates(checks::LEASE_OVERRUN) {
        "A client that was paused past its lease sent a late write, and Fencepost's store rejected its fencing token. That tests the lock's tokens, and no store of yours."
    } else if checked.violates(checks::DOUBLE_HOLDER_LIMIT) {
        "A client that was paused or disconnected still believed that it held the lock after another client had acquired it. No lock can prevent this."
    } else if checked.violates(checks::LOST_EARLY) {
        "A client gave up a lease that was still valid."
    } else if checked.violates(checks::HERD) {
        "A release wakes more than one waiter."
    } else {
        return None;
    };
    Some(note)
}
