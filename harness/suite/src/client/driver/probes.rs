//! Implements the actions in which other clients try to acquire a held lock, either to test that
//! they are refused (a probe) or to take it over when it expires. It also has the actions that wait
//! until a lease has run out.
//!
//! A is the client under test, and the other clients are its rivals. A probe counts only if the
//! holder provably held the lock when the rival was answered. A worker *claims* a lock when it
//! reports, in response to a ping, that it still holds it. A lease is *lapsing* if the case lets it
//! expire on purpose, and a probe does not require such a lease to be held.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{F, FaultKind, Mode};
use fencepost_reports::suite::ProofKind;

use super::calls::proved;
use super::case::ClientCase;
use super::{acquires, calls, faults, leases, releases};
use crate::lock::Actor::{A, B};
use crate::lock::{Actor, PERMITS, SLACK, Target, Terms};
use crate::workers::now;
use crate::workers::proof::{Proved, Round, Stop, already};
use crate::workers::recorder::{Fault, Grant, Outcome};

/// How many of A's other locks one probe tries.
const PROBED_OTHERS: usize = 4;

/// Probes the lock, and the other locks that A's process holds.
pub(super) async fn probe(case: &mut ClientCase) -> Result<Proved, Stop> {
    calls::settle(case).await?;

    let mut others = acquires::other_keys(case);
    others.retain(|key| {
        case.recorder
            .grants
            .holders(key)
            .any(|grant| grant.actor.is_under_test())
    });

    // A rival that blocks stays with its lock, and the main lock can need two rivals.
    let count = match case.lock.refusal {
        Some(_) => PROBED_OTHERS,
        None => PROBED_OTHERS.min(case.rivals().len().saturating_sub(2)),
    };
    // Half of the probes go to the newest locks, because the oldest may be about to expire.
    let newest = others.len().min(count / 2);
    others.rotate_right(newest);
    others.truncate(count);

    let mut evidence = probe_one(case, &case.name.clone()).await?;
    for key in &others {
        let Proved(kind, text) = probe_one(case, key).await?;
        if kind == ProofKind::Probe {
            evidence.0 = kind;
        }
        evidence.1 += &format!(". For another lock: {text}");
    }
    Ok(evidence)
}

/// Probes one lock. If it is free, the first rival takes it, and the next one probes that rival's
/// hold. A semaphore is probed until a rival is refused or gets a permit too many.
async fn probe_one(case: &mut ClientCase, key: &Arc<str>) -> Result<Proved, Stop> {
    let grants = case
        .recorder
        .grants
        .iter()
        .filter(|grant| grant.hold.key == *key);
    let expected = grants.filter(|grant| must_hold(case, grant));
    let mut holders: Vec<Actor> = expected.map(|grant| grant.actor).collect();

    loop {
        let rival = prober(case, key)?;
        let (outcome, answered) = answer_to_probe(case, rival, key).await?;

        // An earlier holder must claim the lock or report its loss before it is told to
        // release, or the history would show neither two holders nor a lost lock.
        if outcome.is_grant() && case.lock.renews {
            let earlier = case.recorder.grants.holders(key).map(|grant| grant.actor);
            let earlier = earlier.filter(|actor| *actor != rival && case.recorder.is_idle(*actor));
            for holder in earlier.collect::<Vec<_>>() {
                calls::synchronise(case, holder, answered).await?;
            }
        }

        for holder in &holders {
            prove_hold(case, *holder, key, answered).await?;
        }

        let has_room = match case.mode {
            Mode::Semaphore => case.recorder.grants.holders(key).count() <= PERMITS as usize,
            _ => holders.is_empty(),
        };
        if outcome.is_grant() && has_room {
            holders.push(rival);
        } else if holders.is_empty() {
            return Ok(proved(rival, &outcome));
        } else {
            let names: Vec<String> = holders.iter().map(Actor::to_string).collect();
            let holders = names.join(" and ");
            let text = format!("{rival} {outcome}, while {holders} provably held the lock");
            return Ok(Proved(ProofKind::Probe, text));
        }
    }
}

