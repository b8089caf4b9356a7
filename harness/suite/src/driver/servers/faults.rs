//! Implements the steps of a server case that inject or heal a fault. The `nemesis` crate does the
//! work, and its receipts are the evidence.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::body::FaultStatus;
use fencepost_nemesis::{Nemesis, Order, ProcId, Report, Target, Targets};
use fencepost_reports::suite::ProofKind;
use fencepost_testbed::record::events;
use serde_json::{Value, json};
use tokio::time::sleep_until;

use super::shared::{Active, SharedCase};
use crate::cases::servers::Timing;
use crate::cases::{FAILOVER, Role, SLACK, ServerFault};
use crate::driver::core::{Driver, Proved, Stop};
use crate::driver::process::now;

/// How long a brief fault lasts: long enough for a response, but too short for an election.
const BRIEF_FAULT: Duration = Duration::from_millis(200);

/// The evidence of a step, and for how long the service granted no lock because of it.
pub(super) struct Effect(pub Proved, pub Option<Duration>);

/// A fault that has taken effect.
pub(super) struct Injected {
    pub id: String,
    pub since: Instant,
}

/// Returns an error unless the fault's report has the status `wanted`.
fn confirmed(report: &Report, wanted: FaultStatus) -> Result<(), Stop> {
    let reason = report
        .reason
        .as_ref()
        .map_or("no reason is known", |reason| &reason.0);
    match report.status {
        status if status == wanted => Ok(()),
        // A failover is skipped while the service has no leader.
        FaultStatus::Skipped if report.fault != FAILOVER => {
            Err(Stop::Unsupported(format!("`{}`: {reason}", report.fault)))
        }
        _ => Err(Stop::Missing(format!(
            "the fault `{}` was not verified: {reason}",
            report.fault
        ))),
    }
}

impl SharedCase {
    /// Injects a fault in a task of its own, so that an interrupt cannot leave it half done.
    pub(super) async fn inject(
        self: &Arc<Self>,
        (fault, params): (&str, Value),
        nodes: &[usize],
    ) -> Result<Injected, Stop> {
        let targets = nodes.iter().map(|n| Target::Proc(ProcId::Node(*n as u32)));
        self.faults.lock().orders += 1;
        let order = Order {
            id: format!("s{}", self.faults.lock().orders),
            fault: fault.into(),
            targets: Targets(targets.collect()),
            params: params.as_object().cloned().unwrap_or_default(),
            ..Order::default()
        };
        let shared = self.clone();
        let installing = tokio::spawn(async move {
            let mut nemesis = shared.nemesis.lock().await;
            let report = match nemesis.prepare(order).await {
                Ok(prepared) => {
                    shared
                        .remote
                        .record(events::fault(prepared.started()))
                        .await;
                    nemesis.install(prepared).await
                }
                Err(skipped) => *skipped,
            };
            shared.remote.record(events::fault(&report)).await;
            report
        });
        let report = installing.await.map_err(|e| Stop::Missing(e.to_string()))?;
        confirmed(&report, FaultStatus::Installed)?;
        let (id, since) = (report.id, report.since.unwrap_or_else(now));
        Ok(Injected { id, since })
    }

