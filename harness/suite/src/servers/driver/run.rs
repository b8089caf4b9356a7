//! The main loop of a server case. It passes each action to the method that implements it, and
//! records the evidence. It also heals every fault when a case ends.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fencepost_history::FaultName;
use fencepost_history::body::Phase;
use fencepost_nemesis::Nemesis;
use fencepost_reports::suite::{GapKind, Link, TraceLine};
use fencepost_systems::images::fnv;
use fencepost_testbed::disks::persist_first_start;
use fencepost_testbed::record::events;
use fencepost_workloads::protocol::Answer;
use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use tokio::sync::SetOnce;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::aim::Aim;
use super::audit::Through;
use super::clients::Clients;
use super::faults::Effect;
use super::health::Unhealthy;
use super::roles::{KEEPER, Lease, WorkerRoles};
use super::shared::SharedCase;
use super::{
    audit, crash_points, disks, faults, health, injection, locks, measure, monitor, trace, writers,
};
use crate::lock::{Actor, Lock, SLACK};
use crate::servers::cases::{
    Routing, ServerAction, ServerFault, ServerList, ServerStep, Servers, Timing,
};
use crate::workers::proof::{Proved, Stop};
use crate::workers::recorder::{Record, Recorder};
use crate::workers::{Cluster, now};

/// One running server case. Dropping it ends its tasks and its workers.
pub(crate) struct ServerCase {
    shared: Arc<SharedCase>,
    _tasks: DropGuard,
}

impl ServerCase {
    /// Starts the workers that these actions need. `dir` is the folder of the case.
    pub(crate) async fn start(
        cluster: &Arc<Cluster>,
        (lock, servers): (&Lock, &Servers),
        (actions, seed): (&[ServerAction], u64),
        dir: &Path,
    ) -> Result<ServerCase, String> {
        let env = cluster.env.clone().ok_or("the lock has no servers")?;
        // Crash points also cover a new cluster, and leave it to the seed what that loses.
        let has_crash_points =
            (actions.iter()).any(|action| matches!(action, ServerAction::Step(ServerStep::At(..))));
        if !has_crash_points {
            persist_first_start(&env.nodes).map_err(|e| e.to_string())?;
        }

        let doomed = actions
            .iter()
            .filter(|action| matches!(action, ServerAction::KillHolder(_)));
        let roles = WorkerRoles::new(lock, servers, cluster, doomed.count());
        let mut recorder = new_recorder(cluster, lock, &roles);
        roles.start(&mut recorder, lock, cluster, dir).await?;

        recorder.evidence.services.clone_from(&servers.services);
        recorder.record(events::phase(Phase::Load));
        if servers.has_one_counter {
            recorder.record(events::one_counter());
        }

        let text: String = actions.iter().map(ToString::to_string).collect();
        let ended = CancellationToken::new();
        let shared = Arc::new(SharedCase {
            prefix: recorder.prefix.clone(),
            clients: Clients::new(recorder, lock),
            lock: lock.clone(),
            servers: servers.clone(),
            routing: servers.routing.into(),
            roles,
            cluster: cluster.clone(),
            nemesis: Nemesis::new(env.clone()).into(),
            env,
            seed,
            rng: ChaCha8Rng::seed_from_u64(seed ^ fnv(text.as_bytes())).into(),
            passes: Mutex::default(),
            transition: Default::default(),
            tries: Default::default(),
            locks: Mutex::default(),
            faults: Mutex::default(),
            crash: SetOnce::new(),
            unknown_point: SetOnce::new(),
            settled: ended.child_token(),
            ended: ended.clone(),
        });
        monitor::start(&shared);

        Ok(ServerCase {
            shared,
            _tasks: ended.drop_guard(),
        })
    }

