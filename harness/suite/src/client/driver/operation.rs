//! Implements the actions that start the lock operation that a case tests, such as a release, and
//! wait for it to end. What the proxy does to its requests in between is in `traffic.rs`.
//!
//! A is the client under test, and B and C are its rivals. A case that disturbs a request has
//! actions such as `Start(Release)`, `Hold`, `Deliver` and `Finish`. `Start` sets a *trap*, which
//! tells A's proxy at which request to stop, and `Hold` waits for that stop. `Finish` collects the
//! operation's requests from the proxy's *capture*, the list of all requests and responses.
//!
//! `case.doubt(round, why)` has the case retried in that round, such as with a longer lease. If the
//! attempt is in that round already, it only adds a note.

use std::time::Duration;

use fencepost_proxy::{Background, RequestId, Scope};
use fencepost_reports::suite::ProofKind;

use super::calls::proved;
use super::case::{ClientCase, Running};
use super::{acquires, calls, leases, probes, releases, traffic, trap};
use crate::client::cases::Path;
use crate::lock::Actor::{A, B, C};
use crate::lock::{Operation, SLACK, Target, Terms};
use crate::workers::now;
use crate::workers::proof::{Proved, Round, Stop, already};
use crate::workers::recorder::{Outcome, Request};

/// The time after a grant, in leases, during which a request does not count as a renewal. A library
/// that renews automatically may first send other requests, such as a watch on its key.
const AFTER_GRANT: f64 = 0.08;

/// The time without a new command, in leases, after which a background operation counts as ended.
const AFTER_LAST_REQUEST: f64 = 0.1;

/// The pause, in leases, between repeated attempts to acquire the lock.
const BETWEEN_TRIES: f64 = 0.05;

const RELEASE_FAILS: &str = "release() ends in an error although nothing disturbs it.";

/// Has client A begin the operation under test, with the proxy's trap set for the next `Hold`.
pub(super) async fn start_operation(
    case: &mut ClientCase,
    operation: Operation,
) -> Result<Proved, Stop> {
    let next_trap = case.traffic.next_trap.as_ref();
    let is_request_known = next_trap.is_some_and(|trap| trap.request.is_some());
    if operation == Operation::Renew && case.lock.facts.self_renewing && !is_request_known {
        case.sleep_until(now() + case.lock.leases(AFTER_GRANT))
            .await?;
    }

    let (first_exchange, closed_before) = {
        let mut capture = case.proxy().capture();
        capture.scope = scope(case, operation);
        (capture.exchanges.len(), capture.closed)
    };

    // `Connect` begins by ending A's outage, because the client may then connect again at once.
    // `restore_traffic` sets the trap before it lets the traffic pass.
    match operation {
        Operation::Connect => drop(traffic::restore_traffic(case)),
        _ => trap::arm(case),
    }

    let key = case.name.clone();
    let call = match operation {
        Operation::Renew => None,
        Operation::Release => Some(case.recorder.send(A, &key, Request::Release)?),
        _ => {
            let wait = operation.wait(&case.lock);
            Some(calls::start_acquire(case, A, &key, Terms::USUAL, wait)?)
        }
    };
    case.running = Some(Running {
        operation,
        call,
        first_exchange,
        earlier_renewals: case.recorder.grants.renewals,
        closed_before,
        was_prolonged: false,
    });

    Ok(already(match call {
        Some(_) => "the call was sent to A",
        None => "A's own timer starts the renewal",
    }))
}

/// Decides which requests belong to the operation. While client A holds the lock, its worker renews
/// it and polls `is_held` in the background.
pub(super) fn scope(case: &ClientCase, operation: Operation) -> Scope {
    let lock = &case.lock;
    let background = match operation {
        Operation::Renew => beside(vec![lock.polls.clone()], &lock.renewal),
        Operation::Reacquire => beside(vec![lock.polls.clone()], &lock.acquire),
        Operation::Release => {
            let tasks = vec![lock.polls.clone(), signatures(&lock.renewal)];
            beside(tasks, &lock.release)
        }
        _ => Background::default(),
    };

    // The names of the locks of one test differ only in the number after their last hyphen.
    let test = case
        .recorder
        .prefix
        .rsplit_once('-')
        .map(|(test, _)| test.into());

    Scope {
        is_handshake: operation == Operation::Connect,
        background,
        prefixes: test.map(|test| (test, case.recorder.prefix.to_string())),
    }
}

