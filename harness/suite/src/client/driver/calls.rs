//! Sends a lock call, such as an acquire, to one client of a test case, and finds out whether the
//! call has returned or is blocked. A blocked client often reports nothing, so blocking is also
//! inferred from how long the client has sent no new command.
//!
//! A is the client under test, and the other clients are its rivals. A call is *open* until it
//! returns. A proxy's *capture* is the list of the *exchanges* that it has seen, each a request
//! with its response.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use fencepost_history::{F, Mode};
use fencepost_proxy::{Exchange, Purpose, RequestId};
use fencepost_reports::suite::ProofKind;
use fencepost_workloads::protocol::Answer;

use super::case::ClientCase;
use crate::lock::{Actor, LONG_LEASE, SLACK, Terms};
use crate::workers::proof::{Proved, Stop};
use crate::workers::recorder::{Call, Outcome, Request};
use crate::workers::{now, patience};

/// Turns the outcome of a client's call into the evidence for an action.
pub(super) fn proved(actor: Actor, outcome: &Outcome) -> Proved {
    let kind = match outcome {
        Outcome::Returned(_) => ProofKind::Response,
        Outcome::Waiting(_) => ProofKind::Waiting,
    };
    Proved(kind, format!("{actor} {outcome}"))
}

/// Starts an acquire. If the case tests the shared mode, the rivals request the exclusive mode
/// unless `terms` names one.
pub(crate) fn start_acquire(
    case: &mut ClientCase,
    actor: Actor,
    key: &str,
    terms: Terms,
    wait: Duration,
) -> Result<Call, Stop> {
    let is_writer = case.mode == Mode::Shared && !actor.is_under_test();
    let default_mode = if is_writer {
        Mode::Exclusive
    } else {
        case.mode
    };
    let mode = terms.mode.unwrap_or(default_mode);

    let leases = if terms.is_long { LONG_LEASE } else { 1 };
    let wait = if case.lock.cannot_wait {
        Duration::ZERO
    } else {
        wait.max(least_wait(case, key))
    };

    case.recorder
        .send(actor, key, Request::Acquire { mode, leases, wait })
}

/// The shortest wait in which an acquire can get this lock, if no client holds it. After a fault
/// the lock may be abandoned, and some locks then expire only for a waiter that watches a whole
/// lease.
fn least_wait(case: &ClientCase, key: &str) -> Duration {
    let follows_fault = !case.recorder.faults.is_empty() && !case.has_active_fault();
    let may_be_abandoned = follows_fault && case.recorder.grants.holders(key).next().is_none();
    let takeover_wait = case.lock.takeover_wait().filter(|_| may_be_abandoned);
    takeover_wait.unwrap_or(case.lock.least_wait)
}

/// The time after which a call counts as hung. It allows for the call's wait, its retries after
/// timeouts, and the lease of the last holder that blocked it.
pub(super) fn deadline(case: &ClientCase, call: Call) -> Instant {
    let record = &case.recorder.calls[call];
    let lock = &case.lock;
    let last_reason_to_wait = (record.invoked + record.wait).max(case.recorder.last_wake_event);
    last_reason_to_wait + 3 * lock.timeout() + lock.expiry() + SLACK
}

/// Describes the return of a call, for the error message of a wait.
fn describe_return(case: &ClientCase, call: Call) -> String {
    let record = &case.recorder.calls[call];
    format!("{}() of {} returns", record.f, record.actor)
}

/// Waits for the call's response until its [`deadline`].
pub(crate) async fn response(case: &mut ClientCase, call: Call) -> Result<Answer, Stop> {
    let answer = |case: &ClientCase| case.recorder.calls.answer(call).cloned();
    case.wait(deadline(case, call), describe_return(case, call), answer)
        .await
}

/// The call's response, or the evidence that it has been waiting for `window`.
pub(crate) async fn outcome(
    case: &mut ClientCase,
    call: Call,
    window: Duration,
) -> Result<Outcome, Stop> {
    let outcome = |case: &ClientCase| outcome_so_far(case, call, window);
    case.wait(
        deadline(case, call) + window,
        describe_return(case, call),
        outcome,
    )
    .await
}

/// Like [`outcome`], but returns `None` instead of waiting.
pub(super) fn outcome_so_far(case: &ClientCase, call: Call, window: Duration) -> Option<Outcome> {
    match case.recorder.calls.answer(call) {
        Some(answer) => Some(Outcome::Returned(answer.clone())),
        None => waiting(case, call, window).map(Outcome::Waiting),
    }
}

/// How long the client must send no new request before its call counts as waiting. The time is
/// longer for a call that should not block, so that a busy machine is not mistaken for a wait.
pub(super) fn window(case: &ClientCase, call: Call) -> Duration {
    let record = &case.recorder.calls[call];
    let lock = &case.lock;

    // A call with a long wait is expected to block.
    if record.wait > lock.lease {
        return lock.silence();
    }

    // So is any acquire of a client that blocks instead of being refused.
    let blocks_if_held = lock.refusal.is_none();
    if blocks_if_held && record.f == F::Acquire {
        return record.wait + lock.silence();
    }

    // Any other call should return, and gets half a lease more than it usually takes.
    let usual_time = lock.refusal.unwrap_or(lock.latency);
    record.wait + lock.lease / 2 + usual_time
}

