//! Implements the actions of a test case in which a client acquires, tries, waits for or renews a
//! lock. The actions that release a lock are in `releases.rs`.
//!
//! A is the client under test, and the other clients are its rivals. A *try* is an acquire that
//! does not wait. A lock has *leaked* if it stays taken although no client believes that it holds
//! it. Each action returns the evidence that it took place, or the reason why its case must stop.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{F, Mode, Refusal};
use fencepost_reports::suite::ProofKind;
use fencepost_workloads::protocol::Answer;

use super::calls::proved;
use super::case::ClientCase;
use super::{calls, faults, leases, releases};
use crate::lock::Actor::A;
use crate::lock::{Actor, SLACK, Target, Terms};
use crate::workers::now;
use crate::workers::proof::{Proved, Round, Stop, already};
use crate::workers::recorder::{Call, CallRecord, Fault, Grant, Outcome, Request};
use crate::workers::trace::OTHER;

/// The limit on calls in `FailCalls`. It exceeds the size of a typical connection pool.
const FAILED_CALLS: usize = 100;

const SPENT_BY_WAIT: &str = "The worker counts a lease from the start of its wait, so it gave up a \
    grant that came after a long one. Call `ask.stamp()` just before the request that is granted.";

/// Returns the actor's pending acquire of this lock, or starts a new one. A client first
/// releases any grant of the lock that it has lost, unless `terms` say otherwise.
pub(super) async fn acquiring(
    case: &mut ClientCase,
    actor: Actor,
    key: &Arc<str>,
    terms: Terms,
    wait: Duration,
) -> Result<Call, Stop> {
    if let Some(call) = case.recorder.calls.open_of(actor) {
        if case.recorder.calls[call].f == F::Acquire && case.recorder.calls[call].key == *key {
            return Ok(call);
        }
        calls::response(case, call).await?;
    }

    let is_stale = |grant: &Grant| !grant.is_held() && grant.owes_release();
    while !terms.skips_release && case.recorder.grants.get(actor, key).is_some_and(is_stale) {
        let release = case.recorder.send(actor, key, Request::Release)?;
        calls::response(case, release).await?;
    }

    calls::start_acquire(case, actor, key, terms, wait)
}

/// Acquires a lock that should be free. The first attempt may wait for `wait`. If it fails, the
/// client retries for long enough that the checks can report the lock as stuck.
pub(crate) async fn acquire(
    case: &mut ClientCase,
    actor: Actor,
    key: &Arc<str>,
    terms: Terms,
    mut wait: Duration,
) -> Result<Proved, Stop> {
    let since = now();

    // The client gives up when an attempt that began this long after the first has failed.
    let due = case.lock.expiry() * 2 + SLACK / 2;

    loop {
        let call = acquiring(case, actor, key, terms, wait).await?;
        let outcome = Outcome::Returned(calls::response(case, call).await?);
        if outcome.is_grant() {
            return Ok(proved(actor, &outcome));
        }

        // One refusal after a lease has ended proves that the lock is stuck. Any other failure may
        // be a slow reconnection, so the client gets as much extra time as the longest fault
        // lasted.
        let is_proof = !outcome.is_error()
            && case.mode != Mode::Semaphore
            && case.lock.facts.lease
            && !case.lock.uses_quorum;
        let reconnection = if is_proof {
            Duration::ZERO
        } else {
            faults::longest_fault(case)
        };
        let invoked = case.recorder.calls[call].invoked;
        if invoked > since + due + reconnection {
            if outcome.is_error() && actor.is_under_test() && case.victim.skew.lock().is_some() {
                let why = "the client does not acquire a lock while its clock is wrong";
                return Err(Stop::Suspect(why.into()));
            }
            let why = format!("{actor} could not acquire a free lock, and last {outcome}");
            return Err(Stop::Stuck(why));
        }

        case.sleep_until(invoked + case.lock.lease / 8).await?;
        // Some clients try a lock by waiting for a few milliseconds, which on a busy machine is
        // too short even for a free lock.
        wait = ((now() - since) / 2).min(case.lock.lease / 2);
    }
}

