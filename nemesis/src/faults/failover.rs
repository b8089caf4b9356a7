//! The `failover` fault, which asks the lock service to change its leader: it transfers leadership
//! gracefully, or promotes a replica to primary. With `how = "restart"` it kills the leader
//! instead, which needs no support from the service.
//!
//! Verified when the service reports a different leader. Healing restarts a killed leader.
//! Otherwise there is nothing to undo, so it only checks that some node leads.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::body::FaultStatus;
use fencepost_history::{FaultKind, FaultName};
use serde::Deserialize;
use serde_json::json;

use super::elsewhere;
use super::kill::Kill;
use crate::env::{Abilities, Env, LeaderClaims, LeaderHint, TransferLeader};
use crate::far::shares;
use crate::fault::{Fault, Handle, Installed, Place, Preset};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str = "transfer leadership, promote a replica, or restart the leader";

const WAIT: Duration = Duration::from_secs(10);
/// The longest wait for a killed leader's successor, including the kill. The runner abandons an
/// install after 30 s, and the leader would then never be restarted.
const RESTART_LIMIT: Duration = Duration::from_secs(25);

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Failover {
    how: How,
    /// The node that should become the leader. By default the service chooses.
    to: Option<ProcId>,
    /// How long the new leader may take to appear. The default is [`WAIT`], or [`RESTART_LIMIT`]
    /// for a restart.
    wait_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum How {
    /// A transfer if the service supports it, and otherwise a promotion.
    #[default]
    Any,
    Transfer,
    Promote,
    /// Kills the leader, and restarts it on its data once another server leads.
    Restart,
}

impl Failover {
    async fn restart(
        &self,
        env: &dyn Env,
        hint: &dyn LeaderHint,
        order: &Order,
        leader: &Proc,
    ) -> Installed {
        let began = Instant::now();
        let targets = std::slice::from_ref(leader);
        let order = Order {
            fault: "kill".into(),
            params: serde_json::Map::new(),
            ..order.clone()
        };

        let kill = elsewhere::or_here(Box::new(Kill::default()), env, targets);
        let kill = shares::or_here(kill, targets);
        if let Err(reason) = kill.available(env, &order, targets) {
            return Installed::nothing(Receipt::skipped(reason));
        }
        let mut killed = kill.install(env, &order, targets).await;
        if killed.receipt.status != FaultStatus::Installed {
            return killed;
        }

        let left = RESTART_LIMIT.saturating_sub(began.elapsed());
        let wait = self
            .wait_ms
            .map_or(left, |ms| left.min(Duration::from_millis(ms)));
        let mut receipt = changed(hint, None, Some(leader.id), None, wait).await;
        receipt.evidence.remove("requests");
        receipt.evidence.append(&mut killed.receipt.evidence);
        killed.receipt = receipt.proof("how", "restart");
        killed
    }
}

/// Makes `to` the leader, or any follower if it is `None`, and waits up to `wait` for that.
pub fn fail_over(to: Option<ProcId>, wait: Duration) -> Preset {
    let failover = Failover {
        to,
        wait_ms: Some(wait.as_millis() as u64),
        ..Failover::default()
    };
    Preset::new(FaultName::Failover, failover)
}

#[async_trait]
impl Fault for Failover {
    /// A restart counts as a kill, because the server loses its memory and its connections.
    fn kind(&self) -> FaultKind {
        if self.kills() {
            FaultKind::Kill
        } else {
            FaultKind::Failover
        }
    }

    fn kills(&self) -> bool {
        self.how == How::Restart
    }

    fn place(&self) -> Place {
        Place::Controller
    }

    fn deposes(&self) -> bool {
        true
    }

    fn suits(&self, service: Abilities) -> Result<(), Reason> {
        if self.kills() && self.to.is_some() {
            return Err(Reason::new(
                "elects its own leader after a restart, so `to` cannot apply",
            ));
        }
        let moves = match self.how {
            How::Any => service.transfer_leader || service.promote,
            How::Transfer => service.transfer_leader,
            How::Promote => service.promote,
            How::Restart => true,
        };
        match (moves, service.leader_hint) {
            (false, _) if self.how == How::Any => {
                Err(Reason::new("cannot change its leader on request"))
            }
            (false, _) => Err(Reason::new("cannot change its leader by this method")),
            (true, false) => Err(Reason::new("does not report which server is the leader")),
            (true, true) => Ok(()),
        }
    }

    fn available(&self, env: &dyn Env, _order: &Order, _targets: &[Proc]) -> Result<(), Reason> {
        let missing = |why| Reason(format!("this system {why}: kill its leader instead"));
        self.suits(Abilities::of(env)).map_err(missing)
    }

    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed {
        let Some(hint) = env.leader_hint() else {
            return Installed::nothing(Receipt::skipped(Reason::new("no server reports a leader")));
        };
        let claims = hint.claims().await;
        let before = claims.leader;
        if self.kills() {
            // The history already names the targets as the servers that are killed.
            return match (before, targets) {
                (Some(leader), [target]) if target.id == leader => {
                    self.restart(env, hint, order, target).await
                }
                _ => Installed::nothing(Receipt::skipped(Reason::new(
                    "a restart must target the current leader, and no other process",
                ))),
            };
        }
        // If there is no leader, the new primary must be named. Otherwise the old one coming back
        // would look like a successful promotion.
        if before.is_none() && (self.how != How::Promote || self.to.is_none()) {
            let why = claims.why_none();
            let r = format!("{why}: a promotion then needs `how = \"promote\"` and `to`");
            return Installed::nothing(Receipt::skipped(Reason(r)));
        }
        let transfer = env.transfer_leader().filter(|_| self.how != How::Promote);
        let asked = match (self.how, transfer, env.promote()) {
            (_, Some(t), _) => t.transfer(self.to).await,
            (How::Any | How::Promote, _, Some(p)) => p.promote(self.to).await,
            _ => Err("this system cannot change its leader by this method".into()),
        };
        if let Err(e) = asked {
            let r = Reason(format!("the system refused: {e}"));
            return Installed::new(Receipt::indeterminate(r).proof("was", before), Moved);
        }
        let wait = self.wait_ms.map_or(WAIT, Duration::from_millis);
        Installed::new(changed(hint, transfer, before, self.to, wait).await, Moved)
    }
}

/// Waits for a new leader. A follower that is behind can lose the election that a transfer starts,
/// so the transfer is requested again if the old leader steps down and is then elected again.
async fn changed(
    hint: &dyn LeaderHint,
    transfer: Option<&dyn TransferLeader>,
    before: Option<ProcId>,
    to: Option<ProcId>,
    wait: Duration,
) -> Receipt {
    let began = Instant::now();
    let mut claims = LeaderClaims::default();
    let mut has_stepped_down = false;
    let mut requests: u32 = 1;
    while began.elapsed() < wait {
        claims = hint.claims().await;
        let now = claims.leader;
        if now.is_some_and(|n| Some(n) != before && to.is_none_or(|to| to == n)) {
            let took = began.elapsed().as_millis();
            return Receipt::installed()
                .proof("was", before)
                .proof("is", now)
                .proof("requests", requests)
                .proof("took_ms", json!(took as u64));
        }
        if claims.claimants.is_empty() {
            has_stepped_down = true;
        } else if let Some(transfer) = transfer.filter(|_| has_stepped_down && now == before) {
            // A leader that has only just been elected may refuse, so a refusal is tried again.
            requests += 1;
            let left = wait.saturating_sub(began.elapsed());
            let answer = tokio::time::timeout(left, transfer.transfer(to)).await;
            has_stepped_down = !matches!(answer, Ok(Ok(())));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let r = if claims.leader.is_none() && claims != LeaderClaims::default() {
        format!("after {wait:?}, {}", claims.why_none())
    } else {
        format!("no new leader within {wait:?}")
    };
    Receipt::indeterminate(Reason(r))
        .proof("was", before)
        .proof("is", claims.leader)
        .proof("requests", requests)
}

/// The handle of a requested leadership change.
struct Moved;

#[async_trait]
impl Handle for Moved {
    async fn heal(&mut self, env: &dyn Env) -> Receipt {
        let Some(hint) = env.leader_hint() else {
            return Receipt::indeterminate(Reason::new("no server reports a leader"));
        };
        let began = Instant::now();
        while began.elapsed() < WAIT {
            if let Some(leader) = hint.leader().await {
                return Receipt::healed().proof("leader", leader);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Receipt::indeterminate(Reason(format!("no node became the leader within {WAIT:?}")))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Mutex;

    use super::*;
    use crate::env::{Promote, Restart};
    use crate::testing::{TestEnv, block_on, order};

    struct Reports(LeaderClaims);

    #[async_trait]
    impl LeaderHint for Reports {
        async fn leader(&self) -> Option<ProcId> {
            self.0.claimants.first().copied()
        }
        async fn claims(&self) -> LeaderClaims {
            self.0.clone()
        }
    }

    #[test]
    fn two_leaders_and_a_hook_that_times_out_are_reported_as_such() {
        let reason = |claims| {
            let (before, wait) = (Some(ProcId::Node(0)), Duration::from_millis(50));
            let receipt = block_on(changed(&Reports(claims), None, before, None, wait));
            receipt.reason.unwrap().0
        };
        let both = LeaderClaims::of(vec![ProcId::Node(0), ProcId::Node(1)]);
        assert!(reason(both).ends_with("node:0 and node:1 both claim to lead"));
        let silent = LeaderClaims {
            error: Some("the hook timed out".into()),
            ..LeaderClaims::default()
        };
        assert!(reason(silent).ends_with("the hook timed out"));
    }

    /// A service that reports these leaders in turn, and node 1 once it is asked for a transfer.
    struct Elections(Mutex<Vec<Option<u32>>>);

    #[async_trait]
    impl LeaderHint for Elections {
        async fn leader(&self) -> Option<ProcId> {
            let mut leaders = self.0.lock().unwrap();
            let leader = leaders[0];
            if leaders.len() > 1 {
                leaders.remove(0);
            }
            leader.map(ProcId::Node)
        }
    }

    #[async_trait]
    impl TransferLeader for Elections {
        async fn transfer(&self, _to: Option<ProcId>) -> Result<(), String> {
            *self.0.lock().unwrap() = vec![Some(1)];
            Ok(())
        }
    }

    #[test]
    fn a_transfer_is_repeated_only_if_the_old_leader_was_elected_again() {
        let receipt = |leaders, wait| {
            let service = Elections(Mutex::new(leaders));
            let before = Some(ProcId::Node(0));
            block_on(changed(&service, Some(&service), before, None, wait))
        };
        let elected_again = receipt(vec![Some(0), None, Some(0)], WAIT);
        assert_eq!(elected_again.status, FaultStatus::Installed);
        assert_eq!(elected_again.evidence["requests"], 2);
        let still_transferring = receipt(vec![Some(0)], Duration::from_millis(100));
        assert_eq!(still_transferring.status, FaultStatus::Indeterminate);
        assert_eq!(still_transferring.evidence["requests"], 1);
    }

    struct Cluster {
        leader: Mutex<Option<ProcId>>,
        obeys: bool,
        /// If true, the service promotes replicas. Otherwise it transfers leadership.
        promotes: bool,
    }

    impl Env for Cluster {
        fn run_id(&self) -> &'static str {
            "t"
        }
        fn procs(&self) -> Vec<Proc> {
            Vec::new()
        }
        fn ttl(&self) -> Duration {
            WAIT
        }
        fn leader_hint(&self) -> Option<&dyn LeaderHint> {
            Some(self)
        }
        fn transfer_leader(&self) -> Option<&dyn TransferLeader> {
            (!self.promotes).then_some(self as &dyn TransferLeader)
        }
        fn promote(&self) -> Option<&dyn Promote> {
            self.promotes.then_some(self as &dyn Promote)
        }
    }

    #[async_trait]
    impl LeaderHint for Cluster {
        async fn leader(&self) -> Option<ProcId> {
            *self.leader.lock().unwrap()
        }
    }

    #[async_trait]
    impl TransferLeader for Cluster {
        async fn transfer(&self, to: Option<ProcId>) -> Result<(), String> {
            if self.obeys {
                *self.leader.lock().unwrap() = Some(to.unwrap_or(ProcId::Node(1)));
            }
            Ok(())
        }
    }

    #[async_trait]
    impl Promote for Cluster {
        async fn promote(&self, to: Option<ProcId>) -> Result<(), String> {
            self.transfer(to).await
        }
    }

    fn cluster(obeys: bool) -> Cluster {
        Cluster {
            leader: Mutex::new(Some(ProcId::Node(0))),
            obeys,
            promotes: false,
        }
    }

    #[test]
    fn a_new_leader_is_the_proof() {
        let c = cluster(true);
        let fault: Failover = serde_json::from_value(json!({"to": "node:2"})).unwrap();
        let o = order("failover", "leader", json!({}));
        fault.available(&c, &o, &[]).unwrap();
        let mut done = block_on(fault.install(&c, &o, &[]));
        assert_eq!(done.receipt.status, FaultStatus::Installed);
        assert_eq!(done.receipt.evidence["is"], "node:2");
        let healed = block_on(done.handle.as_mut().unwrap().heal(&c));
        assert_eq!(healed.status, FaultStatus::Healed);
    }

    #[test]
    fn an_order_that_changes_nothing_is_not_called_installed() {
        let c = cluster(false);
        let got = block_on(changed(
            &c,
            None,
            Some(ProcId::Node(0)),
            None,
            Duration::from_millis(60),
        ));
        assert_eq!(got.status, FaultStatus::Indeterminate);
        *c.leader.lock().unwrap() = Some(ProcId::Node(1));
        let other = changed(
            &c,
            None,
            Some(ProcId::Node(0)),
            Some(ProcId::Node(2)),
            Duration::from_millis(60),
        );
        assert_eq!(
            block_on(other).status,
            FaultStatus::Indeterminate,
            "another one than asked for"
        );
    }

    #[test]
    fn a_replica_is_promoted_while_nobody_leads() {
        let c = Cluster {
            promotes: true,
            ..cluster(true)
        };
        *c.leader.lock().unwrap() = None;
        let made = |params: serde_json::Value| {
            let fault: Failover = serde_json::from_value(params).unwrap();
            let o = order("failover", "leader", json!({}));
            block_on(fault.install(&c, &o, &[])).receipt
        };
        for unnamed in [
            json!({}),
            json!({"to": "node:2"}),
            json!({"how": "promote"}),
        ] {
            assert_eq!(made(unnamed).status, FaultStatus::Skipped);
        }
        let receipt = made(json!({"how": "promote", "to": "node:2"}));
        assert_eq!(receipt.status, FaultStatus::Installed);
        assert_eq!(receipt.evidence["is"], "node:2");
    }

    #[test]
    fn a_promotion_that_changes_nothing_is_not_called_installed() {
        let c = cluster(false);
        *c.leader.lock().unwrap() = None;
        let wait = Duration::from_millis(60);
        let to = Some(ProcId::Node(2));
        let nobody = block_on(changed(&c, None, None, to, wait));
        assert_eq!(nobody.status, FaultStatus::Indeterminate);
        // The old primary came back instead.
        *c.leader.lock().unwrap() = Some(ProcId::Node(0));
        let old = block_on(changed(&c, None, None, to, wait));
        assert_eq!(old.status, FaultStatus::Indeterminate);
        let healed = block_on(Moved.heal(&c));
        assert_eq!(healed.status, FaultStatus::Healed, "somebody leads");
    }

    /// A service whose leader is node 0 while that runs, and then `successor`.
    struct Electing {
        env: TestEnv,
        successor: Option<ProcId>,
    }

    impl Env for Electing {
        fn run_id(&self) -> &'static str {
            "t"
        }
        fn procs(&self) -> Vec<Proc> {
            self.env.procs()
        }
        fn ttl(&self) -> Duration {
            WAIT
        }
        fn leader_hint(&self) -> Option<&dyn LeaderHint> {
            Some(self)
        }
        fn restart(&self) -> Option<&dyn Restart> {
            self.env.restart()
        }
    }

    #[async_trait]
    impl LeaderHint for Electing {
        async fn leader(&self) -> Option<ProcId> {
            if self.procs()[0].alive() {
                Some(ProcId::Node(0))
            } else {
                self.successor
            }
        }
    }

    #[test]
    fn a_restart_counts_only_if_another_server_takes_over() {
        let params = json!({"how": "restart", "wait_ms": 200});
        let fault: Failover = serde_json::from_value(params.clone()).unwrap();
        let order = order("failover", "leader", params);
        assert_eq!(fault.kind(), FaultKind::Kill);

        for (successor, status) in [
            (Some(ProcId::Node(1)), FaultStatus::Installed),
            (None, FaultStatus::Indeterminate),
        ] {
            let (_running, env) = TestEnv::with_nodes(2);
            let service = Electing { env, successor };
            let nodes = service.procs();
            let on_follower = block_on(fault.install(&service, &order, &nodes[1..]));
            assert_eq!(on_follower.receipt.status, FaultStatus::Skipped);

            fault.available(&service, &order, &nodes[..1]).unwrap();
            let done = block_on(fault.install(&service, &order, &nodes[..1]));
            assert_eq!(done.receipt.status, status);
            assert_eq!(done.receipt.evidence["how"], "restart");
            assert!(!nodes[0].alive() && nodes[1].alive());

            let healed = block_on(done.handle.unwrap().heal(&service));
            assert_eq!(healed.status, FaultStatus::Healed);
            assert_eq!(service.env.started.lock().unwrap()[0].0, ProcId::Node(0));
        }
    }

    #[test]
    fn what_the_system_cannot_do_is_refused() {
        let c = cluster(true);
        let fault: Failover = serde_json::from_value(json!({"how": "promote"})).unwrap();
        assert!(
            fault
                .available(&c, &order("failover", "leader", json!({})), &[])
                .is_err()
        );
    }
}
