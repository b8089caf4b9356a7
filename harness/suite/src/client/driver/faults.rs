//! Records a case's faults in its history, and implements the actions that pause or kill a worker,
//! skew its clock, or restart the servers.
//!
//! A is the client under test. A fault is recorded in up to three steps: `begin_fault` before it is
//! injected, `confirm_fault` with the evidence that it took effect, and `heal_fault` when it ends.
//! The closure that `heal_fault` takes undoes the fault, and is empty if nothing is left to undo.

use std::time::Duration;

use fencepost_history::{FaultKind, names};
use fencepost_nemesis::{Env, Proc, ProcId};
use fencepost_reports::suite::ProofKind;
use fencepost_systems::host::DataFate;
use futures_util::future::try_join_all;

use super::case::ClientCase;
use super::{calls, leases};
use crate::lock::Actor::{A, A2};
use crate::lock::{Actor, SLACK};
use crate::workers::clocks::{Clocks, Jump};
use crate::workers::proof::{Proved, Stop};
use crate::workers::recorder::Grant;
use crate::workers::{describe_processes, now};

/// How long the servers may take to become ready after a restart.
const RECOVERY: Duration = Duration::from_secs(60);

/// The actor's worker, as the target of a fault.
fn target(actor: Actor) -> ProcId {
    ProcId::Worker(actor.worker() as u32)
}

/// Records the start of a fault in client A's traffic. It does not change what the proxy does.
pub(super) fn begin_proxy_fault(case: &mut ClientCase, name: &str) {
    let name = format!("{}{name}", names::PROXY);
    case.traffic.fault = Some(case.begin_fault(name, FaultKind::Cut, vec![target(A)]));
}

/// The length of the longest fault so far. A client that backs off may need as long to
/// reconnect.
pub(super) fn longest_fault(case: &ClientCase) -> Duration {
    let faults = case.recorder.faults.iter();
    let lengths = faults.filter_map(|fault| Some(fault.ended? - fault.began));
    lengths.max().unwrap_or_default()
}

/// Whether a fault on its holder or on the servers may have ended this grant. If the lock
/// relies on synchronised clocks, a skewed client may also have taken it.
pub(super) fn is_disturbed(case: &ClientCase, grant: &Grant) -> bool {
    let takes_it = |other: &Grant| {
        other.actor.is_under_test()
            && other.hold.key == grant.hold.key
            && other.granted > grant.granted
    };
    let is_skewed = case.lock.synchronised_clocks && case.victim.skew.lock().is_some();
    if is_skewed && case.recorder.grants.iter().any(takes_it) {
        return true;
    }

    let hits_holder = |id: &ProcId| matches!(id, ProcId::Node(_)) || *id == target(grant.actor);
    case.recorder.faults.iter().any(|fault| {
        let is_recent = |end| grant.granted < end + case.lock.expiry();
        fault.report.targets.iter().any(hits_holder) && fault.ended.is_none_or(is_recent)
    })
}

/// Suspends client A's worker and every process that the worker has started.
pub(super) async fn pause(case: &mut ClientCase) -> Result<Proved, Stop> {
    case.victim.pause = Some(case.begin_fault("pause".into(), FaultKind::Pause, vec![target(A)]));

    let stopped = case.process_of_a().pause().await.map_err(Stop::Missing);
    let evidence = stopped.map(|count| describe_processes(count, "stopped"));
    case.recorder.confirm_fault(case.victim.pause, evidence)
}

/// Lets client A's processes continue, and records that the fault `pause` has been healed.
pub(super) fn end_pause(case: &mut ClientCase, pause: Option<usize>) {
    let process = case.process_of_a().clone();
    case.recorder.resume(A.worker());
    case.recorder.heal_fault(pause, || process.resume());
}

/// Ends client A's pause. Unless A is in a call, this waits until its worker responds again.
pub(super) async fn resume(case: &mut ClientCase) -> Result<Proved, Stop> {
    let pause = case.victim.pause.take();
    end_pause(case, pause);

    // A worker with one thread cannot respond to pings during a call.
    if case.recorder.calls.open_of(A).is_some() {
        let text = "its processes were told to continue";
        return Ok(Proved(ProofKind::Heal, text.into()));
    }

    calls::synchronise(case, A, now()).await?;
    Ok(Proved(ProofKind::Heal, "A responds again".into()))
}

/// Kills an actor's process, and discards whatever its proxy was holding.
pub(crate) async fn kill(case: &mut ClientCase, actor: Actor) -> Result<Proved, Stop> {
    let process = case.recorder.process(actor).cloned();
    let process = process.ok_or_else(|| Stop::Missing(format!("{actor} was not started")))?;

    let fault = case.begin_fault("kill".into(), FaultKind::Kill, vec![target(actor)]);
    let mut gone = process.kill().await.map_err(Stop::Missing);
    process.proxy().reset(Vec::new());
    if actor.is_under_test() {
        case.traffic.held = None;
    }

    if let Ok(count) = gone {
        let exited = |case: &ClientCase| case.recorder.has_exited(actor).then_some(count);
        gone = case
            .wait(now() + 5 * SLACK, "the worker exits", exited)
            .await;
    }

    let evidence = gone.map(|count| describe_processes(count, "gone"));
    case.recorder.confirm_fault(Some(fault), evidence)
}