/// Acquires a lock that should be free, and lets the first attempt wait for two leases.
pub(crate) async fn take(
    case: &mut ClientCase,
    actor: Actor,
    target: Target,
) -> Result<Proved, Stop> {
    let key = case.key(target.name);
    let wait = case.lock.leases(2.0);
    acquire(case, actor, &key, target.terms, wait).await
}

/// Acquires the main lock, unless the actor holds it with most of its lease left. The first attempt
/// does not wait, so that a refusal exposes a leak.
pub(super) async fn obtain(case: &mut ClientCase, actor: Actor) -> Result<Proved, Stop> {
    if case.holds(actor) && has_most_of_lease(case, actor) {
        return Ok(already(format!("{actor} held the lock")));
    }

    let key = case.name.clone();
    releases::release_fully(case, actor, &key).await?;

    let since = now();
    match acquire(case, actor, &key, Terms::USUAL, Duration::ZERO).await {
        Ok(granted) if may_have_leaked(case, actor, since) => {
            let why = format!(
                "{actor} got the released lock late, but too soon to tell a leak from a slow handoff"
            );

            // The case is retried with a longer lease, or goes on with a note if it has one
            // already.
            case.doubt(Round::LongerLease, why).map(|()| granted)
        }
        Err(_) if case.traffic.held.is_some() => Err(Stop::OtherPath(format!(
            "{actor} cannot acquire the lock while its request is under way"
        ))),
        Err(Stop::Stuck(why)) => {
            ask_bystander(case, actor).await?;
            Err(Stop::Stuck(why))
        }
        result => result,
    }
}

/// Whether the lock may have leaked: it was released after the last fault, but `actor` was
/// still refused for much of a lease after `since`. A leak ends with the lease, so only an
/// attempt with a longer lease can confirm it.
fn may_have_leaked(case: &ClientCase, actor: Actor, since: Instant) -> bool {
    let is_dead = case.recorder.has_exited(A);
    // A kill is never healed, but the dead holder's lease runs out.
    let end = |fault: &Fault| match fault.ended {
        None if is_dead => Some(fault.began + 2 * case.lock.expiry()),
        ended => ended,
    };

    let calls = &case.recorder.calls;
    let has_released = calls.last_release(&case.name).is_some_and(|call| {
        let is_success =
            matches!(call.result, Some((_, Answer::Released { held })) if held != Some(false));
        let has_ended = |fault: &Fault| end(fault).is_some_and(|end| end < call.invoked);
        is_success && case.recorder.faults.iter().all(has_ended)
    });

    let last_call = calls.last_of(actor).map(|call| &calls[call]);
    let is_late_try = |granted: &CallRecord| granted.invoked > since + case.lock.lease / 4;
    has_released && last_call.is_some_and(is_late_try)
}

/// Has another client try once, to show whether the lock is taken or only `refused` is denied.
async fn ask_bystander(case: &mut ClientCase, refused: Actor) -> Result<(), Stop> {
    let mut rivals = case.rivals().iter().rev().copied();
    let is_bystander =
        |rival: &Actor| rival.worker() != refused.worker() && case.recorder.is_idle(*rival);
    if let Some(bystander) = rivals.find(is_bystander) {
        try_once(case, bystander, Target::LOCK, Duration::ZERO).await?;
    }
    Ok(())
}

/// Has the actor acquire and release every other lock that client A's process has held.
pub(super) async fn obtain_others(case: &mut ClientCase, actor: Actor) -> Result<Proved, Stop> {
    let keys = other_keys(case);
    if keys.is_empty() {
        return Ok(already("A has held no other lock"));
    }

    for key in &keys {
        acquire(case, actor, key, Terms::USUAL, Duration::ZERO).await?;
        releases::release_fully(case, actor, key).await?;
    }

    let text = format!("{actor} was granted {} of them", keys.len());
    Ok(Proved(ProofKind::Response, text))
}