    /// Heals the faults whose ids `is_meant` accepts, even if the case is interrupted meanwhile.
    pub(super) async fn undo(
        self: &Arc<Self>,
        is_meant: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Result<(), Stop> {
        let shared = self.clone();
        let healing = tokio::spawn(async move {
            let (mut nemesis, mut result) = (shared.nemesis.lock().await, Ok(()));
            for id in nemesis.holding().iter().rev().filter(|id| is_meant(id)) {
                result = result.and(shared.undo_one(&mut nemesis, id).await);
            }
            result
        });
        healing.await.map_err(|e| Stop::Missing(e.to_string()))?
    }

    async fn undo_one(&self, nemesis: &mut Nemesis, id: &str) -> Result<(), Stop> {
        if let Some(started) = nemesis.heal_started(id).map(events::fault) {
            self.remote.record(started).await;
        }
        let Some(report) = nemesis.heal(id).await else {
            return Ok(());
        };
        self.remote.record(events::fault(&report)).await;
        confirmed(&report, FaultStatus::Healed)
    }

    /// Heals every fault, except that the disks go on tracking their writes for a later power cut.
    pub(super) async fn undo_all(self: &Arc<Self>) -> Result<(), Stop> {
        let tracking = self.faults.lock().write_tracking.clone();
        self.undo(move |id| Some(id) != tracking.as_deref()).await
    }

    pub(super) async fn require_leader(&self) -> Result<usize, Stop> {
        let found = self.await_leader(self.servers.recovery).await;
        found.ok_or(Stop::Missing("no leader was found in time".into()))
    }

    /// Chooses the nodes that have this role now.
    pub(super) async fn bind(&self, fault: ServerFault, role: Role) -> Result<Vec<usize>, Stop> {
        let mut leader = None;
        if role.needs_leader() {
            leader = Some(self.require_leader().await?);
        }
        let (mut others, faults) = (self.healthy_replicas(), self.faults.lock());
        others.retain(|node| Some(*node) != leader);
        others.sort_by_key(|node| faults.ever_hit.contains(node));
        let first = |count: usize| others.iter().copied().take(count).collect::<Vec<_>>();
        let mut nodes = match role {
            Role::Leader => Vec::from_iter(leader),
            Role::Follower => first(1),
            Role::Followers => first(usize::MAX),
            Role::Minority => first((self.servers.replicas.len() - self.servers.majority()).max(1)),
            Role::Majority => first(self.servers.majority()),
            Role::All => (0..self.servers.nodes).collect(),
            Role::Same => faults.last_hit.clone(),
            Role::Node(node) => vec![node],
        };
        if fault == ServerFault::CutLink {
            let peers = others
                .iter()
                .chain(&leader)
                .filter(|node| !nodes.contains(node));
            nodes = nodes.iter().chain(peers).copied().take(2).collect();
        }
        // The list decides whether the servers of the last fault can get another.
        let is_taken = role != Role::Same && nodes.iter().any(|node| faults.is_down(*node));
        if nodes.is_empty() || is_taken {
            return Err(Stop::NotApplicable(format!(
                "no healthy server is left for `{fault}`"
            )));
        }
        nodes.sort_unstable();
        Ok(nodes)
    }

    /// Counts the held locks, and fails if there are none, because a fault would then show nothing.
    async fn count_holds(&self) -> Result<usize, Stop> {
        let count = |driver: &mut Driver| {
            let grants = driver.state.grants.iter();
            grants
                .filter(|grant| grant.is_held() && !grant.left(now()).is_zero())
                .count()
        };
        match self.remote.with(count).await {
            0 => Err(Stop::Missing(
                "no lock was held when the fault was due".into(),
            )),
            count => Ok(count),
        }
    }

    fn remember(&self, nodes: &[usize], since: Instant) {
        let mut faults = self.faults.lock();
        (faults.last_hit, faults.changed_at) = (nodes.to_vec(), Some(since));
        faults.ever_hit.extend(nodes);
    }

    /// Marks a fault as active. The next call of `inject` must inject it, so that their ids match.
    pub(super) fn mark_active(&self, (fault, role): (ServerFault, Role), nodes: &[usize]) {
        let mut faults = self.faults.lock();
        let (nodes, order) = (nodes.to_vec(), format!("s{}", faults.orders + 1));
        faults.active.push(Active {
            fault,
            role,
            nodes,
            order,
            since: now(),
        });
    }

    /// Injects a fault of the case's list.
    pub(super) async fn begin(
        self: &Arc<Self>,
        (fault, role): (ServerFault, Role),
        nodes: &[usize],
    ) -> Result<Injected, Stop> {
        self.transition.notify_waiters();
        if fault.lasts() {
            self.mark_active((fault, role), nodes);
        }
        match fault {
            ServerFault::CutLink => self.announce(nodes, "partitioned from each other"),
            _ => self.announce(nodes, fault.about().participle),
        }
        let (name, params) = fault.about().order;
        let params = params.parse().expect("invariant: a test parses every row");
        let injected = self.inject((name, params), nodes).await?;
        self.remember(nodes, injected.since);
        // A lock that is granted in between may still get the old time.
        if fault.is_of_clock() {
            self.announce(nodes, "confirmed to read the new time");
        }
        Ok(injected)
    }

    /// Injects a fault, and waits for the service.
    pub(super) async fn apply(
        self: &Arc<Self>,
        fault: ServerFault,
        role: Role,
        timing: Timing,
    ) -> Result<Effect, Stop> {
        let nodes = self.bind(fault, role).await?;
        let holds = self.count_holds().await?;
        let is_quiet = self.locks.lock().is_quiet;
        let mut no_tries = None;
        if timing == Timing::Quiet {
            no_tries = Some(self.suspend_tries().await);
        } else if !is_quiet {
            self.launch_acquires(2);
        }
        let Injected { id, since } = self.begin((fault, role), &nodes).await?;
        drop(no_tries);
        if fault == ServerFault::PowerCut {
            self.cut_power(&nodes, None).await?;
        }
        if fault.lasts() {
            self.launch_acquires(3);
            self.launch_releases();
        } else {
            self.undo(move |own| own == id).await?;
        }
        let mut served_at = None;
        if timing == Timing::Brief {
            tokio::time::sleep(BRIEF_FAULT).await;
        } else {
            served_at = self.await_service(fault).await?;
        }
        let outage = served_at.map(|at| at.saturating_duration_since(since));
        let then = match outage {
            Some(time) => format!("a lock was granted {:.1} s later", time.as_secs_f64()),
            None if timing == Timing::Brief => "more were requested".into(),
            None => "no lock was seen to be granted while it lasted".into(),
        };
        let text = format!(
            "it hit {} while {holds} locks were held, and {then}",
            self.named(&nodes)
        );
        Ok(Effect(Proved(ProofKind::Fault, text), outage))
    }

    /// Waits for the first grant after a fault, and returns its time, or `None` if none came.
    async fn await_service(self: &Arc<Self>, fault: ServerFault) -> Result<Option<Instant>, Stop> {
        if self.faults.lock().active.is_empty() {
            return self.await_recovery().await.map(Some);
        }
        let mut served_at = None;
        if self.healthy_replicas().len() >= self.servers.majority() {
            let limit = self.failover_limit();
            served_at = self.await_majority(limit).await;
            let shared = self.clone();
            self.spawn(async move {
                shared.await_leader(limit).await;
            });
            if served_at.is_none() {
                let seconds = limit.as_secs();
                let note = "A majority of the servers was left, but granted no lock";
                self.note(format!("{note} within {seconds} s after `{fault}`."))
                    .await;
            }
        }
        let mut faults = self.faults.lock();
        faults.is_unavailable = served_at.is_none();
        faults.changed_at = served_at.or(faults.changed_at);
        Ok(served_at)
    }

    /// Asks the service to make `to` its leader, or any follower if `None`, and waits for that.
    pub(super) async fn transfer_to(
        self: &Arc<Self>,
        to: Option<usize>,
        wait: Duration,
    ) -> Result<(), Stop> {
        let to = to.map(|node| ProcId::Node(node as u32));
        let params = json!({"to": to, "wait_ms": wait.as_millis()});
        let replicas = self.healthy_replicas();
        let injected = self.inject((FAILOVER, params), &replicas).await;
        let id = format!("s{}", self.faults.lock().orders);
        let healed = self.undo(move |own| own == id).await;
        injected.map(drop).and(healed)
    }

    pub(super) async fn fail_over(self: &Arc<Self>) -> Result<Effect, Stop> {
        let holds = self.count_holds().await?;
        let follower = self.bind(ServerFault::Restart, Role::Follower).await?;
        let (old, since) = (Vec::from_iter(self.faults.lock().leader), now());
        self.launch_acquires(2);
        self.announce(&old, "to be replaced as the leader");
        // A service that hands over by itself chooses its best follower.
        let to = follower
            .first()
            .copied()
            .filter(|_| !self.servers.can_transfer);
        let mut moved = Ok(());
        for _ in 0..3 {
            moved = self.transfer_to(to, self.failover_limit()).await;
            if moved.is_ok() || !self.servers.can_transfer {
                break;
            }
        }
        // A promotion does not ask the old primary, which may go on claiming to lead.
        if !self.servers.can_transfer {
            self.faults.lock().deposed.extend(&old);
        }
        if self
            .find_leader()
            .await
            .is_none_or(|new| old.contains(&new))
        {
            moved?;
        }
        self.remember(&old, since);
        let served_at = self.await_majority(self.servers.recovery).await;
        let served_at = served_at.ok_or(Stop::Missing("the new leader granted no lock".into()))?;
        let text = format!(
            "{} was replaced while {holds} locks were held",
            self.named(&old)
        );
        Ok(Effect(
            Proved(ProofKind::Fault, text),
            Some(served_at - since),
        ))
    }

    /// Waits until an ordinary lease from before the fault has run out, even if a new leader has
    /// started it again, and until rivals have tried those locks.
    pub(super) async fn outlast(&self) -> Proved {
        let since = self.faults.lock().changed_at.unwrap_or_else(now);
        let grace = self.lock.lease * self.servers.expiry_factor.saturating_sub(1);
        let time = self.lock.expiry() + grace + self.lock.lease / 2;
        sleep_until((since + time).into()).await;
        Proved(
            ProofKind::Time,
            format!("{:.1} s passed", time.as_secs_f64()),
        )
    }

    /// Waits until the holder that has just been killed has little of its lease left. Its expiry
    /// is then one of the first writes under the next fault, which can take a second to begin.
    pub(super) async fn lapse(&self) -> Proved {
        let time = (self.lock.lease * self.servers.expiry_factor).saturating_sub(SLACK);
        tokio::time::sleep(time).await;
        Proved(
            ProofKind::Time,
            format!("{:.1} s passed", time.as_secs_f64()),
        )
    }

    fn announce_end(&self, Active { fault, nodes, .. }: &Active) {
        if fault.kills() || *fault == ServerFault::Stop {
            self.announce(nodes, "started again");
        } else {
            self.announce(nodes, &format!("released from the fault `{fault}`"));
        }
    }

    /// Ends the active fault that `heal.ROLE` means, without waiting for the servers.
    pub(super) async fn end_fault(self: &Arc<Self>, role: Role) -> Result<Active, Stop> {
        let active = self.faults.lock().active.clone();
        let at = role.position_in(active.iter().map(|active| active.role));
        let at = at.ok_or(Stop::Missing("no such fault was active".into()))?;
        let order = active[at].order.clone();
        self.transition.notify_waiters();
        self.announce_end(&active[at]);
        self.undo(move |id| id == order).await?;
        Ok(self.faults.lock().end(at, now()))
    }

    pub(super) async fn heal_one(self: &Arc<Self>, role: Role) -> Result<Effect, Stop> {
        let (since, ended) = (now(), self.end_fault(role).await?);
        let has_majority = self.healthy_replicas().len() >= self.servers.majority();
        let mut text = format!("the fault of {} ended", self.named(&ended.nodes));
        if self.faults.lock().active.is_empty() {
            self.await_recovery().await?;
        } else if has_majority {
            let served_at = self.await_majority(self.recovery_limit()).await;
            let why = "the majority that had returned granted no lock";
            let served_at = served_at.ok_or(Stop::OtherPath(why.into()))?;
            let mut faults = self.faults.lock();
            (faults.is_unavailable, faults.changed_at) = (false, Some(served_at));
        }
        if has_majority {
            text += &format!(
                ", and a lock was granted {:.1} s later",
                since.elapsed().as_secs_f64()
            );
        }
        Ok(Effect(Proved(ProofKind::Heal, text), None))
    }

    pub(super) async fn heal(self: &Arc<Self>) -> Result<Effect, Stop> {
        if !self.locks.lock().is_quiet {
            self.launch_acquires(1);
        }
        let (active, was_unavailable) = {
            let faults = self.faults.lock();
            (faults.active.clone(), faults.is_unavailable)
        };
        let since = now();
        self.transition.notify_waiters();
        for fault in &active {
            self.announce_end(fault);
        }
        self.undo_all().await?;
        self.faults.lock().end_all(now());
        let outage = self.await_recovery().await? - since;
        let mut text = format!(
            "every server served again {:.1} s later",
            since.elapsed().as_secs_f64()
        );
        let mut healed: Vec<usize> = active.into_iter().flat_map(|active| active.nodes).collect();
        healed.retain(|node| self.has_received_snapshot(*node, since));
        if !healed.is_empty() {
            text += &format!(
                ", and {} logged the receipt of a snapshot",
                self.named(&healed)
            );
        }
        Ok(Effect(
            Proved(ProofKind::Heal, text),
            was_unavailable.then_some(outage),
        ))
    }
}