/// Whether this grant must be held throughout for a probe to count. A holder under a fault is
/// exempt, unless it has just been granted a lease that needs no renewal.
fn must_hold(case: &ClientCase, grant: &Grant) -> bool {
    // In a semaphore case, one client outside the rivals keeps a permit throughout.
    let is_kept_permit = !grant.actor.is_under_test() && !case.rivals().contains(&grant.actor);
    let is_fresh = grant.is_held() && grant.left(now()) >= case.lock.lease / 2;

    if grant.has_begun_release || case.recorder.has_exited(grant.actor) {
        false
    } else if case.lock.facts.lease && !case.lock.renews && is_fresh {
        true
    } else {
        let lapses = grant.is_lapsing || (is_kept_permit && !case.lock.can_hold());

        // A fault that blocks a rival, as an open transaction of A does, can use up its lease.
        let follows = |end: Instant| (end..end + case.lock.lease).contains(&grant.granted);
        let mut fault_ends = case.recorder.faults.iter().filter_map(|fault| fault.ended);
        let was_blocked =
            grant.left(grant.granted) < case.lock.lease / 2 && fault_ends.any(follows);

        !lapses && !was_blocked && !faults::is_disturbed(case, grant)
    }
}

/// Chooses the rival that tries the held lock next, if possible outside a holder's process. If
/// clients block on a held lock, one that is already blocked is preferred to an idle one.
pub(super) fn prober(case: &ClientCase, key: &Arc<str>) -> Result<Actor, Stop> {
    let holders: Vec<Actor> = case
        .recorder
        .grants
        .holders(key)
        .map(|grant| grant.actor)
        .collect();
    let is_blocked = |rival: Actor| {
        let open = case.recorder.calls.open_of(rival);
        open.is_some_and(|call| case.recorder.calls[call].key == *key)
    };
    let candidates = case.rivals().iter().copied().filter(|rival| {
        !holders.contains(rival) && (case.recorder.is_idle(*rival) || is_blocked(*rival))
    });

    // The lowest value wins, and `false` is lower than `true`.
    let preference = |rival: &Actor| {
        let is_beside_holder = holders
            .iter()
            .any(|holder| holder.worker() == rival.worker());
        let would_block = case.lock.refusal.is_none();
        (is_beside_holder, is_blocked(*rival) != would_block)
    };
    let best = candidates.min_by_key(preference);
    best.ok_or_else(|| Stop::Missing("no rival was left to probe the lock".into()))
}

/// Has `rival` try the lock, and returns the outcome and its time. It retries after an error.
async fn answer_to_probe(
    case: &mut ClientCase,
    rival: Actor,
    key: &Arc<str>,
) -> Result<(Outcome, Instant), Stop> {
    let deadline = now() + case.lock.timeout() + faults::longest_fault(case);
    loop {
        // A rival that is blocked already must show that it still is.
        if case.recorder.calls.open_of(rival).is_some() {
            case.recorder.last_wake_event = now();
        }
        let call = acquires::acquiring(case, rival, key, Terms::USUAL, Duration::ZERO).await?;
        let outcome = calls::outcome(case, call, calls::window(case, call)).await?;

        let record = &case.recorder.calls[call];
        if !outcome.is_error() || case.lock.refuses_with_error {
            let answered = record.result.as_ref().map_or_else(now, |(at, _)| *at);
            return Ok((outcome, answered));
        }

        if now() >= deadline {
            return Err(Stop::Missing(format!("{rival} {outcome} in every probe")));
        }
        case.sleep_until(record.invoked + case.lock.lease / 8)
            .await?;
    }
}