/// The evidence that an open call waits for something, if there is any yet.
fn waiting(case: &ClientCase, call: Call, window: Duration) -> Option<&'static str> {
    let record = &case.recorder.calls[call];

    // Only an acquire can wait, unless a fault is holding the call up.
    if record.f != F::Acquire && !case.has_active_fault() {
        return None;
    }

    // A rival's own report counts, unless something that it might react to, such as a release, has
    // happened since the call began.
    let is_undisturbed = record.invoked >= case.recorder.last_wake_event;
    if record.is_queued && is_undisturbed && !record.actor.is_under_test() {
        return Some("reported that it is queued");
    }

    // A client that has sent requests waits if it then sends no new command for `window`.
    let since = record.invoked.max(case.recorder.last_wake_event);
    if let Some(last_command) =
        last_new_command(case, record.actor, record.first_exchange, &record.key)
    {
        let is_silent = now() >= since.max(last_command) + window;
        return is_silent.then_some("sent its requests, and has not returned");
    }

    let silence = silence_without_request(case, call, window)?;
    (now() >= since + silence).then_some("has not returned, and sent no request")
}

/// How long a call that has sent no request must stay silent before it counts as waiting. Returns
/// `None` if the call has no reason to wait without a request, so that no silence is enough.
fn silence_without_request(case: &ClientCase, call: Call, window: Duration) -> Option<Duration> {
    let record = &case.recorder.calls[call];
    let has_read_call = case.recorder.has_read(record.actor, record.invoked);

    if may_wait_locally(case, call) {
        // A ping shows that the worker has read the call. No request shows that the call has got
        // any further, so the silence must be longer than `window`.
        if has_read_call {
            return Some(window + case.lock.silence());
        }
        // A worker with one thread cannot respond to pings during a call. It may be blocked or only
        // slow to read the call, so it gets several windows.
        return Some(4 * window);
    }

    // After any fault, the process under test may wait without a request. For example, a waiter may
    // have nothing to send again after a reset. It gets the client's timeout to send something.
    if record.actor.is_under_test() && !case.recorder.faults.is_empty() {
        return Some(case.lock.timeout());
    }
    None
}

/// Whether the call may have to wait before the proxy sees a request of it. That is so if there is
/// no server, if the proxy is disturbing the caller's traffic, or if another client in the same
/// process holds the lock or is in a call.
fn may_wait_locally(case: &ClientCase, call: Call) -> bool {
    let record = &case.recorder.calls[call];
    let is_neighbour =
        |actor: Actor| actor != record.actor && actor.worker() == record.actor.worker();
    let mut holders = case.recorder.grants.holders(&record.key);
    let mut open = case.recorder.calls.open();

    case.lock.endpoints == 0
        || (record.actor.is_under_test() && case.traffic.fault.is_some())
        || holders.any(|grant| is_neighbour(grant.actor))
        || open.any(|other| is_neighbour(case.recorder.calls[other].actor))
}

/// The time of the actor's latest progress, counting from the index `first_exchange` of its proxy's
/// capture. Only the first use of each command on each server is progress, because a waiter may
/// poll. Its time is that of the response, or that of the request if no response was delivered.
///
/// For example, after `SET`, `GET`, `SET`, `GET`, this is when the first `GET` got its response.
pub(super) fn last_new_command(
    case: &ClientCase,
    actor: Actor,
    first_exchange: usize,
    key: &str,
) -> Option<Instant> {
    let process = case.recorder.process(actor)?;
    // A rival's process may also send the requests of other cases. The key tells them apart, if
    // requests contain it.
    let must_contain_key =
        case.lock.requests_contain_key && !actor.is_under_test() && !process.is_private();

    let capture = process.proxy().capture();
    let mut commands = HashSet::new();
    let mut is_new = |exchange: &&Exchange| {
        exchange.request.as_ref().is_some_and(|request| {
            request.purpose == Purpose::Operation
                && (!must_contain_key || request.text.contains(key))
                && commands.insert((exchange.server, request.command.clone()))
        })
    };
    let new = capture.exchanges[first_exchange..]
        .iter()
        .filter(|exchange| is_new(exchange));
    new.map(|exchange| exchange.delivered.unwrap_or(exchange.seen))
        .max()
}

/// Client A's distinct requests, except keepalives, from the index `first_exchange` of its proxy's
/// capture.
pub(crate) fn requests_since(case: &ClientCase, first_exchange: usize) -> Vec<RequestId> {
    let with_keepalives = false;
    case.proxy()
        .capture()
        .requests(first_exchange, with_keepalives)
}

/// Describes a worker's failure, if any. If client A is stuck in a call, this first pings its
/// worker to learn whether only the call hangs or the whole process does.
pub(crate) async fn diagnose_worker(case: &mut ClientCase) -> Option<String> {
    if case.recorder.calls.open_of(Actor::A).is_some() {
        return synchronise(case, Actor::A, now())
            .await
            .err()
            .map(|stop| stop.to_string());
    }
    case.recorder.failure.clone()
}

/// Waits until every open call has either returned or is known to be blocked.
pub(super) async fn settle(case: &mut ClientCase) -> Result<(), Stop> {
    loop {
        let is_unsettled = |call: &Call| waiting(case, *call, window(case, *call)).is_none();
        let Some(call) = case.recorder.calls.open().find(is_unsettled) else {
            return Ok(());
        };
        outcome(case, call, window(case, call)).await?;
    }
}

/// Waits until the actor's worker has read everything that was sent to it before `time`, and
/// has since reported which locks it holds.
pub(crate) async fn synchronise(
    case: &mut ClientCase,
    actor: Actor,
    time: Instant,
) -> Result<(), Stop> {
    case.recorder.absorb();
    if let Some(process) = case.recorder.process(actor) {
        process.ping();
    }

    // By then a worker that ignores pings has been ended as frozen.
    let deadline = now() + patience(case.lock.timeout()) + SLACK;
    let has_read = |case: &ClientCase| case.recorder.has_read(actor, time).then_some(());
    case.wait(deadline, format!("{actor} responds to pings"), has_read)
        .await
}