/// The background of an operation that sends the requests `own` while these tasks run.
fn beside(tasks: Vec<Vec<String>>, own: &[RequestId]) -> Background {
    Background {
        tasks,
        own: signatures(own),
        has_unknown_task: false,
    }
}

fn signatures(requests: &[RequestId]) -> Vec<String> {
    Vec::from_iter(requests.iter().map(|request| request.signature.clone()))
}

/// Repeats client A's call until it no longer fails. A call on a reset connection may fail
/// without opening a new one.
pub(super) async fn reconnect(case: &mut ClientCase) -> Result<Proved, Stop> {
    let key = case.name.clone();
    let end = now() + case.lock.timeout();

    while let Some(call) = trap::running(case)?.call {
        let outcome =
            |case: &ClientCase| calls::outcome_so_far(case, call, calls::window(case, call));
        let has_stopped = |case: &ClientCase| trap::is_trapped(case) || outcome(case).is_some();
        case.observe(calls::deadline(case, call), has_stopped)
            .await?;

        let has_failed = outcome(case).is_some_and(|outcome| outcome.is_error());
        if !has_failed || case.lock.refuses_with_error || now() >= end {
            break;
        }

        let next_try = now() + case.lock.leases(BETWEEN_TRIES);
        case.observe(next_try, trap::is_trapped).await?;
        let call = calls::start_acquire(case, A, &key, Terms::USUAL, Duration::ZERO)?;
        if let Some(running) = &mut case.running {
            running.call = Some(call);
        }
        if trap::is_trapped(case) {
            break;
        }
    }

    let accepted = case.proxy().capture().accepted;
    Ok(already(format!("A has opened {accepted} connections")))
}

/// The path of the operation since its last disturbance.
fn path_so_far(case: &ClientCase) -> Path {
    case.running.as_ref().map_or(Path::default(), |running| {
        let renews = running.operation == Operation::Renew;
        let capture = case.proxy().capture();
        Path::new(capture.answered_requests(running.first_exchange, renews))
    })
}

/// Has client B release the lock once client A waits for it, unless the proxy stops A first.
pub(super) async fn hand_off(case: &mut ClientCase) -> Result<Proved, Stop> {
    let key = case.name.clone();
    let grant = case.recorder.grants.get(B, &key);
    let is_unreleased = grant.is_some_and(|grant| !grant.has_begun_release);
    let Some(call) = trap::running(case)?.call.filter(|_| is_unreleased) else {
        return Ok(already("B had released the lock"));
    };

    // The result is `Some(None)` if the proxy has stopped A.
    let silence = case.lock.silence();
    let outcome = |case: &ClientCase| {
        if trap::is_trapped(case) {
            return Some(None);
        }
        calls::outcome_so_far(case, call, silence).map(Some)
    };
    let deadline = calls::deadline(case, call);
    let outcome = case.wait(deadline, "A waits", outcome).await?;

    match outcome {
        None => Ok(already("the proxy stopped A before it waited")),
        Some(waiting @ Outcome::Waiting(_)) if case.holds(B) => {
            let Proved(_, released) = releases::release(case, B, &key).await?;
            let text = format!("A {waiting}, and then {released}");
            Ok(Proved(ProofKind::Waiting, text))
        }
        Some(outcome @ Outcome::Returned(_)) if !outcome.is_grant() => {
            let why = "the client does not wait for a lock";
            if case.lock.cannot_wait {
                Err(Stop::OtherPath(why.into()))
            } else {
                Err(Stop::Suspect(why.into()))
            }
        }
        Some(_) => Err(Stop::Missing("B's hold ended before A waited".into())),
    }
}