/// Requires that `holder` held the lock at `time`. A lease may be renewed without a report, so
/// if it seems to have ended, the worker must confirm after `time` that it holds the lock.
async fn prove_hold(
    case: &mut ClientCase,
    holder: Actor,
    key: &str,
    time: Instant,
) -> Result<(), Stop> {
    let grant = case.recorder.grants.get(holder, key);
    let is_within_lease = grant.is_some_and(|grant| grant.is_held() && !grant.left(time).is_zero());
    if is_within_lease {
        return Ok(());
    }

    if case.lock.renews {
        calls::synchronise(case, holder, time).await?;

        // A worker leaves out a claim for which its library is too slow to vouch.
        let is_claimed = |case: &ClientCase| {
            let grant = case.recorder.grants.get(holder, key);
            match grant.filter(|grant| grant.is_held()) {
                Some(grant) => (grant.claimed >= Some(time)).then_some(true),
                None => Some(false),
            }
        };
        let missing = format!("{holder} claims the lock, or reports its loss");
        let deadline = now() + case.lock.timeout();
        if case.wait(deadline, missing, is_claimed).await? {
            return Ok(());
        }
    }

    Err(Stop::Missing(format!(
        "the hold of {holder} ended before a rival's probe was answered"
    )))
}

/// Requires that `holder` provably holds the lock now.
pub(super) async fn still_holds(
    case: &mut ClientCase,
    holder: Actor,
    key: &str,
) -> Result<Proved, Stop> {
    prove_hold(case, holder, key, now()).await?;
    let text = format!("{holder} provably held the lock throughout");
    Ok(Proved(ProofKind::Probe, text))
}

/// Has a rival try for a lock until it is granted, or an attempt at `end` or later fails.
pub(super) async fn pursue(
    case: &mut ClientCase,
    rival: Actor,
    key: Arc<str>,
    end: Instant,
) -> Result<Outcome, Stop> {
    // An open transaction of A can block the rival's release for as long as the fault lasts.
    if let Some(call) = case.recorder.calls.open_of(rival)
        && case.recorder.calls[call].f == F::Release
    {
        case.observe(end, |case| case.recorder.calls.answer(call).is_some())
            .await?;
        if let blocked @ Outcome::Waiting(_) =
            calls::outcome(case, call, calls::window(case, call)).await?
        {
            return Ok(blocked);
        }
    }

    loop {
        let began = now();
        let wait = case.lock.takeover_wait().unwrap_or_default();
        let call = acquires::acquiring(case, rival, &key, Terms::USUAL, wait).await?;
        let has_returned = |case: &ClientCase| case.recorder.calls.answer(call).is_some();
        case.observe(end, has_returned).await?;

        let outcome = calls::outcome(case, call, calls::window(case, call)).await?;
        let is_blocked = matches!(outcome, Outcome::Waiting(_));
        if outcome.is_grant() || is_blocked || began >= end {
            return Ok(outcome);
        }

        case.sleep_until(next_attempt(case, began).min(end)).await?;
    }
}

/// The time of a rival's next attempt. One comes just before A's lease ends, to expose a lease
/// that is too short.
fn next_attempt(case: &ClientCase, last: Instant) -> Instant {
    let regular = last + case.lock.lease / 8;
    let margin = case.lock.latency + case.lock.latency / 2 + Duration::from_millis(50);
    let holder = case.recorder.grants.get(A, &case.name);
    let aimed = holder.and_then(|grant| grant.earliest_expiry?.checked_sub(margin));
    let aimed = aimed.filter(|aimed| *aimed > now());
    aimed.map_or(regular, |aimed| aimed.min(regular))
}

/// Has client B keep trying to acquire the lock for `time`.
pub(super) async fn contest(case: &mut ClientCase, time: Duration) -> Result<Proved, Stop> {
    leases::let_lapse(case, time);
    if case.holds(B) {
        return Ok(already("B held the lock"));
    }

    let outcome = pursue(case, B, case.name.clone(), now() + time).await?;
    Ok(proved(B, &outcome))
}