    /// Locks the case's recorder. Every task of the case waits while the guard exists.
    pub(crate) fn recorder(&self) -> MutexGuard<'_, Recorder> {
        self.shared.clients.recorder()
    }

    /// Runs `work` until it ends, a server exits or a worker fails.
    async fn guard<T>(&self, work: impl Future<Output = Result<T, Stop>>) -> Result<T, Stop> {
        let worker_failure = (self.shared.clients).until(|recorder| recorder.failure.clone());
        tokio::select! {
            result = Box::pin(work) => result,
            why = self.shared.crash.wait() => Err(Stop::Missing(why.clone())),
            why = worker_failure => Err(Stop::Missing(why)),
        }
    }

    /// Records which of the actions belong to which link of a chain.
    pub(crate) fn plan_links(&self, links: &[ServerList], actions: &[ServerAction]) {
        let mut recorder = self.recorder();
        let mut start = recorder.evidence.steps.len();

        let parts = actions.split_inclusive(|action| *action == ServerAction::EndLink);
        for (list, actions) in links.iter().zip(parts) {
            let link = Link {
                case: list.to_string(),
                steps: start..start + actions.len(),
                ..Link::default()
            };
            start = link.steps.end;
            recorder.evidence.links.push(link);
        }
    }

    /// Runs the actions up to the first one whose evidence is missing. `is_decided` is asked after
    /// the actions in which most violations occur, and can end the case early.
    pub(crate) async fn run(&self, actions: &[ServerAction], is_decided: impl Fn() -> bool) {
        let first = (self.recorder()).plan(actions.iter().map(ServerAction::to_string));
        for (nth, action) in actions.iter().enumerate() {
            let step = first + nth;
            let earlier_notes = self.recorder().notes.len();
            self.begin_step(step, *action);

            let result = self.guard(self.perform(*action, &actions[nth..])).await;
            self.assign_notes(step, earlier_notes);
            if self.conclude(step, result).is_err() {
                return;
            }

            let may_show_violation = matches!(
                action,
                ServerAction::Step(ServerStep::Outlast | ServerStep::At(..))
                    | ServerAction::Audit
                    | ServerAction::AuditOtherLeaders
            );
            if may_show_violation && is_decided() {
                return;
            }
        }
    }

    fn begin_step(&self, step: usize, action: ServerAction) {
        let fault = match action {
            ServerAction::Step(step) => step.reported_as(),
            // A change of the leader can itself lose a write of such a service.
            ServerAction::AuditOtherLeaders if self.shared.lock.facts.asynchronous => {
                Some(FaultName::Failover)
            }
            _ => None,
        };

        let mut recorder = self.recorder();
        recorder.evidence.steps[step].fault = fault;
        recorder.begin_step(step);
    }

    /// Assigns the notes after the first `earlier` ones to the link that has this step.
    fn assign_notes(&self, step: usize, earlier: usize) {
        let recorder = &mut *self.recorder();
        let mut links = recorder.evidence.links.iter_mut();
        if let Some(link) = links.find(|link| link.steps.contains(&step)) {
            link.notes.extend_from_slice(&recorder.notes[earlier..]);
        }
    }

    /// Records the evidence of a step, or why it has none.
    fn conclude(&self, step: usize, result: Result<Effect, Stop>) -> Result<(), Stop> {
        let mut recorder = self.recorder();
        let stop = match result {
            Ok(Effect(proof, outage)) => {
                let outage_ms = outage.map(|time| time.as_millis() as u64);
                recorder.evidence.steps[step].unavailable_ms = outage_ms;
                recorder.prove_step(step, proof);
                return Ok(());
            }
            Err(stop) => stop,
        };

        let kind = match stop {
            Stop::NotApplicable(_) => GapKind::Impossible,
            Stop::Unsupported(_) => GapKind::Unsupported,
            Stop::Stuck(_) => GapKind::Stuck,
            _ => GapKind::Missing,
        };
        recorder.add_gap(kind, &stop);
        Err(stop)
    }

    /// Performs one action, and notices if the service stops meanwhile. `remaining` has this action
    /// and all later ones.
    async fn perform(
        &self,
        action: ServerAction,
        remaining: &[ServerAction],
    ) -> Result<Effect, Stop> {
        let case = &self.shared;
        track_writes_for(case, remaining).await?;

        let result = tokio::select! {
            result = perform(case, action, remaining) => result,
            outage = health::watch_for_outage(case) => Err(outage),
        };

        // The evidence may be missing because the service has stopped for good.
        if let Err(Stop::Missing(_) | Stop::OtherPath(_)) = result {
            health::confirm_service(case).await?;
        }
        result
    }

    /// Checks that grants, renewals and releases work without any fault.
    pub(crate) async fn check_health(&self) -> Result<(), Unhealthy> {
        let action = "Clients acquire, renew and release locks";
        let step = self.recorder().plan([action.to_owned()]);
        self.recorder().begin_step(step);

        let result = self.guard(health::check_health(&self.shared)).await;
        self.conclude(step, result.map(|proof| Effect(proof, None)))
            .map_err(|_| Unhealthy::Service)
    }

    pub(crate) async fn check_hooks(&self) -> Result<(), Unhealthy> {
        let check = async { Ok(health::check_hooks(&self.shared).await) };
        self.guard(check).await.unwrap_or(Err(Unhealthy::Service))
    }

    /// Measures which servers serve a client that can reach only one, and the time of a failover.
    pub(crate) async fn calibrate(&self) -> Result<(Routing, Option<Duration>), Stop> {
        self.guard(measure::calibrate(&self.shared)).await
    }

    /// Whether the lock grants its usual lease even to a worker that is set up for a long one.
    pub(crate) async fn ignores_lease(&self) -> bool {
        let case = &self.shared;
        let take = async { Ok(case.take(KEEPER, "held", Lease::Long).await.held()) };
        let Ok(Some(held)) = self.guard(take).await else {
            return false;
        };

        let granted = case.clients.grant(&held).and_then(|grant| grant.ttl);
        granted.is_some_and(|ttl| ttl <= case.lock.lease)
    }

    /// Heals every fault, has the clients release what they hold, and ends the history. A server
    /// that the case did not start keeps running, so this matters even after an interrupt.
    pub(crate) async fn close(&self, is_finished: bool) {
        let case = &self.shared;
        case.settled.cancel();

        // The case's own servers are about to be removed, so an interrupt need not wait for them.
        let is_hurried = !is_finished && case.lock.owns_servers;
        let limit = if is_hurried { SLACK } else { Duration::MAX };
        let _ = timeout(limit, clean_up(case)).await;
        case.ended.cancel();
        case.env.logs.measure();

        let mut recorder = self.recorder();
        for call in Vec::from_iter(recorder.calls.open()) {
            recorder.complete(call, Answer::Info("the case ended".into()), None, now());
        }
        recorder.end_history();
        recorder.evidence.noise = recorder.meter.noise.clone();
    }

    /// Leaves out the first tries at crash points, which an earlier attempt has made.
    pub(crate) fn skip_tries(&self, count: usize) {
        self.shared.passes.lock().skipped = count;
    }

    /// How many tries have been made or skipped, if the case ended before its audit.
    pub(crate) fn ended_after_tries(&self) -> Option<usize> {
        let has_audit_begun = self.shared.locks.lock().has_audit_begun;
        (!has_audit_begun).then(|| self.shared.passes.lock().begun)
    }

    /// The error if the case names a crash point that its phase does not have.
    pub(crate) fn unknown_point(&self) -> Option<&String> {
        self.shared.unknown_point.get()
    }

    /// Returns the record and the trace of a closed case, and ends its workers.
    pub(crate) fn finish(self) -> (Record, Vec<TraceLine>) {
        let mut recorder = self.recorder();
        let trace = trace::lines(&recorder, &self.shared);
        (recorder.finish(), trace)
    }
}

