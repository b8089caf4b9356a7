//! Nests an acquire and a release inside a hold of a lock that does not promise `reentrant`.
//!
//! Such a lock may refuse the inner acquire or count it, but the outer hold must last. The history
//! therefore has only the outer hold, and the inner calls appear in the trace. An inner call enters
//! the history only if it does not return, so that the checks can report the hang.

use std::time::Instant;

use fencepost_history::F;
use fencepost_reports::suite::{LineKind, ProofKind, TraceLine};
use fencepost_workloads::protocol::{Acquire, Answer, Hold, Op};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout_at;

use super::calls::proved;
use super::case::ClientCase;
use super::{calls, cleanup, faults};
use crate::lock::Actor::A;
use crate::workers::proof::{Proved, Stop, already};
use crate::workers::recorder::{Outcome, Request};
use crate::workers::{Envelope, Report, now};

const NEW_OBJECT: &str = "A nested acquire used a new connection, so the worker probably makes a \
    lock object for each acquire. To test two acquires on the same lock object too, promise \
    `reusable`.";

const LOST_OUTER_GRANT: &str = "The worker could not release the outer hold after a nested acquire, \
    so the test did not see whether the lock becomes free.";

/// Has client A acquire the lock that it already holds. If that succeeds, A releases the inner
/// hold.
pub(super) async fn nest(case: &mut ClientCase) -> Result<Proved, Stop> {
    let grant = case.recorder.grants.get(A, &case.name);
    let outer = grant.map(|grant| grant.hold.clone());
    let outer = outer.ok_or_else(|| Stop::Missing("A was never granted the lock".into()))?;

    // A library that watches its lock may report the loss before a rival can probe the hold.
    for grant in case.recorder.grants.iter_mut() {
        grant.is_lapsing |= case.lock.facts.self_renewing;
    }

    let acquire = Op::Acquire(Acquire {
        client: outer.client,
        key: outer.key.clone(),
        mode: case.mode,
        ttl_ms: case.lock.ttl.map(|ttl| ttl.as_millis() as u64),
        wait_ms: case.lock.least_wait.as_millis() as u64,
        permits: None,
        unattended: false,
    });
    let began = now();
    let connections = case.proxy().capture().accepted;
    let outcome = call_nested(case, F::Acquire, outer.client, acquire).await?;
    let Outcome::Returned(Answer::Granted(inner)) = outcome else {
        let has_connected = case.proxy().capture().accepted > connections;
        if has_connected && may_keep_objects(case) {
            case.recorder.notes.push(NEW_OBJECT.into());
        }
        return Ok(proved(A, &outcome));
    };

    // Such a grant is no re-entry: the call has waited until the outer lease ran out.
    if !case.lock.can_hold() && now() - began > case.lock.lease / 2 {
        faults::kill(case, A).await?;
        return Err(Stop::OtherPath("a nested acquire() blocks".into()));
    }

    case.seen.has_nested = true;
    let release = Op::Release(Hold {
        owner: inner.owner,
        fence: inner.fence,
        ..outer
    });
    let released = call_nested(case, F::Release, outer.client, release).await?;
    let text = format!("A was granted the lock again, and its release {released}");
    Ok(Proved(ProofKind::Response, text))
}

/// Whether the worker could promise `reusable`, and the lock's connection shows its object.
fn may_keep_objects(case: &ClientCase) -> bool {
    let is_foreign = case
        .servers
        .as_ref()
        .is_some_and(|cluster| cluster.foreign_worker);
    let lock = &case.lock;
    is_foreign && lock.is_bound_to_connection() && !lock.is_reusable && !lock.is_command
}

/// Releases the outer hold. A worker that keeps only its newest grant refuses that. Its process
/// is then replaced, and the case goes on with a new lock.
pub(super) async fn unnest(case: &mut ClientCase) -> Result<Proved, Stop> {
    if !case.seen.has_nested {
        return Ok(already("A had no inner hold"));
    }

    let call = case
        .recorder
        .send(A, &case.name.clone(), Request::Release)?;
    let answer = calls::response(case, call).await?;
    if !matches!(answer, Answer::Fail(_)) {
        return Ok(proved(A, &Outcome::Returned(answer)));
    }

    case.recorder.notes.push(LOST_OUTER_GRANT.into());
    faults::kill(case, A).await?;
    cleanup::release_all(case, None).await?;
    rename(case);
    faults::respawn(case).await
}

/// Sends `op` to client A, and waits for the response on a separate channel, so that the recorder
/// does not see it. A call that does not return in time is added to the history, and is an error.
async fn call_nested(case: &mut ClientCase, f: F, client: u32, op: Op) -> Result<Outcome, Stop> {
    let mut subscriber = case.recorder.subscriber(A);
    let invoked = now();
    let (sender, mut reports) = unbounded_channel();
    subscriber.channel = sender;

    let unrecorded = case.recorder.calls.next_handle();
    let id = case
        .process_of_a()
        .call(&subscriber, unrecorded, op.clone());
    // The channel now closes if the worker exits.
    drop(subscriber);

    let patience = case.lock.timeout() + case.lock.refusal.unwrap_or_default();
    if let Some((at, answer)) = next_answer(&mut reports, invoked + patience).await {
        let outcome = Outcome::Returned(answer);
        let text = format!("{outcome} in a nested {f}()");
        let time = case.recorder.history.time(at);
        let mut line = TraceLine::new(time, A.to_string(), LineKind::Result, text);
        line.invoked = Some(case.recorder.history.time(invoked));
        case.seen.extra_lines.push(line);
        return Ok(outcome);
    }

    case.recorder.absorb();
    let missing = || Stop::Missing(format!("no evidence came that a nested {f}() returns"));
    if !case.recorder.is_usable(A) {
        return Err(missing());
    }
    let call = case.recorder.invoke(A, client, &op).ok_or_else(missing)?;
    case.recorder.calls[call].id = id;

    let deadline = calls::deadline(case, call);
    if next_answer(&mut reports, deadline).await.is_some() {
        // The history cannot show what the call did, so the kill leaves its outcome unknown.
        faults::kill(case, A).await?;
        return Err(Stop::Suspect(format!(
            "a nested {f}() blocks for a long time"
        )));
    }

    case.recorder.absorb();
    Err(missing())
}

/// The response to a call and its time, unless the worker ends or `deadline` passes first.
async fn next_answer(
    reports: &mut UnboundedReceiver<Envelope>,
    deadline: Instant,
) -> Option<(Instant, Answer)> {
    while let Ok(Some((_, at, report))) = timeout_at(deadline.into(), reports.recv()).await {
        if let Report::Answer { answer, .. } = report {
            return Some((at, answer));
        }
    }
    None
}

/// Gives the lock a new name for the following actions.
pub(super) fn rename(case: &mut ClientCase) -> Proved {
    case.name = format!("{}-again", case.name).into();
    already("nobody has used this name")
}