/// Has a rival keep trying until it holds the lock with most of its lease left, or until long after
/// the latest possible expiry.
pub(crate) async fn take_over(case: &mut ClientCase, rival: Actor) -> Result<Proved, Stop> {
    if case.holds(rival) && acquires::has_most_of_lease(case, rival) {
        return Ok(already(format!("{rival} held the lock")));
    }

    let key = case.name.clone();
    let began = now();
    for other in case.rivals() {
        if case.holds(*other) {
            releases::release(case, *other, &key).await?;
        }
    }

    let end = long_after_expiry(case);
    let mut outcome = pursue(case, rival, key.clone(), end).await?;
    case.seen.has_outlasted |= outcome.is_grant() && now() - began > case.lock.lease / 2;

    // A grant after a long wait may have no provable lease left.
    if outcome.is_grant() && !acquires::has_most_of_lease(case, rival) {
        releases::release_fully(case, rival, &key).await?;
        let end = end.max(now() + case.lock.lease / 2);
        outcome = pursue(case, rival, key.clone(), end).await?;
    }
    if outcome.is_grant() {
        return Ok(proved(rival, &outcome));
    }

    // A refusal may only mean that a busy server is late with the expiry. An open transaction
    // of A can block a rival for good, but a slow rival looks the same.
    let is_blocked = case.lock.refusal.is_some() && matches!(outcome, Outcome::Waiting(_));
    let text = format!("{rival} {outcome}, long after the latest possible expiry");

    // A blocked rival has the case retried with a longer lease, and a refused one on a quiet
    // machine. If this is that retry already, the case goes on with a note.
    let settled_in = if is_blocked {
        Round::LongerLease
    } else {
        Round::Quiet
    };
    case.doubt(settled_in, &text)?;

    if let Some(held) = &mut case.traffic.held {
        held.must_be_brief = false;
    }
    Ok(Proved(ProofKind::Time, text))
}

/// The time at which a takeover is given up. If A's request is held, that is before A's call times
/// out, which it does after about two leases.
fn long_after_expiry(case: &ClientCase) -> Instant {
    let last_fault = case.recorder.faults.last();
    let since = last_fault.map_or_else(now, |fault| fault.began);
    let expiry = case.lock.expiry();

    match case.traffic.held {
        Some(held) if held.must_be_brief => {
            since + expiry.mul_f64(1.7).max(leases::longest_lease(case))
        }
        _ => since + 3 * expiry + SLACK,
    }
}

/// Waits until every lease that began before the last fault has expired.
pub(super) async fn outlast(case: &mut ClientCase) -> Result<Proved, Stop> {
    let last_fault = case.recorder.faults.last();
    let since = last_fault.map_or_else(now, |fault| fault.began);
    let time = match case.traffic.held {
        _ if !case.lock.facts.lease => case.lock.silence(),
        // A rival's takeover has shown that the lease has ended, so the shortest margin will do.
        Some(_) if case.seen.has_outlasted => case.lock.leases(1.3),
        Some(_) => leases::longest_lease(case),
        None => leases::longest_lease(case).max(case.lock.expiry().mul_f64(1.3)),
    };

    leases::let_lapse(case, time);
    case.sleep_until(since + time).await?;
    Ok(leases::waited(since))
}

/// Waits until the leases of a killed client have expired. A dead client cannot be a second
/// holder, so a rival needs to try each of its locks only once.
pub(super) async fn expire(case: &mut ClientCase) -> Result<Proved, Stop> {
    let is_kill = |fault: &&Fault| fault.report.kind == Some(FaultKind::Kill);
    let last_kill = case.recorder.faults.iter().rfind(is_kill);
    let killed = last_kill.map_or_else(now, |fault| fault.began);

    let is_dead_holder =
        |grant: &&Grant| case.recorder.has_exited(grant.actor) && !grant.has_begun_release;
    let dead = case.recorder.grants.iter().filter(is_dead_holder);
    let keys: Vec<Arc<str>> = dead.clone().map(|grant| grant.hold.key.clone()).collect();
    let Some(lease) = dead.filter_map(|grant| grant.ttl).max() else {
        return Ok(already("the killed client held no lease"));
    };

    // Some locks expire only for a client that has seen them before, so a rival tries each once. It
    // is the last idle rival, because the actions that close every case give the locks to that one.
    let rival = case
        .rivals()
        .iter()
        .copied()
        .rfind(|rival| case.recorder.is_idle(*rival));
    if let Some(rival) =
        rival.filter(|_| case.lock.may_need_inspection() && case.mode != Mode::Semaphore)
    {
        for key in &keys {
            let call = acquires::acquiring(case, rival, key, Terms::USUAL, Duration::ZERO).await?;
            calls::response(case, call).await?;
            releases::release_fully(case, rival, key).await?;
        }
    }

    leases::let_lapse(case, lease);
    case.sleep_until(killed + lease).await?;
    Ok(leases::waited(killed))
}

