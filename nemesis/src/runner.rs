//! `Nemesis`, which installs and heals faults when the scheduler asks for it, and reports each
//! result for the history. It tracks the active faults, and heals any that remain when it is
//! dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::body::{Action, Body, FaultStatus, Told};
use fencepost_history::{FaultKind, Serves};
use serde_json::{Map, Value};

use crate::env::Env;
use crate::far::shares;
use crate::fault::{Fault, Handle, Preset};
use crate::faults::elsewhere;
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt, STALLED_MS};
use crate::target::Targets;
use crate::{registry, resolve};

/// Longest time that one install or heal may take before it is called indeterminate.
const LIMIT: Duration = Duration::from_secs(30);

/// How long a target such as `holder` may match no process before the fault is skipped.
const NOBODY: Duration = Duration::from_secs(1);

/// The progress or result of an install or heal. It becomes a `fault` event in the history.
#[derive(Clone, Debug)]
pub struct Report {
    pub id: String,
    pub fault: String,
    /// `None` if the fault could not be built, in which case it is skipped.
    pub kind: Option<FaultKind>,
    pub action: Action,
    pub targets: Vec<ProcId>,
    pub affects: Vec<ProcId>,
    /// [`Fault::may_end`].
    pub may_end: bool,
    /// The value of [`Order::serves`]. It is set only in install events.
    pub serves: Option<Serves>,
    /// `started` at first, and the receipt's status once the step has finished.
    pub status: FaultStatus,
    pub reason: Option<Reason>,
    pub receipt: Map<String, Value>,
    /// When the fault took effect, if that is known more precisely than the time of this report.
    pub since: Option<Instant>,
}

impl Report {
    fn started(order: &Order) -> Self {
        Report {
            id: order.id.clone(),
            fault: order.fault.clone(),
            kind: None,
            action: Action::Install,
            targets: Vec::new(),
            affects: Vec::new(),
            may_end: false,
            serves: order.serves,
            status: FaultStatus::Started,
            reason: None,
            receipt: Map::new(),
            since: None,
        }
    }

    fn skipped(self, reason: Reason) -> Box<Self> {
        Box::new(self.result(Receipt::skipped(reason)))
    }

    fn result(mut self, receipt: Receipt) -> Self {
        self.status = receipt.status;
        self.reason = receipt.reason;
        self.receipt = receipt.evidence;
        self
    }

    /// Converts the report to the body of a history event.
    pub fn body(&self) -> Body {
        let names = |ids: &[ProcId]| ids.iter().map(|id| id.to_string().into()).collect();
        Body::Fault(Box::new(Told {
            id: self.id.as_str().into(),
            fault: self.fault.as_str().into(),
            kind: Ok(self.kind),
            action: self.action,
            targets: names(&self.targets),
            affects: names(&self.affects),
            may_end: self.may_end,
            serves: self.serves,
            status: Some(self.status),
            reason: self.reason.as_ref().map(|why| why.0.as_str().into()),
            receipt: (&Value::Object(self.receipt.clone())).into(),
        }))
    }

    /// The targets that this step has stopped for a notable time, although the fault is no pause.
    pub fn stalls(&self) -> Vec<(ProcId, Duration)> {
        let stall_of = |id: &ProcId| {
            let ms = self
                .receipt
                .get(STALLED_MS)?
                .get(id.to_string())?
                .as_u64()?;
            Some((*id, Duration::from_millis(ms)))
        };
        self.targets.iter().filter_map(stall_of).collect()
    }

    /// Whether this reports an install rather than a heal.
    pub fn installs(&self) -> bool {
        self.action == Action::Install
    }

    /// Whether the fault's effect was seen.
    #[cfg(test)]
    pub(crate) fn took_hold(&self) -> bool {
        self.status == FaultStatus::Installed
    }
}

/// An order with its fault built and its targets found: ready to install.
pub struct Prepared {
    order: Order,
    fault: Box<dyn Fault>,
    targets: Vec<Proc>,
    started: Report,
}

impl Prepared {
    /// The event to record before the install.
    pub fn started(&self) -> &Report {
        &self.started
    }
}

struct Holding {
    handle: Box<dyn Handle>,
    started: Report,
}

/// Manages all faults of a run. Dropping it heals those that are still active.
///
/// To install a fault, call `prepare`, record `started()`, call `install` and record its report. To
/// heal it, record `heal_started`, call `heal` and record its report.
pub struct Nemesis {
    env: Arc<dyn Env>,
    holding: BTreeMap<String, Holding>,
    /// See [`Handle::outlives_healing`].
    kept: Vec<Box<dyn Handle>>,
}

impl Nemesis {
    pub fn new(env: Arc<dyn Env>) -> Self {
        Nemesis {
            env,
            holding: BTreeMap::new(),
            kept: Vec::new(),
        }
    }