/// The names of the locks, other than the main one, that client A's process has held.
pub(super) fn other_keys(case: &ClientCase) -> Vec<Arc<str>> {
    let is_other = |grant: &&Grant| grant.actor.is_under_test() && grant.hold.key.contains(OTHER);
    let others = case.recorder.grants.iter().filter(is_other);
    others.map(|grant| grant.hold.key.clone()).collect()
}

/// Whether the actor's lease will last for the next few actions.
pub(super) fn has_most_of_lease(case: &ClientCase, actor: Actor) -> bool {
    let grant = case.recorder.grants.get(actor, &case.name);
    case.lock.can_hold() || grant.is_some_and(|grant| grant.left(now()) >= case.lock.leases(0.6))
}

/// Makes one attempt to acquire the lock, which may wait for `wait`.
pub(super) async fn try_once(
    case: &mut ClientCase,
    actor: Actor,
    target: Target,
    wait: Duration,
) -> Result<Outcome, Stop> {
    let key = case.key(target.name);
    let call = acquiring(case, actor, &key, target.terms, wait).await?;

    let window = calls::window(case, call).max(wait + case.lock.silence());
    calls::outcome(case, call, window).await
}

/// Tries for the lock. After an error it tries once more, because an earlier fault may have
/// broken the connection.
pub(super) async fn try_lock(
    case: &mut ClientCase,
    actor: Actor,
    target: Target,
    wait: Duration,
) -> Result<Proved, Stop> {
    let mut outcome = try_once(case, actor, target, wait).await?;
    if outcome.is_error() && !case.lock.refuses_with_error {
        outcome = try_once(case, actor, target, wait).await?;
    }

    if outcome.is_grant() && target.terms.mode.is_some() {
        require_own_hold(case, actor, &case.key(target.name))?;
    }
    Ok(proved(actor, &outcome))
}

/// Waits for the lock for up to `wait`. If the client can only block, an earlier try may have got
/// the lock in the meantime. A second acquire would then wait for the client's own hold.
pub(super) async fn try_for(
    case: &mut ClientCase,
    actor: Actor,
    target: Target,
    wait: Duration,
) -> Result<Proved, Stop> {
    case.recorder.absorb();
    let grant = case.recorder.grants.get(actor, &case.key(target.name));
    if case.lock.refusal.is_none() && grant.is_some_and(Grant::is_held) {
        return Ok(already(format!(
            "an earlier try of {actor} had got the lock"
        )));
    }
    try_lock(case, actor, target, wait).await
}

/// Has client A acquire and release the lock in many rounds. If the client can be refused, A also
/// tries for the lock in each round while B holds it.
pub(super) async fn repeat_calls(case: &mut ClientCase) -> Result<Proved, Stop> {
    const MOST_ROUNDS: usize = 100;

    let key = case.name.clone();
    let end = now() + 3 * SLACK;
    let mut rounds = 0;
    while rounds < MOST_ROUNDS && now() < end {
        obtain(case, A).await?;
        releases::release(case, A, &key).await?;

        if case.lock.refusal.is_some() {
            obtain(case, Actor::B).await?;
            try_lock(case, A, Target::LOCK, Duration::ZERO).await?;
            releases::release(case, Actor::B, &key).await?;
        }
        rounds += 1;
    }

    Ok(Proved(ProofKind::Response, format!("{rounds} rounds")))
}

/// Has each actor start to wait for a held lock, and requires evidence that all of them wait.
pub(super) async fn queue(
    case: &mut ClientCase,
    actors: &[Actor],
    target: Target,
    wait: Duration,
) -> Result<Proved, Stop> {
    let key = case.key(target.name);
    let mut calls = Vec::new();
    for actor in actors {
        calls.push(acquiring(case, *actor, &key, target.terms, wait).await?);
    }
    case.waiters.extend(&calls);

    let mut texts = Vec::new();
    for (actor, call) in actors.iter().zip(calls) {
        match calls::outcome(case, call, case.lock.silence()).await? {
            outcome @ Outcome::Waiting(_) => texts.push(format!("{actor} {outcome}")),
            outcome if outcome.is_grant() => {
                require_own_hold(case, *actor, &key)?;
                return Err(Stop::Missing(format!("{actor} {outcome} before it waited")));
            }
            outcome => {
                return Err(Stop::Suspect(format!(
                    "{actor} {outcome} instead of waiting"
                )));
            }
        }
    }

    Ok(Proved(ProofKind::Waiting, texts.join("; ")))
}