/// If client B holds the lock, B releases it. Otherwise client C tries to acquire it.
pub(super) async fn release_or_try(case: &mut ClientCase) -> Result<Proved, Stop> {
    if case.holds(B) {
        releases::release(case, B, &case.name.clone()).await
    } else {
        acquires::try_lock(case, C, Target::LOCK, Duration::ZERO).await
    }
}

/// Waits until client A's operation returns or is waiting, and records the requests that it made.
pub(super) async fn finish(case: &mut ClientCase) -> Result<Proved, Stop> {
    let (evidence, has_succeeded) = match trap::running(case)?.call {
        Some(call) => {
            let window = calls::window(case, call);
            let outcome = |case: &ClientCase| trap::end_of(case, call, window);
            let ending = case.wait(calls::deadline(case, call), "A's operation ends", outcome);
            let outcome = ending.await?;
            if outcome.is_grant() {
                require_usable_grant(case)?;
            }

            let is_release = trap::running(case)?.operation == Operation::Release;
            if is_release && case.recorder.faults.is_empty() && outcome.is_error() {
                case.seen.path = path_so_far(case);
                // Only a longer lease can show whether the failed release freed the lock.
                let why = format!("A {outcome} in an undisturbed release");
                case.doubt(Round::LongerLease, why)?;
                case.recorder.notes.push(RELEASE_FAILS.into());
            }

            (proved(A, &outcome), !outcome.is_error())
        }
        None => (finish_renewal(case).await?, true),
    };

    case.seen.path = path_so_far(case);
    if has_succeeded && case.recorder.faults.is_empty() && case.lock.endpoints > 0 {
        complete_recording(case).await?;
    }
    Ok(evidence)
}

/// Adds the requests that an undisturbed release sends after it has returned. Adds a note if
/// the operation sent no request.
async fn complete_recording(case: &mut ClientCase) -> Result<(), Stop> {
    let operation = trap::running(case)?.operation;
    if case.seen.path.is_empty() {
        case.seen.was_silent = !has_traffic(case).await?;
    }

    if operation == Operation::Release {
        await_silence(case).await?;
        case.seen.path = path_so_far(case);
    }

    if case.seen.path.is_empty() {
        let note = format!("`{operation}` sent no request, so none could be disturbed.");
        case.recorder.notes.push(note);
    }
    Ok(())
}

/// Requires that A has some of its lease left after a disturbed acquire. Otherwise A cannot
/// hold and release the lock, which is what reveals the state on the server. A slow client may
/// need a longer lease for that.
fn require_usable_grant(case: &mut ClientCase) -> Result<(), Stop> {
    let running = trap::running(case)?;
    let is_brief = running.operation == Operation::Acquire && !running.was_prolonged;
    let grant = case.recorder.grants.get(A, &case.name);
    let is_spent = grant.is_some_and(|grant| grant.left(now()) <= case.lock.latency);

    if is_brief && is_spent && !case.recorder.faults.is_empty() {
        let why = "A's lease had run out when its acquire returned";
        return case.doubt(Round::LongerLease, why);
    }
    Ok(())
}

/// Whether an operation without requests relies on other traffic. A release may finish in the
/// background or close the connection that has the lock, and a renewal may rest on keepalives.
async fn has_traffic(case: &mut ClientCase) -> Result<bool, Stop> {
    let running = trap::running(case)?;
    let first_exchange = running.first_exchange;
    let closed_before = running.closed_before;
    if running.operation.acquires() {
        return Ok(false);
    }

    let may_close = case.lock.facts.ends_with_connection || !case.lock.facts.lease;
    let has_traffic = |case: &ClientCase| {
        let capture = case.proxy().capture();
        let has_closed = may_close && capture.closed > closed_before;
        let with_keepalives = true;
        has_closed || !capture.requests(first_exchange, with_keepalives).is_empty()
    };
    leases::let_lapse(case, case.lock.lease);
    case.observe(now() + case.lock.lease, has_traffic).await
}

