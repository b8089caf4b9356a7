//! The main loop of a test case. It passes each action to the function that implements it, and
//! records the evidence that the action took place. It also warms up the client's connections
//! before the case, and releases the remaining locks afterwards.
//!
//! A is the client under test. A *step* is the entry for one action in the case's evidence. It ends
//! with a proof, or with a *gap* that says why there is none. The *ending* is the list of actions
//! that is appended to every case, which uses the lock again to expose bad state. A *trap* tells
//! A's proxy at which request to stop.

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::{Mode, names};
use fencepost_proxy::Scope;
use fencepost_reports::suite::{GapKind, Proof, ProofKind, Trigger};
use fencepost_workloads::protocol::Answer;

use super::case::ClientCase;
use super::{
    acquires, age, calls, cleanup, faults, hang, leases, nested, operation, operator, probes,
    races, releases, traffic, writes,
};
use crate::lock::{Action, Actor, Terms};
use crate::workers::now;
use crate::workers::proof::{Proved, Round, Stop, already};
use crate::workers::recorder::Call;

/// Has a client of A's process use another lock once, so that its connections and sessions
/// exist before the case, even if an earlier case has reset them.
pub(crate) async fn warm_up(case: &mut ClientCase, actor: Actor) -> Result<(), Stop> {
    // Kubernetes allows no capitals in a name.
    let suffix = actor.to_string().to_lowercase();
    let key: Arc<str> = format!("{}{}-{suffix}", case.recorder.prefix, Scope::WARM_UP).into();
    let step = case
        .recorder
        .plan([format!("{actor} acquires and releases another lock")]);

    let wait = case.lock.leases(2.0);
    case.seen.trace_from = 0;
    let mut result = acquires::acquire(case, actor, &key, Terms::USUAL, wait).await;
    if result.is_ok() {
        result = releases::release_fully(case, actor, &key).await.and(result);
    }
    conclude(case, step, result)?;

    // A warm-up that did not go well belongs in the trace.
    let last_call = case.recorder.calls.last_of(actor);
    let released = last_call.and_then(|call| case.recorder.calls.answer(call));
    if matches!(released, Some(Answer::Released { held }) if *held != Some(false)) {
        case.seen.trace_from = case.recorder.time();
    }
    Ok(())
}

/// Runs the actions up to the first one whose evidence is missing.
pub(crate) async fn run(case: &mut ClientCase, actions: &[Action]) -> Result<(), Stop> {
    if case.lock.may_need_watching && actions.iter().any(|action| action.trigger().is_some()) {
        case.lock.measured.needs_watching.wait().await;
    }

    let first = case.recorder.plan(actions.iter().map(Action::to_string));
    for (nth, action) in actions.iter().enumerate() {
        // The trap of a `Hold` must be set before the action that lets client A send its request.
        let mut later = actions[nth + 1..].iter();
        let next = later.find(|action| matches!(action, Action::Hold(_) | Action::Start(_)));
        case.traffic.next_trap = match next {
            Some(Action::Hold(trap)) => Some(trap.clone()),
            _ => None,
        };

        if let Err(stop) = step(case, first + nth, action).await {
            end_faults(case);
            return Err(stop);
        }
    }
    Ok(())
}

/// Runs the actions that close every case. It continues if one lacks evidence, because a broken
/// lock can be the cause, and the later actions then prove that.
pub(crate) async fn run_ending(case: &mut ClientCase, actions: &[Action]) {
    let first = case.recorder.plan(actions.iter().map(Action::to_string));
    case.recorder.evidence.ending.get_or_insert(first);

    for (nth, action) in actions.iter().enumerate() {
        let result = step(case, first + nth, action).await;
        if matches!(result, Err(Stop::Stuck(_))) || has_hung_call(case) {
            return;
        }
    }
}

/// Whether any open call is past its deadline.
pub(crate) fn has_hung_call(case: &ClientCase) -> bool {
    let mut calls = case.recorder.calls.open();
    calls.any(|call| now() >= calls::deadline(case, call))
}

/// Performs an action, and records it in the evidence at the position `step`.
async fn step(case: &mut ClientCase, step: usize, action: &Action) -> Result<(), Stop> {
    case.recorder.absorb();

    // The trigger is the kind of fault to which a failure in this step is attributed. A release
    // that has been held back for a whole lease counts as an expired lease.
    let expiry = traffic::holds_release_past_lease(case).then_some(Trigger::ExpiredLease);
    case.recorder.evidence.steps[step].trigger = action.trigger().max(expiry);
    case.recorder.begin_step(step);

    let result = Box::pin(perform(case, action)).await;
    conclude(case, step, result)
}

