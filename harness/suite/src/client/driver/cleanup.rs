//! Brings a client case back to a known state: every call has returned, and either nobody or only
//! A, the client under test, holds the lock.

use std::sync::Arc;

use fencepost_history::Mode;
use fencepost_reports::suite::ProofKind;

use super::case::ClientCase;
use super::{acquires, calls, leases, probes};
use crate::lock::Actor::{A, A2, D};
use crate::lock::{Actor, SLACK, Target};
use crate::workers::now;
use crate::workers::proof::{Proved, Stop, already};
use crate::workers::recorder::{Call, Grant, Outcome, RELEASE_ATTEMPTS, Request};

const REPEATED: &str =
    "After a release had failed, the lock stayed taken until the client called release() again.";

/// Waits for all calls to end, and releases every grant (of the lock `only`, if given), even
/// lost ones. Client A releases last, so that a buggy release fails only the cases about it.
pub(crate) async fn release_all(
    case: &mut ClientCase,
    only: Option<Arc<str>>,
) -> Result<Proved, Stop> {
    let actors: Vec<Actor> = case.rivals().iter().chain(&[D, A2, A]).copied().collect();
    loop {
        case.recorder.absorb();

        let is_owed = |grant: &&Grant| {
            let is_meant = only.as_ref().is_none_or(|key| *key == grant.hold.key);
            is_meant && grant.owes_release() && case.recorder.is_idle(grant.actor)
        };
        let owed = |actor: &Actor| {
            let mut grants = case.recorder.grants.iter().filter(is_owed);
            let grant = grants.find(|grant| grant.actor == *actor)?;
            Some((grant.actor, grant.hold.key.clone()))
        };
        if let Some((actor, key)) = actors.iter().find_map(owed) {
            let call = case.recorder.send(actor, &key, Request::Release)?;
            calls::response(case, call).await?;
            continue;
        }

        let failed = (case.recorder.grants.iter())
            .find(|grant| grant.failed_release.is_some() && case.recorder.is_idle(grant.actor));
        if let Some(failed) = failed.cloned() {
            outlive_failed_release(case, failed).await?;
            continue;
        }

        // An open acquire may still be granted, so the loop starts again when any call returns.
        let open: Vec<Call> = case.recorder.calls.open().collect();
        let Some(deadline) = open.iter().map(|call| calls::deadline(case, *call)).max() else {
            let text = "every call has returned, and nobody has a grant left";
            return Ok(Proved(ProofKind::Response, text.into()));
        };
        let returned = |case: &ClientCase| {
            open.iter()
                .find_map(|call| case.recorder.calls.answer(*call).map(drop))
        };
        case.wait(deadline, "every call returns", returned).await?;
    }
}

/// Tests whether a lock becomes free after its release failed. Applications do not retry a
/// release, so a rival first tries for as long as the checks allow. Only then is it retried.
async fn outlive_failed_release(case: &mut ClientCase, failed: Grant) -> Result<(), Stop> {
    let actor = failed.actor;
    let key = failed.hold.key;
    let since = failed.failed_release.unwrap_or_else(now);
    if let Some(grant) = case.recorder.grants.get_mut(actor, &key) {
        grant.failed_release = None;
    }

    // A shared lock or a semaphore can have a later holder although this hold has not ended.
    let granted = failed.granted;
    let is_successor = |grant: &Grant| grant.hold.key == key && grant.granted > granted;
    if case.mode == Mode::Exclusive && case.recorder.grants.iter().any(is_successor) {
        return Ok(());
    }

    let faults = case.recorder.faults.iter();
    let healed = faults.filter_map(|fault| fault.ended).max();
    let allowed = leases::longest_lease(case).max(case.lock.expiry() * 2) + SLACK / 2;
    let end = healed.map_or(since, |healed| healed.max(since)) + allowed;

    let rival = probes::prober(case, &key)?;
    let outcome = probes::pursue(case, rival, key.clone(), end).await?;
    if outcome.is_grant() {
        return Ok(());
    }

    for _ in 1..RELEASE_ATTEMPTS {
        let call = case.recorder.send(actor, &key, Request::Release)?;
        if !Outcome::Returned(calls::response(case, call).await?).is_error() {
            case.recorder.notes.push(REPEATED.into());
            break;
        }
    }
    Ok(())
}

/// Ensures that client A holds the lock with most of its lease left. If A does not, all clients
/// release the lock and A acquires it again.
pub(super) async fn regain(case: &mut ClientCase) -> Result<Proved, Stop> {
    if case.holds(A) && acquires::has_most_of_lease(case, A) {
        return Ok(already("A held the lock"));
    }

    release_all(case, Some(case.name.clone())).await?;
    acquires::take(case, A, Target::LOCK).await
}