/// Ends the case as not applicable if a caller has re-entered the hold of another caller in its
/// process.
fn require_own_hold(case: &ClientCase, actor: Actor, key: &str) -> Result<(), Stop> {
    let is_neighbour =
        |grant: &Grant| grant.actor != actor && grant.actor.worker() == actor.worker();
    if case.lock.facts.reentrant && case.recorder.grants.holders(key).any(is_neighbour) {
        let why = "the callers in one process share their holds";
        return Err(Stop::NotApplicable(why.into()));
    }
    Ok(())
}

/// The actor's most recent call. It is an error if there is none.
fn last_call(case: &ClientCase, actor: Actor) -> Result<Call, Stop> {
    let call = case.recorder.calls.last_of(actor);
    call.ok_or_else(|| Stop::Missing(format!("{actor} has made no call")))
}

/// Requires that the actor's last call still waits, although it has had time to react.
pub(super) async fn still_waits(case: &mut ClientCase, actor: Actor) -> Result<Proved, Stop> {
    let call = last_call(case, actor)?;
    match calls::outcome(case, call, case.lock.silence()).await? {
        outcome @ Outcome::Waiting(_) => Ok(proved(actor, &outcome)),
        outcome => Err(Stop::Missing(format!("{actor} {outcome} too early"))),
    }
}

/// Requires that the actor's wait ends without a grant.
pub(super) async fn times_out(case: &mut ClientCase, actor: Actor) -> Result<Proved, Stop> {
    let call = last_call(case, actor)?;
    let measured = case.lock.measured.clone();
    let baseline = measured.baseline.wait().await;

    // This outlasts what the check `usable` allows.
    let usual = Duration::from_millis(baseline.handoff_ms + baseline.refusal_ms.unwrap_or(0));
    let record = &case.recorder.calls[call];
    let end = record.invoked + record.wait + 2 * usual + 2 * SLACK;
    let has_returned = |case: &ClientCase| case.recorder.calls.answer(call).is_some();
    case.observe(end, has_returned).await?;

    let answer = case.recorder.calls.answer(call).cloned();
    match answer.map(Outcome::Returned) {
        Some(outcome) if !outcome.is_grant() => Ok(proved(actor, &outcome)),
        _ if case.lock.refusal.is_none() => {
            let why = "the client blocks until the lock is free";
            if case.lock.is_command {
                Err(Stop::NotApplicable(why.into()))
            } else {
                Err(Stop::Suspect(why.into()))
            }
        }
        _ => Err(Stop::Missing(format!("{actor}'s wait did not time out"))),
    }
}

/// Waits until one of the clients that [`queue`] has started is granted the lock.
pub(super) async fn served(case: &mut ClientCase) -> Result<Proved, Stop> {
    let waiters = std::mem::take(&mut case.waiters);
    let deadline = waiters
        .iter()
        .map(|call| calls::deadline(case, *call))
        .max();
    let deadline = deadline.unwrap_or_else(now);

    // The result is `Some(None)` once every wait has ended without a grant.
    let winner = |case: &ClientCase| {
        let calls = &case.recorder.calls;
        let granted = waiters.iter().find(|call| calls.is_granted(**call));
        let have_returned = waiters.iter().all(|call| calls.answer(*call).is_some());
        (granted.is_some() || have_returned).then(|| granted.map(|call| calls[*call].actor))
    };
    let winner = case.wait(deadline, "a waiter is served", winner).await?;

    // Without renewal, the wait may have used up the holder's lease, or the waiter's. Such leases
    // are marked, so that later actions do not require them to be held.
    leases::let_lapse(case, Duration::ZERO);

    // A worker that renews on behalf of its library gives up a grant that has no lease left when it
    // arrives. That grant is marked too, and the user gets advice.
    let is_spent =
        |grant: &&mut Grant| Some(grant.actor) == winner && grant.left(grant.granted).is_zero();
    let is_renewed_by_kit = case.lock.renews && !case.lock.facts.self_renewing;
    let spent = case.recorder.grants.iter_mut().find(is_spent);
    if let Some(grant) = spent.filter(|_| is_renewed_by_kit) {
        grant.is_lapsing = true;
        case.recorder.notes.push(SPENT_BY_WAIT.into());
    }

    let has_time_left = |call: &Call| {
        let record = &case.recorder.calls[*call];
        now() < record.invoked + record.wait
    };
    match winner {
        Some(actor) => Ok(Proved(
            ProofKind::Response,
            format!("{actor} was granted the lock"),
        )),
        None if waiters.iter().any(has_time_left) => Err(Stop::Suspect(
            "the client gives up before its wait ends".into(),
        )),
        None => Err(Stop::Missing("every wait ended without the lock".into())),
    }
}

