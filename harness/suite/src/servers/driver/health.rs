//! Notices a service that does not work although no fault is active: in a short check before the
//! cases, and at any time during a case. It also tries the hooks of a system file.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{F, Refusal};
use fencepost_nemesis::ProcId;
use fencepost_reports::suite::ProofKind;
use fencepost_workloads::protocol::Answer;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::clients::Attempt;
use super::recovery::NoGrant;
use super::roles::{HOLDER, KEEPER, Lease, RIVAL};
use super::shared::SharedCase;
use super::{monitor, recovery};
use crate::lock::SLACK;
use crate::workers::now;
use crate::workers::proof::{Proved, Stop};
use crate::workers::recorder::Recorder;

/// For how long the service and each hook may fail before the first fault.
const PATIENCE: Duration = Duration::from_secs(12);
/// How many clients use the service at once in the check.
const CONCURRENT: usize = 6;
/// After this long without a proper response, a case finds out whether the service still works.
const SILENCE: Duration = Duration::from_secs(10);

pub(crate) enum Unhealthy {
    /// The service failed, as the history shows.
    Service,
    /// A hook of the system file does not work, for this reason.
    Hook(String),
}

fn error_of(answer: &Answer) -> Option<&str> {
    match answer {
        Answer::Fail(why) | Answer::Info(why) => Some(why),
        _ => None,
    }
}

/// Records and describes the commonest error of the calls to the lock that began after `since`.
fn commonest_error(recorder: &mut Recorder, since: Instant) -> String {
    let mut counts: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for call in recorder.calls.iter().filter(|call| call.invoked >= since) {
        let error = match &call.result {
            Some((_, answer)) => error_of(answer),
            None => Some("no response"),
        };
        if let Some(error) = error.filter(|_| call.f != F::Write) {
            *counts.entry((call.f.name(), error)).or_default() += 1;
        }
    }

    match counts.into_iter().max_by_key(|(_, count)| *count) {
        Some(((f, error), count)) => {
            recorder.evidence.response = Some(error.into());
            format!("the commonest response ({count} times, to {f}) was: {error}")
        }
        None => "releases reported that their locks were not held".into(),
    }
}

/// Whether an acquire has been granted, or has found its lock busy, after `since`.
fn has_served(recorder: &Recorder, since: Instant) -> bool {
    let acquires = recorder
        .calls
        .iter()
        .rev()
        .filter(|call| call.f == F::Acquire);
    let mut results = acquires.flat_map(|call| &call.result);
    results.any(|(at, answer)| {
        *at >= since && error_of(answer).is_none_or(|why| Refusal::Busy.is(why))
    })
}

/// Has one client, then several at once, and then one again go through a whole cycle.
pub(super) async fn check_health(case: &SharedCase) -> Result<Proved, Stop> {
    let began = now();
    let limit = PATIENCE + 20 * case.lock.latency;
    let rounds = async {
        for clients in [1, CONCURRENT, 1] {
            let workers = [RIVAL, HOLDER].into_iter().cycle().take(clients);
            join_all(workers.map(|worker| complete_cycle(case, worker))).await;
        }
    };
    if timeout(limit, rounds).await.is_ok() {
        return Ok(Proved(ProofKind::Response, "each of them succeeded".into()));
    }

    let what = "did not let clients acquire, renew and release a free lock";
    Err(report_outage(case, what, began))
}

async fn complete_cycle(case: &SharedCase, worker: usize) {
    loop {
        if let Attempt::Granted(held) = case.take(worker, "released", Lease::Ordinary).await {
            let can_renew = case.lock.renews && case.lock.takes_renew_requests;
            let is_renewed = !can_renew || case.clients.renew(&held, case.lock.ttl).await;
            if case.clients.release(&held).await && is_renewed {
                return;
            }
        }
        sleep(SLACK / 10).await;
    }
}

