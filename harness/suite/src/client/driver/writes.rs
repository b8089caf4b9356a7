//! Implements the actions of a test case in which a lock holder writes to the reference store.

use fencepost_reports::suite::ProofKind;
use fencepost_workloads::protocol::Item;

use super::calls;
use super::calls::proved;
use super::case::ClientCase;
use crate::lock::Actor;
use crate::lock::Actor::A;
use crate::workers::proof::{Proved, Stop};
use crate::workers::recorder::{Call, Outcome, Request};

/// Has the actor write its own name. With `is_slow`, the write stops just before the store.
fn start_write(case: &mut ClientCase, actor: Actor, is_slow: bool) -> Result<Call, Stop> {
    let request = Request::Write {
        value: Item::str(&actor.to_string()),
        prev: None,
        name: None,
        is_slow,
    };
    case.recorder.send(actor, &case.name, request)
}

/// Has client A begin a write, and waits until it has stopped just before the reference store.
pub(super) async fn begin_write(case: &mut ClientCase) -> Result<Proved, Stop> {
    let call = start_write(case, A, true)?;

    // The result is `Some(true)` if the write has stopped, and `Some(false)` if it has returned.
    let is_at_point = |case: &ClientCase| {
        let record = &case.recorder.calls[call];
        (record.is_at_point || record.result.is_some()).then_some(record.result.is_none())
    };
    let deadline = calls::deadline(case, call);
    let has_stopped = case
        .wait(deadline, "A stops before its write", is_at_point)
        .await?;

    if has_stopped {
        let text = "A reported that it has stopped";
        Ok(Proved(ProofKind::Response, text.into()))
    } else {
        Err(Stop::Missing("A did not stop before its write".into()))
    }
}

/// Has the actor write to the store, and requires a response that is not an error.
pub(super) async fn write(case: &mut ClientCase, actor: Actor) -> Result<Proved, Stop> {
    let call = start_write(case, actor, false)?;
    let outcome = Outcome::Returned(calls::response(case, call).await?);
    if outcome.is_error() {
        return Err(Stop::Missing(format!("{actor} {outcome} from its write")));
    }
    Ok(proved(actor, &outcome))
}

/// Has client A complete the write that [`begin_write`] stopped.
pub(super) async fn finish_write(case: &mut ClientCase) -> Result<Proved, Stop> {
    let call = case.recorder.continue_write(A);
    let call = call.ok_or_else(|| Stop::Missing("A's write has ended already".into()))?;

    let outcome = Outcome::Returned(calls::response(case, call).await?);
    Ok(proved(A, &outcome))
}