    /// Builds the fault and resolves its targets.
    ///
    /// # Errors
    /// Returns a `skipped` report to record if the fault is unknown or unavailable, or has no
    /// target.
    pub async fn prepare(&mut self, order: Order) -> Result<Prepared, Box<Report>> {
        match registry::build_fault(&order.fault, &order.params) {
            Ok(fault) => self.prepare_built(order, fault).await,
            Err(e) => Err(Report::started(&order).skipped(e.into())),
        }
    }

    /// Like [`Nemesis::prepare`], for a fault that is already configured.
    ///
    /// # Errors
    /// Also if a target is on another machine, because its agent can only build a fault from the
    /// parameters of an order.
    pub async fn prepare_preset(
        &mut self,
        id: String,
        preset: Preset,
        targets: Targets,
    ) -> Result<Prepared, Box<Report>> {
        let order = Order {
            id,
            fault: preset.name.to_string(),
            targets,
            ..Order::default()
        };
        let prepared = self.prepare_built(order, preset.fault).await?;

        if let Some(target) = prepared.targets.iter().find(|p| p.agent().is_some()) {
            let reason = Reason(format!("{} is on another machine", target.id));
            return Err(prepared.started.skipped(reason));
        }
        Ok(prepared)
    }

    async fn prepare_built(
        &mut self,
        order: Order,
        fault: Box<dyn Fault>,
    ) -> Result<Prepared, Box<Report>> {
        let mut started = Report::started(&order);
        started.kind = Some(fault.kind());
        started.may_end = fault.may_end();
        let targets = match resolve::resolve_within(&*self.env, &order, NOBODY).await {
            Ok(t) => t,
            Err(r) => return Err(started.skipped(r)),
        };
        let fault = elsewhere::or_here(fault, &*self.env, &targets);
        started.targets = targets.iter().map(|p| p.id).collect();
        started.affects = fault.affects(&*self.env, &order, &targets);
        let fault = shares::or_here(fault, &targets);
        match fault.available(&*self.env, &order, &targets) {
            Ok(()) => Ok(Prepared {
                order,
                fault,
                targets,
                started,
            }),
            Err(r) => Err(started.skipped(r)),
        }
    }

    /// Installs, and keeps the handle until [`Nemesis::heal`].
    pub async fn install(&mut self, p: Prepared) -> Report {
        let env = self.env.clone();
        let begun = Instant::now();
        let work = p.fault.install(&*env, &p.order, &p.targets);
        let limit = LIMIT + p.fault.time_per_target() * p.targets.len() as u32;
        let Ok(done) = tokio::time::timeout(limit, work).await else {
            let r = Reason::new(format!("install took longer than {} s", limit.as_secs()));
            return p.started.result(Receipt::indeterminate(r));
        };
        if let Some(handle) = done.handle {
            let started = Report {
                action: Action::Heal,
                serves: None,
                ..p.started.clone()
            };
            self.holding
                .insert(p.order.id.clone(), Holding { handle, started });
        }
        let mut report = p.started.result(done.receipt);
        report.since = done.since;
        if let Some(since) = done.since {
            let ms = since.duration_since(begun).as_secs_f64() * 1e3;
            report.receipt.insert("effect_after_ms".into(), ms.into());
        }
        report
    }

    /// The event to record before a heal, or `None` if no fault with this id is active.
    pub fn heal_started(&self, id: &str) -> Option<&Report> {
        self.holding.get(id).map(|h| &h.started)
    }

    /// Heals one fault. Returns `None` if no fault with this id is active.
    pub async fn heal(&mut self, id: &str) -> Option<Report> {
        let mut h = self.holding.remove(id)?;
        let receipt = match tokio::time::timeout(LIMIT, h.handle.heal(&*self.env)).await {
            Ok(receipt) => receipt,
            Err(_) => Receipt::indeterminate(Reason::new(format!(
                "heal took longer than {} s",
                LIMIT.as_secs()
            ))),
        };
        if h.handle.outlives_healing() {
            self.kept.push(h.handle);
        }
        Some(h.started.result(receipt))
    }