/// Waits for the end of a renewal, which has no call because client A's own timer starts it.
async fn finish_renewal(case: &mut ClientCase) -> Result<Proved, Stop> {
    let earlier_renewals = trap::running(case)?.earlier_renewals;
    let lock = &case.lock;

    // If the worker makes the renewal, it reports the result. If the library makes it, the evidence
    // is the end of its requests, or without a server that A still holds the lock after a lease.
    let text = if !lock.facts.self_renewing {
        let has_ended = |case: &ClientCase| {
            (case.recorder.grants.renewals > earlier_renewals || !case.holds(A)).then_some(())
        };
        let deadline = now() + lock.timeout() + SLACK;

        // After a fault, B keeps trying for the lock until the renewal ends. While A recovers, it
        // may free the lock before it gives up its claim, and only a grant to B would show that.
        while !case.recorder.faults.is_empty() && now() < deadline && !case.holds(B) {
            let next_try = now() + case.lock.leases(BETWEEN_TRIES);
            if case
                .observe(next_try, |case| has_ended(case).is_some())
                .await?
            {
                break;
            }
            acquires::try_once(case, B, Target::LOCK, Duration::ZERO).await?;
        }

        case.wait(deadline, "A's renewal ends", has_ended).await?;
        "A reported the result of its renewal"
    } else if lock.endpoints == 0 {
        return probes::renews(case).await;
    } else {
        await_own_renewal(case).await?;
        "A has sent no new command since"
    };

    if case.holds(A) {
        Ok(Proved(ProofKind::Response, text.into()))
    } else if case.recorder.faults.is_empty() {
        Err(Stop::Missing("A lost the lock before it renewed".into()))
    } else {
        Ok(Proved(ProofKind::Response, "A gave up the lock".into()))
    }
}

/// Waits for a library's automatic renewal. Nothing reports its end, so this waits until the
/// client stops sending requests.
async fn await_own_renewal(case: &mut ClientCase) -> Result<(), Stop> {
    if case.recorder.faults.is_empty() {
        // The wait is a little longer than a lease, within which a renewal must come.
        let has_begun = |case: &ClientCase| !case.holds(A) || !path_so_far(case).is_empty();
        case.observe(now() + case.lock.leases(1.2), has_begun)
            .await?;
    }
    await_silence(case).await
}

/// Waits until client A's operation has sent no new command for a while.
async fn await_silence(case: &mut ClientCase) -> Result<(), Stop> {
    let since = now();
    let first_exchange = trap::running(case)?.first_exchange;
    let window = case.lock.leases(AFTER_LAST_REQUEST) + case.lock.latency / 2;

    let is_silent = |case: &ClientCase| {
        let last = calls::last_new_command(case, A, first_exchange, &case.name);
        (now() >= last.map_or(since, |last| last.max(since)) + window).then_some(())
    };
    let deadline = since + case.lock.timeout() + SLACK;
    case.wait(deadline, "A's requests end", is_silent).await
}

/// Keeps the fault active until the operation has ended, but for no longer than `time`. If the
/// operation has not ended by then, `note` is added to the case's notes.
pub(super) async fn endure(
    case: &mut ClientCase,
    time: Duration,
    note: Option<&String>,
) -> Result<Proved, Stop> {
    let call = trap::running(case)?.call;
    let earlier_renewals = trap::running(case)?.earlier_renewals;
    let has_ended = |case: &ClientCase| match call {
        Some(call) => case.recorder.calls.answer(call).is_some(),
        None => case.recorder.grants.renewals > earlier_renewals || !case.holds(A),
    };

    let end = now() + time;
    let was_over = has_ended(case);
    if !was_over {
        leases::let_lapse(case, time);
    }
    if !case.observe(end, has_ended).await? {
        case.recorder.notes.extend(note.cloned());
        return Ok(Proved(ProofKind::Time, "A reported no result".into()));
    }

    let answer = call.and_then(|call| case.recorder.calls.answer(call).cloned());
    Ok(match answer {
        Some(answer) => proved(A, &Outcome::Returned(answer)),
        None => Proved(ProofKind::Response, "A reported a renewal or a loss".into()),
    })
}
