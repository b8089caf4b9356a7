//! Implements the actions of a test case in which one client, or every client, releases its locks.

use std::time::Duration;

use super::calls;
use super::calls::proved;
use super::case::ClientCase;
use crate::lock::Actor;
use crate::lock::Actor::A;
use crate::workers::proof::{Proved, Stop, already};
use crate::workers::recorder::{Outcome, Request};

/// Releases one hold. A rival tries again after an error, because the case needs the lock free.
pub(crate) async fn release(
    case: &mut ClientCase,
    actor: Actor,
    key: &str,
) -> Result<Proved, Stop> {
    if let Some(call) = case.recorder.calls.open_of(actor) {
        let outcome = calls::outcome(case, call, calls::window(case, call)).await?;
        if let Outcome::Waiting(_) = outcome {
            return Ok(proved(actor, &outcome));
        }
    }

    let mut evidence = already(format!("{actor} had nothing to release"));
    while case.recorder.grants.owes_release(actor, key) {
        let call = case.recorder.send(actor, key, Request::Release)?;

        // A release that waits for its client's held renewal must not use up the lease.
        let window = match case.traffic.held {
            Some(_) if actor.is_under_test() => Duration::ZERO,
            _ => calls::window(case, call),
        };
        let outcome = calls::outcome(case, call, window).await?;

        evidence = proved(actor, &outcome);
        if !outcome.is_error() || actor.is_under_test() {
            break;
        }
    }
    Ok(evidence)
}

/// Releases all of the actor's holds of this lock, unless the actor is in a call or is gone.
pub(crate) async fn release_fully(
    case: &mut ClientCase,
    actor: Actor,
    key: &str,
) -> Result<(), Stop> {
    while case.recorder.is_idle(actor) && case.recorder.grants.owes_release(actor, key) {
        let call = case.recorder.send(actor, key, Request::Release)?;
        calls::response(case, call).await?;
    }
    Ok(())
}

/// Makes the callback that client A runs under the lock throw, and waits for its call to end.
pub(super) async fn throw(case: &mut ClientCase) -> Result<Proved, Stop> {
    if let Some(client) = case.recorder.client(A) {
        client.process.throw(client.number);
    }
    release(case, A, &case.name.clone()).await
}

/// Has the actor release a grant that it has released before.
pub(super) async fn release_again(case: &mut ClientCase, actor: Actor) -> Result<Proved, Stop> {
    let call = case
        .recorder
        .send(actor, &case.name.clone(), Request::Release)?;
    let outcome = Outcome::Returned(calls::response(case, call).await?);
    Ok(proved(actor, &outcome))
}