fn report_outage(case: &SharedCase, what: &str, since: Instant) -> Stop {
    let error = commonest_error(&mut case.clients.recorder(), since);
    let node = case.faults.lock().leader.unwrap_or(0);
    let seconds = (now() - since).as_secs();
    let what = format!("{what} within {seconds} s, although no fault was active; {error}");
    recovery::give_up_on(case, node, what)
}

/// Returns only if the service has stopped for good while no fault was active.
pub(super) async fn watch_for_outage(case: &Arc<SharedCase>) -> Stop {
    loop {
        let since = now();
        sleep(SILENCE).await;

        let is_silent = !has_served(&case.clients.recorder(), since);
        if is_silent && let Err(outage) = confirm_service(case).await {
            return outage;
        }
    }
}

/// Fails if no fault is active, and the service grants no lock within its time for recovery.
pub(super) async fn confirm_service(case: &Arc<SharedCase>) -> Result<(), Stop> {
    let faults_so_far = || {
        let faults = case.faults.lock();
        faults.active.is_empty().then_some(faults.orders)
    };
    let began = now();
    let Some(before) = faults_so_far() else {
        return Ok(());
    };

    let workers = [RIVAL, HOLDER, KEEPER];
    let limit = recovery::recovery_limit(case);
    let granted = recovery::await_grant(case, &workers, Lease::Ordinary, limit).await;
    if granted == Err(NoGrant::NotServed) && faults_so_far() == Some(before) {
        return Err(report_outage(case, "granted no lock", began));
    }
    Ok(())
}

/// Tries the hooks that a case relies on. Those that change something run only on servers that
/// the test has started.
pub(super) async fn check_hooks(case: &Arc<SharedCase>) -> Result<(), Unhealthy> {
    let (service, servers) = (&case.env.service, &case.servers);
    if let Some(hint) = service.leader_hint.as_ref().filter(|_| servers.has_leader) {
        try_hook(case, "leader", async |_| {
            let claims = hint.claims().await;
            claims.leader.map(drop).ok_or_else(|| claims.why_none())
        })
        .await?;
    }

    let system = case.cluster.service.as_ref();
    let Some(system) = system.filter(|_| case.lock.owns_servers) else {
        return Ok(());
    };
    for name in system.maintenance() {
        let run = async |node| system.maintain(&case.cluster.host, &name, node).await;
        try_hook(case, &name, run).await?;
    }

    // An asynchronous service may refuse the next failover for a while, and that one is timed.
    let may_transfer = servers.has_leader && servers.keeps_writes;
    if let Some(hook) = service.transfer_leader.as_ref().filter(|_| may_transfer) {
        let old = monitor::find_leader(case).await;
        let to = servers.replicas.iter().find(|node| Some(**node) != old);
        let to = to.map(|node| ProcId::Node(*node as u32));
        try_hook(case, "transfer", async |_| {
            let asked = hook.transfer(to).await;
            sleep(SLACK / 2).await;

            let leader = monitor::await_leader(case, PATIENCE / 2).await;
            if leader.is_some_and(|new| Some(new) != old) {
                return Ok(());
            }
            asked.and(Err(
                "it reported success, but the leader did not change".into()
            ))
        })
        .await?;
    }
    Ok(())
}

/// Runs a hook for one replica after another, until it succeeds.
async fn try_hook(
    case: &SharedCase,
    name: &str,
    run: impl AsyncFn(usize) -> Result<(), String>,
) -> Result<(), Unhealthy> {
    let end = now() + PATIENCE;
    let mut errors = BTreeMap::<String, usize>::new();
    let replicas = case.servers.replicas.iter();
    for node in replicas.cycle().take_while(|_| now() < end) {
        match run(*node).await {
            Ok(()) => return Ok(()),
            Err(why) => *errors.entry(why).or_default() += 1,
        }
        sleep(SLACK / 5).await;
    }

    let commonest = errors.into_iter().max_by_key(|(_, count)| *count);
    let (why, _) = commonest.unwrap_or_default();
    Err(Unhealthy::Hook(format!(
        "the hook `{name}` never succeeded in {} s, although the service grants locks: {why}; correct it in the system file",
        PATIENCE.as_secs()
    )))
}