/// Starts a new process for the killed client A. The process gets the same `init`, apart from
/// its seed and the addresses of its proxy.
pub(super) async fn respawn(case: &mut ClientCase) -> Result<Proved, Stop> {
    let (cluster, spec) = (case.servers.clone().zip(case.victim.spec.clone()))
        .ok_or_else(|| Stop::NotApplicable("A cannot be started again".into()))?;
    let actors = &[A, A2][..spec.clients as usize];
    let ttl = case.recorder.client(A).and_then(|client| client.ttl);

    // Any lease that is not renewed may expire while the process starts.
    leases::let_lapse(case, Duration::MAX);
    let (worker, _) = cluster.start_worker(spec).await.map_err(Stop::Missing)?;

    case.recorder.absorb();
    case.victim.predecessors.push(case.process_of_a().clone());
    case.recorder.revive(A.worker());
    case.recorder.seat(actors, worker, 0, ttl);

    let faults = &case.recorder.faults;
    let kill = faults.iter().rposition(|fault| fault.ended.is_none());
    case.recorder.heal_fault(kill, || {});

    let text = "a new process has responded to `init`";
    Ok(Proved(ProofKind::Heal, text.into()))
}

pub(super) async fn skew(case: &mut ClientCase, seconds: f64) -> Result<Proved, Stop> {
    jump(case, names::WALL_CLOCK, Clocks::Wall, seconds).await
}

/// Shifts client A's clocks for the rest of the case, as the fault `name`. The jump is never
/// healed, because a timer that was set under it could stay wrong afterwards.
pub(super) async fn jump(
    case: &mut ClientCase,
    name: &str,
    clocks: Clocks,
    seconds: f64,
) -> Result<Proved, Stop> {
    let targets = vec![case.process_of_a().proc(A.worker())];
    let jump = Jump::prepare(&NoRun, targets, "the worker's", clocks, seconds)?;

    let fault = case.begin_fault(name.into(), jump.kind(), jump.targets());
    let (handle, effect) = jump.inject().await;
    *case.victim.skew.lock() = handle;

    let evidence = effect.map(|()| "A's process reads the skewed time".into());
    case.recorder.confirm_fault(Some(fault), evidence)
}

/// Kills all servers, restarts them with their data, and waits until they are ready.
pub(super) async fn restart(case: &mut ClientCase) -> Result<Proved, Stop> {
    let cluster = case.servers.clone();
    let cluster = cluster.ok_or_else(|| Stop::NotApplicable("there are no servers".into()))?;
    let host = &cluster.host;
    let nodes = 0..cluster.own_nodes;

    // Without a lease, the restart is also recorded as a reset of A's connections, because such a
    // holder learns of its loss only at its next request.
    if !case.lock.facts.lease {
        begin_proxy_fault(case, "reset");
    }
    let targets = nodes.clone().map(|node| ProcId::Node(node as u32));
    let fault = case.begin_fault("restart".into(), FaultKind::Kill, targets.collect());

    let killed = try_join_all(nodes.clone().map(|node| host.kill_node(node))).await;
    let evidence = || match &killed {
        Ok(_) => Ok("every server exited, and all are ready again".to_owned()),
        Err(error) => Err(Stop::Missing(format!("a server was not killed: {error}"))),
    };
    let cut_evidence = case.recorder.confirm_fault(case.traffic.fault, evidence());
    let evidence = cut_evidence.and(case.recorder.confirm_fault(Some(fault), evidence()));

    let started = try_join_all(nodes.map(|node| host.restart_node(node, DataFate::Kept))).await;
    if let Err(error) = started {
        case.recorder.failure = Some(format!("the servers did not restart: {error}"));
    }

    // A new client would be no proof of readiness: it could repair the service for the old
    // ones, for example by loading their scripts.
    if let Some(system) = &cluster.service {
        // If the servers never become ready, the fault has not ended, so no heal is recorded.
        let ready = system.join(host, RECOVERY).await;
        ready.map_err(|error| Stop::Missing(error.to_string()))?;
    }

    let cut = case.traffic.fault.take();
    for fault in [Some(fault), cut] {
        case.recorder.heal_fault(fault, || {});
    }
    evidence
}

/// An empty environment for the clock fault, which needs no information about a run.
struct NoRun;

impl Env for NoRun {
    fn run_id(&self) -> &str {
        ""
    }

    fn procs(&self) -> Vec<Proc> {
        Vec::new()
    }

    fn ttl(&self) -> Duration {
        Duration::ZERO
    }
}