/// Waits for a lease after the last fault, because the checks excuse the loss of a lock that
/// was requested sooner.
pub(super) async fn recover(case: &mut ClientCase) -> Result<Proved, Stop> {
    let faults = case.recorder.faults.iter();
    let healed = faults.filter_map(|fault| fault.ended).max();
    let Some(healed) = healed.filter(|_| case.lock.renews) else {
        return Ok(already("no fault can affect a renewal"));
    };

    case.sleep_until(healed + case.lock.expiry()).await?;
    Ok(leases::waited(healed))
}

/// Waits until client A reports losing the lock, or still claims it half a lease later.
pub(super) async fn notice(case: &mut ClientCase) -> Result<Proved, Stop> {
    let end = now() + case.lock.lease / 2;
    if !case.observe(end, |case| !case.holds(A)).await? {
        leases::let_lapse(case, Duration::ZERO);
        calls::synchronise(case, A, end).await?;
    }

    let text = if case.holds(A) {
        "A still claims the lock"
    } else {
        "A does not claim the lock"
    };
    Ok(Proved(ProofKind::Response, text.into()))
}

/// Lets A keep its lock for more than a lease, and then probes it. One probe at the end is
/// enough, because a lock that expired in between is still free.
pub(super) async fn keep(case: &mut ClientCase) -> Result<Proved, Stop> {
    let claims = |case: &ClientCase| {
        let mut grants = case.recorder.grants.iter();
        grants.any(|grant| grant.actor.is_under_test() && grant.is_held())
    };
    let has_rival = case.rivals().iter().any(|rival| case.holds(*rival));

    if !claims(case) {
        return Ok(already("A's process holds no lock"));
    }
    if !case.lock.renews && !has_rival {
        return Ok(already("the lock is not renewed"));
    }

    // By then a lease that was not renewed has expired, with a margin.
    let time = case.lock.leases(1.2);
    leases::let_lapse(case, time);
    case.observe(now() + time, |case| !claims(case)).await?;
    probe(case).await
}

/// Waits until client A renews its lease without being told to. For a library that renews
/// automatically, the evidence is that A still holds the lock after its first lease.
pub(super) async fn renews(case: &mut ClientCase) -> Result<Proved, Stop> {
    let since = now();
    let lease = case.lock.lease;

    if case.lock.facts.self_renewing {
        let after_first_lease = since + lease.mul_f64(1.1);
        case.sleep_until(after_first_lease).await?;
        prove_hold(case, A, &case.name.clone(), after_first_lease).await?;
        let text = "A claims the lock after its first lease";
        return Ok(Proved(ProofKind::Response, text.into()));
    }

    let earlier = case.recorder.grants.good_renewals;
    let renewed = |case: &ClientCase| (case.recorder.grants.good_renewals > earlier).then_some(());
    case.wait(since + lease + SLACK, "A renews its lease", renewed)
        .await?;
    Ok(Proved(ProofKind::Response, "A reported a renewal".into()))
}

/// Has the actor try for the lock of a holder that has just died. Some locks, such as Kubernetes
/// Leases, expire only for a client that has seen them unchanged for a whole lease.
pub(super) async fn inspect(case: &mut ClientCase, actor: Actor) -> Result<Proved, Stop> {
    if !case.lock.may_need_inspection() {
        return Ok(already("this lock does not need to be seen to expire"));
    }

    let outcome = acquires::try_once(case, actor, Target::LOCK, Duration::ZERO).await?;
    if outcome.is_grant() {
        let why = format!("{actor} got the lock of the crashed holder before the takeover");
        return Err(Stop::Missing(why));
    }
    Ok(proved(actor, &outcome))
}