/// Requires that the actor's pending acquire ends with a grant.
pub(super) async fn granted(case: &mut ClientCase, actor: Actor) -> Result<Proved, Stop> {
    let call = last_call(case, actor)?;
    let outcome = Outcome::Returned(calls::response(case, call).await?);
    if outcome.is_grant() {
        Ok(proved(actor, &outcome))
    } else {
        Err(Stop::Missing(format!("{actor} {outcome}")))
    }
}

/// Tells client A to renew its last grant, and returns the response.
pub(crate) async fn request_renewal(case: &mut ClientCase) -> Result<Answer, Stop> {
    let renew = Request::Renew { ttl: case.lock.ttl };
    let call = case.recorder.send(A, &case.name, renew)?;
    calls::response(case, call).await
}

/// Has client A renew its last grant. If the library renews automatically, this waits for half a
/// lease instead.
pub(super) async fn renew(case: &mut ClientCase) -> Result<Proved, Stop> {
    if case.lock.facts.self_renewing {
        return leases::sleep(case, case.lock.lease / 2).await;
    }

    match request_renewal(case).await? {
        Answer::Fail(why) if !Refusal::NotHeld.is(&why) => Err(Stop::NotApplicable(
            "the worker does not renew on request".into(),
        )),
        answer => Ok(proved(A, &Outcome::Returned(answer))),
    }
}

/// Has client A make calls that cannot reach a server, each for a different lock. If a call
/// blocks until the servers return, no further call is made.
pub(super) async fn fail_calls(case: &mut ClientCase) -> Result<Proved, Stop> {
    let end = now() + case.lock.leases(2.0);
    let mut returned = 0;
    while returned < FAILED_CALLS && now() < end {
        let key = case.other_key(returned + 1);
        let call = calls::start_acquire(case, A, &key, Terms::USUAL, Duration::ZERO)?;
        let has_returned = |case: &ClientCase| case.recorder.calls.answer(call).is_some();
        returned += usize::from(case.observe(end, has_returned).await?);
    }

    let text = format!("{returned} calls returned");
    Ok(Proved(ProofKind::Response, text))
}

/// Has client A acquire other locks, until it holds `count` of them or is refused.
pub(super) async fn acquire_many(case: &mut ClientCase, count: usize) -> Result<Proved, Stop> {
    let mut held = 0;
    while held < count {
        let key = case.other_key(held + 1);
        let call = acquiring(case, A, &key, Terms::USUAL, case.lock.leases(2.0)).await?;
        if !matches!(calls::response(case, call).await?, Answer::Granted(_)) {
            break;
        }
        held += 1;
    }

    if held == 0 {
        return Err(Stop::Suspect("a client can hold only one lock".into()));
    }
    // A server may limit a client's connections or sessions.
    if held < count {
        let note = format!("A client could hold only {held} further locks at once.");
        case.recorder.notes.push(note);
    }

    // Any lease that is not renewed may expire from here on.
    leases::let_lapse(case, Duration::MAX);
    let text = format!("A was granted {held} locks");
    Ok(Proved(ProofKind::Response, text))
}
