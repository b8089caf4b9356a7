//! Tells apart the bugs of a run that have the same symptom.
//!
//! Mixed faults overlap and have lasting effects, so a violation among them may belong to any bug.
//! A situation injects one fault into a service that has recovered. If two situations show
//! violations by different mechanisms, such as a restart and a clock jump, the run has two bugs.

use std::collections::BTreeSet;

use fencepost_checker::verdict::Role;
use fencepost_history::FaultName;

use crate::failure::Failure;
use crate::incident::Mechanism;

/// Alike violations, whose fault has been named.
pub(super) struct Candidate {
    pub failure: Failure,
    /// Whether one of them occurred during a situation.
    pub is_scripted: bool,
}

/// Gives the failures their `mechanism`, if the situations have shown more than one. A failure that
/// only joins the finding of another moves to the end, so that it does not lead that finding.
pub(super) fn tell_apart(candidates: Vec<Candidate>) -> Vec<Failure> {
    let shown = Vec::from_iter(candidates.iter().filter_map(|candidate| {
        let mechanism = shown_alone(candidate, &candidates)?;
        Some((candidate.failure.key().kind.name().to_owned(), mechanism))
    }));
    let failures = candidates.into_iter().map(|candidate| candidate.failure);
    if BTreeSet::from_iter(shown.iter().map(|(_, mechanism)| mechanism)).len() < 2 {
        return failures.collect();
    }

    let (mut leading, mut joining) = (Vec::new(), Vec::new());
    for mut failure in failures {
        let symptom = failure.key().kind.name().to_owned();
        let of_symptom = shown.iter().filter(|(own, _)| *own == symptom);
        let bugs = Vec::from_iter(of_symptom.map(|(_, mechanism)| *mechanism));

        let mut evident = of_request(&failure)
            .into_iter()
            .chain(of_faults(failure.faults()));
        let own = evident.find(|mechanism| bugs.contains(mechanism));
        let mechanism = own.or_else(|| likeliest(&failure, &bugs));
        if let Some(incident) = &mut failure.incident {
            incident.mechanism = mechanism;
        }

        if mechanism == own {
            leading.push(failure);
        } else {
            joining.push(failure);
        }
    }
    leading.extend(joining);
    leading
}

/// The mechanism by which a situation has caused this violation, if no other could have.
fn shown_alone(candidate: &Candidate, all: &[Candidate]) -> Option<Mechanism> {
    let failure = &candidate.failure;
    // The fingerprint of a crash already says which bug it is.
    if !candidate.is_scripted || failure.is_crash() {
        return None;
    }

    // A bug that needs no fault can show in every situation, and can look like any other.
    let has_plain_twin = all.iter().map(|other| &other.failure).any(|other| {
        other.key().kind == failure.key().kind
            && other.faults().is_empty()
            && of_request(other).is_none()
    });
    if has_plain_twin {
        return None;
    }

    // After a fault on the servers, any request can look stale.
    let suspects = suspected_kinds(failure);
    let is_request_to_blame =
        failure.faults().is_empty() || suspects.iter().all(|kind| kind.is_on_client());
    match of_request(failure) {
        Some(mechanism) => is_request_to_blame.then_some(mechanism),
        None => of_faults(&suspects).filter(|own| of_faults(failure.faults()) == Some(*own)),
    }
}

/// Which of `bugs` a violation joins if its own evidence points to none of them.
fn likeliest(failure: &Failure, bugs: &[Mechanism]) -> Option<Mechanism> {
    let mut suspected = suspected_kinds(failure).into_iter().map(of_fault);
    let likeliest = suspected.find(|mechanism| bugs.contains(mechanism));
    likeliest.or(bugs.first().copied())
}

fn suspected_kinds(failure: &Failure) -> Vec<FaultName> {
    let suspects = failure.incident.iter().flat_map(|own| &own.suspects);
    suspects.map(|suspect| suspect.kind).collect()
}

/// The mechanism of the stale request that the checker blames, if it blames one.
fn of_request(failure: &Failure) -> Option<Mechanism> {
    match failure.incident.as_ref()?.example.details.operation?.role {
        Role::StaleRelease => Some(Mechanism::StaleRelease),
        Role::StaleRenewal => Some(Mechanism::StaleRenewal),
        _ => None,
    }
}

/// The mechanism that these kinds of fault share. Faults on clients count only if there is none on
/// the servers, because the situations of the servers also kill a holder.
fn of_faults(kinds: &[FaultName]) -> Option<Mechanism> {
    let are_all_on_clients = kinds.iter().all(|kind| kind.is_on_client());
    let mut mechanisms = (kinds.iter())
        .filter(|kind| kind.is_on_client() == are_all_on_clients)
        .map(|kind| of_fault(*kind));

    let first = mechanisms.next()?;
    mechanisms.all(|other| other == first).then_some(first)
}

fn of_fault(kind: FaultName) -> Mechanism {
    match kind {
        FaultName::Clock => Mechanism::Clock,
        FaultName::ClientClock => Mechanism::ClientClock,
        FaultName::Kill | FaultName::PowerCut | FaultName::Disk => Mechanism::Restart,
        _ => Mechanism::Interruption,
    }
}