    /// The ids of the active faults.
    pub fn holding(&self) -> Vec<String> {
        self.holding.keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::process::Stat;
    use crate::testing::{Started, TestEnv, block_on, order};

    fn nemesis() -> (Started, i32, Nemesis) {
        let s = Started::shell("exec sleep 600");
        let p = s.proc(ProcId::Worker(0));
        let pid = p.root;
        (s, pid, Nemesis::new(TestEnv::of([p]).shared()))
    }

    /// Returns the value of the report's event, as written to the history.
    fn written(report: &Report) -> Value {
        let mut text = Vec::new();
        fencepost_history::json::write_value(&mut text, &report.body().encode());
        serde_json::from_slice(&text).unwrap()
    }

    #[test]
    fn from_order_to_heal() {
        let (_s, pid, mut n) = nemesis();
        block_on(async {
            let o = order("pause", "worker:0", serde_json::json!({}));
            let ready = n.prepare(o).await.ok().unwrap();
            assert_eq!(ready.started().status, FaultStatus::Started);
            let report = n.install(ready).await;
            assert!(report.took_hold());
            let line = written(&report);
            assert_eq!(line["kind"], "pause");
            assert_eq!(line["affects"][0], "worker:0");
            assert_eq!(line["receipt"], Value::Object(report.receipt));
            assert!(Stat::of(pid).unwrap().is_stopped());
            assert_eq!(n.holding(), ["f1"]);
            assert_eq!(n.heal_started("f1").unwrap().action, Action::Heal);
            assert_eq!(n.heal("f1").await.unwrap().status, FaultStatus::Healed);
            assert!(!Stat::of(pid).unwrap().is_stopped());
            assert!(n.heal("f1").await.is_none());
        });
    }

    #[test]
    fn a_preset_is_installed_and_healed() {
        let (_s, pid, mut n) = nemesis();
        let targets = Targets(vec![crate::Target::Proc(ProcId::Worker(0))]);

        block_on(async {
            let ready = n.prepare_preset("s1".into(), crate::presets::pause(), targets);
            let ready = ready.await.ok().unwrap();
            let report = n.install(ready).await;

            assert!(report.took_hold());
            assert_eq!(written(&report)["fault"], "pause");
            assert!(Stat::of(pid).unwrap().is_stopped());
            assert_eq!(n.heal("s1").await.unwrap().status, FaultStatus::Healed);
        });
    }

    #[test]
    fn a_fault_that_may_end_its_targets_says_so() {
        let s = Started::shell("sleep 600");
        let mut env = TestEnv::of([s.proc(ProcId::Node(0))]);
        env.restarts = true;
        let mut n = Nemesis::new(env.shared());
        for (data, may_end) in [("kept", false), ("wiped", true), ("snapshot", true)] {
            let o = order("kill", "node:0", serde_json::json!({ "data": data }));
            let ready = block_on(n.prepare(o)).ok().unwrap();
            assert_eq!(ready.started().may_end, may_end, "{data}");
            let line = written(ready.started());
            assert_eq!(line.get("may_end").is_some(), may_end, "{line}");
        }
    }

    #[test]
    fn what_cannot_be_prepared_is_reported_as_skipped() {
        let (_s, _, mut n) = nemesis();
        for (fault, target) in [
            ("pause", "leader"),
            ("none", "worker:0"),
            ("kill", "worker:0"),
        ] {
            let o = order(fault, target, serde_json::json!({}));
            let report = block_on(n.prepare(o)).err().unwrap();
            assert_eq!(
                (report.status, report.action),
                (FaultStatus::Skipped, Action::Install)
            );
            assert!(report.reason.is_some());
        }
    }

    /// Kills, pauses, restarts and resumes one node. A dead node cannot be paused, and a resume
    /// must not reach a process that was started after the pause.
    #[test]
    fn faults_on_one_node_know_its_state() {
        let s = Started::shell("sleep 600");
        let p = s.proc(ProcId::Node(0));
        let mut env = TestEnv::of([p.clone()]);
        env.restarts = true;
        let env = env.shared();
        let mut n = Nemesis::new(env.clone());
        let with_id = |id: &str, fault: &str| Order {
            id: id.into(),
            ..order(fault, "node:0", serde_json::json!({}))
        };
        block_on(async {
            let ready = n.prepare(with_id("kill", "kill")).await.ok().unwrap();
            assert!(n.install(ready).await.took_hold());
            let down = n.prepare(with_id("pause", "pause")).await.err().unwrap();
            assert_eq!(down.status, FaultStatus::Skipped);
            assert!(down.reason.unwrap().0.contains("does not run"));
            assert_eq!(n.heal("kill").await.unwrap().status, FaultStatus::Healed);
            assert!(n.heal("pause").await.is_none(), "nothing to resume");
            assert!(n.holding().is_empty());

            // The other way round: killed while it is paused.
            let ready = n.prepare(with_id("pause2", "pause")).await.ok().unwrap();
            assert!(n.install(ready).await.took_hold());
            let ready = n.prepare(with_id("kill2", "kill")).await.ok().unwrap();
            assert!(n.install(ready).await.took_hold());
            assert_eq!(n.heal("kill2").await.unwrap().status, FaultStatus::Healed);
            let now = env.procs()[0].root;
            let ready = n.prepare(with_id("pause3", "pause")).await.ok().unwrap();
            assert!(n.install(ready).await.took_hold());
            assert_eq!(n.heal("pause2").await.unwrap().status, FaultStatus::Healed);
            assert!(Stat::of(now).unwrap().is_stopped(), "the third one's");
            assert_eq!(n.heal("pause3").await.unwrap().status, FaultStatus::Healed);
            assert!(!Stat::of(now).unwrap().is_stopped());
        });
    }

    #[test]
    fn dropping_the_nemesis_heals() {
        let (_s, pid, mut n) = nemesis();
        block_on(async {
            let o = order("pause", "worker:0", serde_json::json!({}));
            let ready = n.prepare(o).await.ok().unwrap();
            n.install(ready).await;
        });
        assert!(Stat::of(pid).unwrap().is_stopped());
        drop(n);
        std::thread::sleep(Duration::from_millis(20));
        assert!(!Stat::of(pid).unwrap().is_stopped());
    }
}