/// Records the proof of a step, or the gap that it leaves. The error of a failed step is passed on.
pub(super) fn conclude(
    case: &mut ClientCase,
    step: usize,
    result: Result<Proved, Stop>,
) -> Result<(), Stop> {
    let stop = match result {
        Ok(proof) => {
            case.recorder.prove_step(step, proof);
            return Ok(());
        }
        Err(stop) => stop,
    };

    // If the client behaves differently than the case requires, that first counts as missing
    // evidence, so that the case is retried. If it happens in a retry, it is final, except in a
    // plain acquire, renew or release.
    let kind = match stop {
        Stop::NotApplicable(_) => GapKind::Impossible,
        Stop::Unsupported(_) => GapKind::Unsupported,
        Stop::OtherPath(_) if case.attempt.round > Round::First && !case.attempt.is_essential => {
            GapKind::Impossible
        }
        Stop::Suspect(_) if case.attempt.round > Round::First && !case.attempt.is_essential => {
            GapKind::Suspect
        }

        // The retry must be in at least this round, such as the one with a longer lease.
        Stop::Doubt(round, _) => {
            case.attempt.settling_round = case.attempt.settling_round.max(round);
            GapKind::Missing
        }
        Stop::Suspect(_) | Stop::OtherPath(_) | Stop::Missing(_) => GapKind::Missing,
        Stop::Stuck(_) => GapKind::Stuck,
    };

    case.recorder.add_gap(kind, &stop);
    Err(stop)
}

/// Passes an action to the function that implements it.
async fn perform(case: &mut ClientCase, action: &Action) -> Result<Proved, Stop> {
    match action {
        Action::Acquire(actor, target) => acquires::take(case, *actor, *target).await,
        Action::Obtain(actor) => acquires::obtain(case, *actor).await,
        Action::ObtainOthers(actor) => acquires::obtain_others(case, *actor).await,
        Action::Regain => cleanup::regain(case).await,
        Action::Try(actor, target) => {
            acquires::try_lock(case, *actor, *target, Duration::ZERO).await
        }
        Action::TryFor(actor, target, wait) => {
            acquires::try_for(case, *actor, *target, *wait).await
        }
        Action::Inspect(actor) => probes::inspect(case, *actor).await,
        Action::Wait(actors, target, wait) => acquires::queue(case, actors, *target, *wait).await,
        Action::StillWaits(actor) => acquires::still_waits(case, *actor).await,
        Action::TimesOut(actor) => acquires::times_out(case, *actor).await,
        Action::Served => acquires::served(case).await,
        Action::Granted(actor) => acquires::granted(case, *actor).await,
        Action::Release(actor, name) => releases::release(case, *actor, &case.key(*name)).await,
        Action::ReleaseAgain(actor) => releases::release_again(case, *actor).await,
        Action::Nest => nested::nest(case).await,
        Action::Unnest => nested::unnest(case).await,
        Action::Throw => releases::throw(case).await,
        Action::Free => cleanup::release_all(case, Some(case.name.clone())).await,
        Action::ReleaseAll => cleanup::release_all(case, None).await,
        Action::Renew => acquires::renew(case).await,
        Action::Renews => probes::renews(case).await,
        Action::Holds(actor, name) => probes::still_holds(case, *actor, &case.key(*name)).await,
        Action::SkipUnlessHolds(actor, why) => require_hold(case, *actor, why),
        Action::ExpectsHolder(actor, why) => {
            require_hold(case, *actor, why).map_err(|stop| Stop::Suspect(stop.to_string()))
        }
        Action::NoteUnlessHeld(note) => Ok(note_unless_held(case, note)),
        Action::Probe => probes::probe(case).await,
        Action::Contest(time) => probes::contest(case, *time).await,
        Action::TakeOver(actor) => probes::take_over(case, *actor).await,
        Action::Notice => probes::notice(case).await,
        Action::Keep => probes::keep(case).await,
        Action::Sleep(time) => leases::sleep(case, *time).await,
        Action::Outlast => probes::outlast(case).await,
        Action::Expire => probes::expire(case).await,
        Action::Recover => probes::recover(case).await,
        Action::Start(operation) => operation::start_operation(case, *operation).await,
        Action::HandOff => operation::hand_off(case).await,
        Action::Reconnect => operation::reconnect(case).await,
        Action::GiveUp(time) => traffic::await_timeout(case, *time).await,
        Action::FailCalls => acquires::fail_calls(case).await,
        Action::Finish => operation::finish(case).await,
        Action::FinishWithin { limit, note } => {
            operation::endure(case, *limit, note.as_ref()).await
        }
        Action::Hold(trap) => traffic::hold(case, trap).await,
        Action::ReleaseOrTry => operation::release_or_try(case).await,
        Action::Admit(passage) => traffic::admit(case, *passage).await,
        Action::Deliver => traffic::deliver(case).await,
        Action::Discard => traffic::discard(case).await,
        Action::ReplyWithError(errors) => traffic::refuse(case, *errors).await,
        Action::Fail => traffic::fail(case).await,
        Action::Cancel => traffic::cancel(case).await,
        Action::Disconnect(reach) => traffic::disconnect(case, *reach).await,
        Action::Heal => Ok(traffic::restore_traffic(case)),
        Action::Kill(actor) => faults::kill(case, *actor).await,
        Action::Respawn => faults::respawn(case).await,
        Action::Pause => faults::pause(case).await,
        Action::Resume => faults::resume(case).await,
        Action::Skew(seconds) => faults::skew(case, *seconds).await,
        Action::ReturnNextDay => age::return_next_day(case).await,
        Action::AgeClient => age::age_client(case).await,
        Action::Restart => faults::restart(case).await,
        Action::Intervene(intervention) => operator::intervene(case, *intervention).await,
        Action::DeleteAgain => operator::delete_again(case).await,
        Action::AwaitRenewal => operator::await_renewal(case).await,
        Action::Maintain => operator::maintain(case).await,
        Action::BeginWrite => writes::begin_write(case).await,
        Action::Write(actor) => writes::write(case, *actor).await,
        Action::FinishWrite => writes::finish_write(case).await,
        Action::AcquireMany(count) => acquires::acquire_many(case, *count).await,
        Action::RepeatCalls => acquires::repeat_calls(case).await,
        Action::Race(race) => races::race(case, *race).await,
        Action::Rename => Ok(nested::rename(case)),
    }
}

