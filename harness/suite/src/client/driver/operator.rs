//! Implements the actions of an operator, who ends a client's hold or runs the servers'
//! maintenance.
//!
//! A is the client under test. The operator ends A's hold through a *hook*, which the system
//! defines for that purpose. If the system has none, the proxy closes A's connections instead.

use fencepost_history::FaultKind;
use fencepost_nemesis::ProcId;
use fencepost_reports::suite::{LineKind, ProofKind, TraceLine};
use fencepost_systems::system::Intervention;

use super::case::ClientCase;
use super::{calls, noise, probes};
use crate::lock::Actor::{A, C};
use crate::lock::INTERVENTION;
use crate::workers::now;
use crate::workers::proof::{Proved, Round, Stop, already};

/// How often the operator deletes a lock again that its holder keeps creating.
const MAX_DELETIONS: usize = 4;

/// Has an operator end client A's hold, and records that as a fault that is healed at once.
pub(super) async fn intervene(
    case: &mut ClientCase,
    intervention: Intervention,
) -> Result<Proved, Stop> {
    probes::still_holds(case, A, &case.name.clone()).await?;

    // The fault names only the holder. A fault of the servers would excuse its later claims.
    let holder = ProcId::Worker(A.worker() as u32);
    let fault = case.begin_fault(INTERVENTION.into(), FaultKind::Cut, vec![holder]);
    let removed = remove_hold(case, intervention).await;

    if let Ok(removed) = &removed {
        let text = format!("has its hold ended by an operator, who removes {removed}");
        add_trace_event(case, text);
        case.seen.removed.push(removed.clone());
    }

    let evidence = removed.map(|removed| format!("the operator removed {removed}"));
    let evidence = case.recorder.confirm_fault(Some(fault), evidence);
    case.recorder.heal_fault(Some(fault), || {});
    evidence
}

/// Deletes the lock again if client A still has it, and lets client C take it over.
pub(super) async fn delete_again(case: &mut ClientCase) -> Result<Proved, Stop> {
    // Some servers that need such hooks, like MinIO, create a deleted lock even for a correct
    // conditional renewal.
    if case.holds(C) || !case.holds(A) || case.lock.operator.has_built_in_hooks {
        return Ok(already("no second deletion is needed"));
    }

    // If C's request is slow, a renewal can create the lock again before it arrives.
    for _ in 0..MAX_DELETIONS {
        wait_for_pause_in_renewals(case).await?;
        if !case.holds(A) {
            break;
        }
        intervene(case, Intervention::Delete).await?;

        // If the same key was there again, A has had its chance to notice the loss. Another key may
        // be the first that matters.
        if !matches!(&case.seen.removed[..], [.., first, second] if first == second) {
            await_renewal(case).await?;
        }

        let outcome = probes::pursue(case, C, case.name.clone(), now()).await?;
        if outcome.is_grant() {
            break;
        }
    }

    let proof = probes::take_over(case, C).await?;
    calls::synchronise(case, A, now()).await?;
    Ok(proof)
}

/// Waits until a renewal by client A has just returned. One that coincided with C's request would
/// end A's claim before C is known to hold the lock.
async fn wait_for_pause_in_renewals(case: &mut ClientCase) -> Result<(), Stop> {
    let expiry = |case: &ClientCase| case.recorder.grants.get(A, &case.name)?.earliest_expiry;
    let before = expiry(case);

    // The test does not see the renewals of every client. It has waited for whole leases so far, so
    // this wait ends at a share of the lease at which clients do not usually renew.
    let end = now() + case.lock.leases(0.43);
    case.observe(end, |case| expiry(case) != before).await?;
    Ok(())
}

/// Ends client A's hold, and describes what was removed.
async fn remove_hold(case: &mut ClientCase, intervention: Intervention) -> Result<String, Stop> {
    let operator = case.lock.operator;
    if !operator.offers(intervention) {
        return close_connections(case).await;
    }

    let cluster = case.servers.as_ref();
    let Some((cluster, service)) =
        cluster.and_then(|cluster| Some((cluster, cluster.service.as_ref()?)))
    else {
        return Err(Stop::NotApplicable("there are no servers".into()));
    };
    let removed = service.intervene(&cluster.host, intervention, &case.name);

    // If the user's own hook fails, evidence is missing. If a built-in one fails, the case may not
    // apply, because it does not fit every client's keys, or every server's login.
    removed.await.map_err(|why| {
        if operator.has_hook(intervention) && !operator.has_built_in_hooks {
            Stop::Missing(format!("the hook failed: {why}"))
        } else {
            Stop::OtherPath(format!("the built-in operator cannot end the hold: {why}"))
        }
    })
}

/// Ends the sessions of a lock that lasts as long as its connection.
async fn close_connections(case: &mut ClientCase) -> Result<String, Stop> {
    let open: Vec<u64> = case.proxy().capture().open.keys().copied().collect();
    case.proxy().reset(Vec::new());

    let are_closed = |case: &ClientCase| {
        let capture = case.proxy().capture();
        let is_open = |connection| capture.open.contains_key(connection);
        (!open.iter().any(is_open)).then(|| "its connections".to_owned())
    };
    let deadline = now() + case.lock.timeout();
    case.wait(deadline, "A's connections close", are_closed)
        .await
}

/// Waits until client A has reported its loss, or every lease from before the loss has ended.
pub(super) async fn await_renewal(case: &mut ClientCase) -> Result<Proved, Stop> {
    let time = if case.lock.facts.lease {
        case.lock.leases(1.3)
    } else {
        case.lock.silence()
    };

    let has_noticed = case.observe(now() + time, |case| !case.holds(A)).await?;
    if has_noticed {
        // After an overload, the case is retried with a longer lease if it does not have one yet. A
        // holder that is held up reaches its own deadline, whatever the operator has done.
        let lease = case.lock.lease;
        if noise::recent_overload(case, lease) > lease / 4 {
            case.doubt(
                Round::LongerLease,
                "an overload may have made A give up its lock",
            )?;
        }
        return Ok(Proved(ProofKind::Response, "A reported the loss".into()));
    }

    let text = format!("A reported no loss in {:.2} s", time.as_secs_f64());
    Ok(Proved(ProofKind::Time, text))
}

/// Runs each maintenance task on the first server.
pub(super) async fn maintain(case: &mut ClientCase) -> Result<Proved, Stop> {
    let cluster = case.servers.clone();
    let Some((cluster, service)) =
        cluster.and_then(|cluster| Some((cluster.clone(), cluster.service.clone()?)))
    else {
        return Err(Stop::NotApplicable("there are no servers".into()));
    };

    let tasks = service.maintenance();
    let began = now();
    for task in &tasks {
        let done = service.maintain(&cluster.host, task, 0).await;
        done.map_err(|why| Stop::Missing(format!("the maintenance `{task}` failed: {why}")))?;
    }

    // A server may answer no client during its maintenance.
    let period = case.recorder.history.time(began)..case.recorder.time();
    case.recorder.meter.add_silence(period);

    let tasks = tasks.join(", ");
    add_trace_event(case, format!("has its servers maintained ({tasks})"));
    Ok(Proved(
        ProofKind::Response,
        format!("these tasks succeeded: {tasks}"),
    ))
}

/// Adds a line about client A to the trace, at the current time.
fn add_trace_event(case: &mut ClientCase, text: String) {
    let line = TraceLine::new(case.recorder.time(), A.to_string(), LineKind::Event, text);
    case.seen.extra_lines.push(line);
}