fn new_recorder(cluster: &Cluster, lock: &Lock, roles: &WorkerRoles) -> Recorder {
    let prefix = format!("fp{}-0000", cluster.run_id);
    let actors = (0..roles.workers()).flat_map(Actor::all_of).collect();
    let granularity = Duration::from_millis(lock.facts.granularity_ms);
    let mut recorder = Recorder::new(&prefix, actors, granularity);

    // The claims of so many clients fill the history, and only such a lock needs them as proof.
    recorder.keeps_claims = lock.facts.self_renewing;
    recorder.evidence.lease_ms = lock.facts.lease.then_some(lock.lease.as_millis() as u64);
    recorder
}

/// Heals every fault, and has the clients release what they hold.
async fn clean_up(case: &Arc<SharedCase>) {
    if let Err(stop) = injection::undo(case, |_| true).await {
        case.clients
            .note(format!("A fault could not be healed: {stop}."));
    }

    // If a server has just exited, the monitor is about to record that.
    if case.crashed_node().is_some() {
        case.crash.wait().await;
    }

    let unreleased = case.clients.unreleased();
    let releases = join_all(unreleased.iter().map(|held| case.clients.release(held)));
    let _ = timeout(2 * SLACK, releases).await;
}

async fn perform(
    case: &Arc<SharedCase>,
    action: ServerAction,
    remaining: &[ServerAction],
) -> Result<Effect, Stop> {
    // A server that survives its crash point may grant a held lock, so it gets every try.
    case.locks.lock().has_few_tries = match action {
        ServerAction::Step(ServerStep::At(fault, ..)) => fault.kills(),
        action => action == ServerAction::Step(ServerStep::Fill),
    };

    let proved: Proved = match action {
        ServerAction::Step(step @ ServerStep::Fault(fault, role)) => {
            let timing = Timing::draw(step, remaining, case.seed);
            return faults::apply(case, fault, role, timing).await;
        }
        ServerAction::Step(ServerStep::Failover) => return faults::fail_over(case).await,
        ServerAction::Step(ServerStep::Heal) => return faults::heal(case).await,
        ServerAction::Step(ServerStep::Outlast) => faults::outlast(case).await,
        ServerAction::Step(ServerStep::HealOne(role)) => return faults::heal_one(case, role).await,
        ServerAction::Step(ServerStep::At(fault, role, moment)) => {
            let aim = Aim {
                fault,
                role,
                moment,
            };
            let proved = crash_points::strike_at(case, aim).await?;
            if action.needs_snapshot() && !remaining[1..].iter().any(|later| later.needs_snapshot())
            {
                crash_points::require_snapshot(case);
            }
            proved
        }
        ServerAction::Step(ServerStep::Tries(_) | ServerStep::Audit) => {
            unreachable!("invariant: other actions replace these steps")
        }
        ServerAction::Step(ServerStep::Lapse) => faults::lapse(case).await,
        ServerAction::Step(ServerStep::Fill) => writers::fill(case).await?,
        ServerAction::Populate => locks::populate(case, &remaining[1..]).await?,
        ServerAction::EndLink => {
            let proved = audit::audit_outlasted(case).await?;
            locks::start_over(case, &remaining[1..]).await;
            proved
        }
        ServerAction::AddLocks => locks::add_locks(case).await,
        ServerAction::KillHolder(nth) => {
            let worker = case.roles.doomed(nth);
            locks::take_doomed_locks(case, worker).await;
            case.clients.kill(worker).await?
        }
        ServerAction::KillVisitor => case.clients.kill(case.roles.visitor()).await?,
        ServerAction::Audit => audit::audit(case, Through::EveryServer).await?,
        ServerAction::AuditOtherLeaders => audit::audit_other_leaders(case).await?,
        ServerAction::AuditExpiry => audit::audit_expiry(case).await?,
    };
    Ok(Effect(proved, None))
}

/// Makes the disks track unsynced writes if a power cut is still to come, and stops that
/// otherwise.
async fn track_writes_for(case: &Arc<SharedCase>, remaining: &[ServerAction]) -> Result<(), Stop> {
    use ServerFault::{Kill, PowerCut};

    let next_crash = remaining.iter().find_map(|action| match action {
        ServerAction::Step(ServerStep::Fault(PowerCut, _)) => Some(PowerCut),
        // Such a step tracks the writes itself, for each try.
        ServerAction::Step(ServerStep::At(..)) => Some(Kill),
        _ => None,
    });
    let (is_tracking, is_whole) = {
        let faults = case.faults.lock();
        (faults.write_tracking.is_some(), faults.active.is_empty())
    };

    match next_crash {
        Some(PowerCut) if !is_tracking && is_whole => {
            disks::track_writes(case, &Vec::from_iter(0..case.servers.nodes)).await
        }
        Some(PowerCut) => Ok(()),
        _ => disks::stop_tracking_writes(case).await,
    }
}