/// Requires that the actor holds the lock. `otherwise` is the reason for stopping the case.
fn require_hold(case: &ClientCase, actor: Actor, otherwise: &str) -> Result<Proved, Stop> {
    if case.holds(actor) {
        Ok(already("its last reports show that"))
    } else {
        Err(Stop::OtherPath(otherwise.into()))
    }
}

/// Adds `note` to the case's notes, unless client A holds the lock.
fn note_unless_held(case: &mut ClientCase, note: &str) -> Proved {
    if case.holds(Actor::A) {
        return already("A held the lock");
    }
    case.recorder.notes.push(note.into());
    already("the case has the note")
}

/// Ends the proxy's fault, the pause and the stopped write that an unfinished case has left.
fn end_faults(case: &mut ClientCase) {
    case.traffic.next_trap = None;
    traffic::restore_traffic(case);
    if let Some(pause) = case.victim.pause.take() {
        faults::end_pause(case, Some(pause));
    }
    case.recorder.continue_write(Actor::A);
}

/// Has every client release what it has, and ends the history. A call that does not return is
/// recorded as overdue.
pub(crate) async fn close(case: &mut ClientCase) {
    // This also releases the other permit of a semaphore.
    case.mode = Mode::Exclusive;

    // After an error, the calls that hang are abandoned, and the remaining locks are released.
    while cleanup::release_all(case, None).await.is_err() {
        let open: Vec<Call> = case.recorder.calls.open().collect();
        let mut has_abandoned = false;
        for call in open {
            if case.recorder.failure.is_some() || now() >= calls::deadline(case, call) {
                abandon(case, call).await;
                has_abandoned = true;
            }
        }

        if !has_abandoned || case.recorder.failure.is_some() {
            break;
        }
    }

    end_history(case);
}

/// Ends a case that is cut short, without waiting for any client.
pub(crate) fn abort(case: &mut ClientCase) {
    end_faults(case);
    end_history(case);
}

/// Ends the history, and adds a crash of client A's process to the evidence.
fn end_history(case: &mut ClientCase) {
    case.recorder.end_history();

    let crash = case.recorder.crash.clone();
    let failure = case.recorder.failure.clone();
    if let Some(((at, output), how)) = crash.zip(failure) {
        let time = case.recorder.history.time(at);
        case.recorder.evidence.crash_output = output;
        case.recorder.evidence.crash = Some(Proof::new(ProofKind::State, time, how));
    }
}

/// Stops waiting for a call, and records its outcome as unknown. A ping shows whether only the
/// call hangs or its whole worker does, in which case the worker counts as failed.
async fn abandon(case: &mut ClientCase, call: Call) {
    let actor = case.recorder.calls[call].actor;
    let invoked = case.recorder.calls[call].invoked;

    let is_responsive = calls::synchronise(case, actor, now()).await.is_ok();
    let mut hang = None;
    let why = if is_responsive && case.recorder.failure.is_none() {
        hang = hang::locate_hang(case, call).await;
        let ms = (now() - invoked).as_millis();
        format!("{}no response within {ms} ms", names::OVERDUE)
    } else {
        "the case ended because a worker failed".into()
    };

    if case.recorder.calls.answer(call).is_none() {
        case.seen.hangs.extend(hang.map(|hang| (actor, hang)));
        case.recorder.abandon(call, why);
    }
}
