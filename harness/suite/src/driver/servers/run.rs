//! The main loop of a server case. It passes each action to the method that implements it, and
//! records the evidence. It also heals every fault when a case ends.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fencepost_history::body::Phase;
use fencepost_nemesis::Nemesis;
use fencepost_reports::suite::TraceLine;
use fencepost_systems::images::fnv;
use fencepost_testbed::disks::persist_first_start;
use fencepost_testbed::record::events;
use fencepost_workloads::protocol::Answer;
use futures_util::future::join_all;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use tokio::sync::SetOnce;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::faults::Effect;
use super::health::Unhealthy;
use super::remote::{self, Held, Inbox};
use super::roles::{KEEPER, Lease, WorkerRoles};
use super::shared::SharedCase;
use super::trace;
use crate::cases::servers::Timing;
use crate::cases::{
    Actor, FAILOVER, Lock, Routing, SLACK, ServerAction, ServerFault, ServerStep, Servers,
};
use crate::driver::cluster::Cluster;
use crate::driver::core::{Driver, Proved, Stop};
use crate::driver::process::{Call, now};

/// A driver with the workers and the servers of one case. Dropping it ends the workers.
pub(crate) struct ServerCase {
    pub driver: Driver,
    shared: Arc<SharedCase>,
    inbox: Inbox,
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
        let is_crash_point =
            |action: &ServerAction| matches!(action, ServerAction::Step(ServerStep::At(..)));
        if !actions.iter().any(is_crash_point) {
            persist_first_start(&env.nodes).map_err(|e| e.to_string())?;
        }
        let doomed = actions
            .iter()
            .filter(|a| matches!(a, ServerAction::KillHolder(_)));
        let roles = WorkerRoles::new(lock, servers, cluster, doomed.count());
        let name = format!("fp{}-0000", cluster.run_id);
        let mut driver = Driver::new(lock, &name, Some(cluster.clone()));
        driver.use_numbered_clients(roles.workers());
        roles.start(&mut driver, cluster, dir).await?;
        driver.evidence.lease_ms = lock.facts.lease.then_some(lock.lease.as_millis() as u64);
        driver.record(events::phase(Phase::Load));
        if servers.has_one_counter {
            driver.record(events::one_counter());
        }
        driver.evidence.services.clone_from(&servers.services);
        let text: String = actions.iter().map(ToString::to_string).collect();
        let ((remote, inbox), ended) = (remote::channel(), CancellationToken::new());
        let shared = Arc::new(SharedCase {
            remote,
            lock: lock.clone(),
            servers: servers.clone(),
            routing: servers.routing.into(),
            roles,
            cluster: cluster.clone(),
            nemesis: Nemesis::new(env.clone()).into(),
            env,
            prefix: driver.prefix.clone(),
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
        shared.start_monitor();
        Ok(ServerCase {
            driver,
            shared,
            inbox,
            _tasks: ended.drop_guard(),
        })
    }

    /// Lets the case's tasks use the driver until `work` ends, a server exits or a worker fails.
    async fn serve<T>(&mut self, work: impl Future<Output = Result<T, Stop>>) -> Result<T, Stop> {
        let shared = &self.shared;
        let worker_failure = shared.remote.until(|driver| driver.state.failure.clone());
        let guarded = async {
            tokio::select! {
                result = work => result,
                why = shared.crash.wait() => Err(Stop::Missing(why.clone())),
                why = worker_failure => Err(Stop::Missing(why)),
            }
        };
        self.driver.serve(&mut self.inbox, Box::pin(guarded)).await
    }

    /// Runs the actions up to the first one whose evidence is missing. `is_decided` is asked after
    /// the actions in which most violations occur, and can end the case early.
    pub(crate) async fn run(
        &mut self,
        actions: &[ServerAction],
        is_decided: impl Fn(&Driver) -> bool,
    ) {
        let first = self
            .driver
            .plan(actions.iter().map(ServerAction::to_string));
        for (nth, action) in actions.iter().enumerate() {
            let began = self.driver.state.time(now());
            let step = &mut self.driver.evidence.steps[first + nth];
            step.began = Some(began);
            step.fault = match action {
                ServerAction::Step(step) => step.kind(),
                // A change of the leader can itself lose a write of such a service.
                ServerAction::AuditOtherLeaders if self.shared.lock.facts.asynchronous => {
                    Some(FAILOVER)
                }
                _ => None,
            }
            .map(Into::into);
            if let Some(journal) = &self.driver.state.journal {
                journal.begin_step(&self.driver.evidence, first + nth);
            }
            let result = self.perform(*action, &actions[nth..]).await;
            let result = result.map(|Effect(proved, outage)| {
                let step = &mut self.driver.evidence.steps[first + nth];
                step.unavailable_ms = outage.map(|time| time.as_millis() as u64);
                proved
            });
            let is_telling = matches!(
                action,
                ServerAction::Step(ServerStep::Outlast | ServerStep::At(..))
                    | ServerAction::Audit
                    | ServerAction::AuditOtherLeaders
            );
            if self.driver.conclude(first + nth, result).is_err()
                || (is_telling && is_decided(&self.driver))
            {
                return;
            }
        }
    }

    /// Performs one action. `remaining` has this action and all later ones.
    async fn perform(
        &mut self,
        action: ServerAction,
        remaining: &[ServerAction],
    ) -> Result<Effect, Stop> {
        let shared = self.shared.clone();
        if let ServerAction::KillHolder(nth) = action {
            let worker = shared.roles.doomed(nth);
            let take = async {
                shared.take_doomed_locks(worker).await;
                Ok(())
            };
            self.serve(take).await?;
            let killed = self.driver.kill(Actor::numbered(worker, 0)).await;
            return killed.map(|proved| Effect(proved, None));
        }
        if action == ServerAction::KillVisitor {
            let killed = self
                .driver
                .kill(Actor::numbered(shared.roles.visitor(), 0))
                .await;
            return killed.map(|proved| Effect(proved, None));
        }
        self.serve(async {
            shared.track_writes_for(remaining).await?;
            let result = tokio::select! {
                result = shared.perform(action, remaining) => result,
                outage = shared.watch_for_outage() => Err(outage),
            };
            // The evidence may be missing because the service has stopped for good.
            if let Err(Stop::Missing(_) | Stop::OtherPath(_)) = result {
                shared.confirm_service().await?;
            }
            result
        })
        .await
    }

    /// Checks that grants, renewals and releases work without any fault.
    pub(crate) async fn check_health(&mut self) -> Result<(), Unhealthy> {
        let shared = self.shared.clone();
        let step = self
            .driver
            .plan(["Clients acquire, renew and release locks".to_owned()]);
        self.driver.evidence.steps[step].began = Some(self.driver.state.time(now()));
        let result = self.serve(shared.check_health()).await;
        self.driver
            .conclude(step, result)
            .map_err(|_| Unhealthy::Service)
    }

    pub(crate) async fn check_hooks(&mut self) -> Result<(), Unhealthy> {
        let shared = self.shared.clone();
        let checked = self.serve(async { Ok(shared.check_hooks().await) }).await;
        checked.unwrap_or(Err(Unhealthy::Service))
    }

    /// Measures which servers serve a client that can reach only one, and the time of a failover.
    pub(crate) async fn calibrate(&mut self) -> Result<(Routing, Option<Duration>), Stop> {
        let shared = self.shared.clone();
        self.serve(shared.calibrate()).await
    }

    /// Whether the lock grants its usual lease even to a worker that is set up for a long one.
    pub(crate) async fn ignores_lease(&mut self) -> bool {
        let shared = self.shared.clone();
        let take = async { Ok(shared.take(KEEPER, "held", Lease::Long).await.held()) };
        let Ok(Some(held)) = self.serve(take).await else {
            return false;
        };
        let granted = self
            .driver
            .state
            .grant(held.actor, &held.key)
            .and_then(|grant| grant.ttl);
        granted.is_some_and(|ttl| ttl <= self.shared.lock.lease)
    }

    /// Heals every fault, has the clients release what they hold, and ends the history. A server
    /// that the case did not start keeps running, so this matters even after an interrupt.
    pub(crate) async fn close(&mut self, is_finished: bool) {
        let shared = self.shared.clone();
        shared.settled.cancel();
        let cleaning = async {
            if let Err(stop) = shared.undo(|_| true).await {
                shared
                    .note(format!("A fault could not be healed: {stop}."))
                    .await;
            }
            // If a server has just exited, the monitor is about to record that.
            if !shared.env.dead_nodes().is_empty() {
                shared.crash.wait().await;
            }
            let owed = |driver: &mut Driver| {
                let grants = driver.state.grants.iter().filter(|g| g.owes_release());
                let held = grants.map(|g| Held {
                    actor: g.actor,
                    key: g.hold.key.clone(),
                });
                held.collect::<Vec<_>>()
            };
            let owed = shared.remote.with(owed).await;
            let releases = join_all(owed.iter().map(|held| shared.remote.release(held)));
            let _ = timeout(2 * SLACK, releases).await;
        };
        // The case's own servers are about to be removed, so an interrupt need not wait for them.
        let is_hurried = !is_finished && shared.lock.owns_servers;
        let limit = if is_hurried { SLACK } else { Duration::MAX };
        let _ = self
            .driver
            .serve(&mut self.inbox, timeout(limit, cleaning))
            .await;
        shared.ended.cancel();
        shared.env.logs.measure();
        let open: Vec<Call> = self.driver.state.open_calls().collect();
        for call in open {
            let unknown = Answer::Info("the case ended".into());
            self.driver.state.complete(call, unknown, None, now());
        }
        self.driver.record(events::phase(Phase::End));
        self.driver.evidence.noise = self.driver.state.meter.noise.clone();
    }

    /// Leaves out the first tries at crash points, which an earlier attempt has made.
    pub(crate) fn skip_tries(&self, count: usize) {
        self.shared.passes.lock().skipped = count;
    }

    /// How many tries have been made or skipped, if the case ended before its audit.
    pub(crate) fn ended_after_tries(&self) -> Option<usize> {
        let is_audited = self.shared.locks.lock().is_audited;
        (!is_audited).then(|| self.shared.passes.lock().begun)
    }

    /// The error if the case names a crash point that its phase does not have.
    pub(crate) fn unknown_point(&self) -> Option<&String> {
        self.shared.unknown_point.get()
    }

    pub(crate) fn trace(&self) -> Vec<TraceLine> {
        trace::lines(&self.driver, &self.shared)
    }
}

impl SharedCase {
    async fn perform(
        self: &Arc<Self>,
        action: ServerAction,
        remaining: &[ServerAction],
    ) -> Result<Effect, Stop> {
        // A server that survives its crash point may grant a held lock, so it gets every try.
        self.locks.lock().has_few_tries = match action {
            ServerAction::Step(ServerStep::At(fault, ..)) => fault.kills(),
            action => action == ServerAction::Step(ServerStep::Fill),
        };
        let proved: Proved = match action {
            ServerAction::Step(step @ ServerStep::Fault(fault, role)) => {
                let timing = Timing::draw(step, remaining, &mut *self.rng.lock());
                return self.apply(fault, role, timing).await;
            }
            ServerAction::Step(ServerStep::Failover) => return self.fail_over().await,
            ServerAction::Step(ServerStep::Heal) => return self.heal().await,
            ServerAction::Step(ServerStep::Outlast) => self.outlast().await,
            ServerAction::Step(ServerStep::HealOne(role)) => return self.heal_one(role).await,
            ServerAction::Step(ServerStep::At(fault, role, moment)) => {
                let proved = self.strike_at(fault, role, moment).await?;
                if action.needs_snapshot()
                    && !remaining[1..].iter().any(|later| later.needs_snapshot())
                {
                    self.require_snapshot().await;
                }
                proved
            }
            ServerAction::Step(ServerStep::Tries(_)) => {
                unreachable!("invariant: a list is expanded before it runs")
            }
            ServerAction::Step(ServerStep::Lapse) => self.lapse().await,
            ServerAction::Step(ServerStep::Fill) => self.fill().await?,
            // In other cases, the writes of the races would bring a snapshot at the wrong time.
            ServerAction::Populate => {
                self.populate(remaining.contains(&ServerAction::Step(ServerStep::Outlast)))
                    .await?
            }
            ServerAction::AddLocks | ServerAction::KillHolder(_) | ServerAction::KillVisitor => {
                self.add_locks().await
            }
            ServerAction::Audit => self.audit().await?,
            ServerAction::AuditOtherLeaders => self.audit_other_leaders().await?,
            ServerAction::AuditExpiry => self.audit_expiry().await?,
        };
        Ok(Effect(proved, None))
    }

    /// Makes the disks track unsynced writes if a power cut is still to come, and stops that
    /// otherwise.
    async fn track_writes_for(self: &Arc<Self>, remaining: &[ServerAction]) -> Result<(), Stop> {
        use ServerFault::{Kill, PowerCut};
        let next_crash = remaining.iter().find_map(|action| match action {
            ServerAction::Step(ServerStep::Fault(PowerCut, _)) => Some(PowerCut),
            // Such a step tracks the writes itself, for each try.
            ServerAction::Step(ServerStep::At(..)) => Some(Kill),
            _ => None,
        });
        let (is_tracking, is_whole) = {
            let faults = self.faults.lock();
            (faults.write_tracking.is_some(), faults.active.is_empty())
        };
        match next_crash {
            Some(PowerCut) if !is_tracking && is_whole => {
                self.track_writes(&Vec::from_iter(0..self.servers.nodes))
                    .await
            }
            Some(PowerCut) => Ok(()),
            _ => self.stop_tracking_writes().await,
        }
    }
}
