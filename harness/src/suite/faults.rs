//! The faults of a case, and their events in its history.

use std::time::Instant;

use fencepost_history::body::{Action, FaultStatus};
use fencepost_history::{FaultKind, names};
use fencepost_nemesis::{ProcId, Report};

use super::history::Actor::{self, A};
use super::stage::{Stage, Stop};
use crate::record::events;

/// A fault that has started and is not healed yet.
#[must_use]
pub(super) struct Active(Report, usize);

impl Stage {
    fn start_fault(&mut self, name: String, kind: FaultKind, actor: Actor) -> Active {
        self.start_fault_on(name, kind, vec![ProcId::Worker(actor.worker() as u32)])
    }

    pub(super) fn start_fault_on(
        &mut self,
        name: String,
        kind: FaultKind,
        targets: Vec<ProcId>,
    ) -> Active {
        self.faults.push((Instant::now(), None));
        let report = Report {
            id: format!("f{}", self.faults.len()),
            fault: name,
            kind: Some(kind),
            action: Action::Install,
            targets: targets.clone(),
            affects: targets,
            may_end: false,
            serves: None,
            status: FaultStatus::Started,
            reason: None,
            receipt: Default::default(),
            since: None,
        };
        self.history.record(events::fault(&report));
        Active(report, self.faults.len() - 1)
    }

    /// Records whether there is evidence that a fault took effect.
    pub(super) fn confirm(&mut self, fault: &mut Active, confirmed: bool) -> Result<(), Stop> {
        fault.0.status = if confirmed {
            FaultStatus::Installed
        } else {
            FaultStatus::Indeterminate
        };
        self.history.record(events::fault(&fault.0));
        let unconfirmed = || Stop::NotReached(format!("the {} did not take effect", fault.0.fault));
        confirmed.then_some(()).ok_or_else(unconfirmed)
    }

    /// Records that the proxy disturbs the traffic of A.
    pub(super) fn proxy_fault(&mut self, name: &str) -> Result<Active, Stop> {
        let mut fault = self.start_fault(format!("{}{name}", names::PROXY), FaultKind::Cut, A);
        self.confirm(&mut fault, true)?;
        Ok(fault)
    }

    /// Ends a fault by calling `undo`.
    pub(super) fn heal(&mut self, Active(mut report, nth): Active, undo: impl FnOnce(&Stage)) {
        (report.action, report.status) = (Action::Heal, FaultStatus::Started);
        self.history.record(events::fault(&report));
        self.faults[nth].1 = Some(Instant::now());
        undo(self);
        report.status = FaultStatus::Healed;
        self.history.record(events::fault(&report));
    }

    /// Whether a fault was healed between these times.
    pub(super) fn healed_between(&self, from: Instant, to: Instant) -> bool {
        self.faults
            .iter()
            .any(|(_, healed)| healed.is_some_and(|at| (from..=to).contains(&at)))
    }

    /// Stops the process of A.
    pub(super) async fn pause(&mut self) -> Result<Active, Stop> {
        let mut fault = self.start_fault("pause".into(), FaultKind::Pause, A);
        let stopped = self.victim.pause().await;
        self.confirm(&mut fault, stopped)?;
        Ok(fault)
    }

    pub(super) fn resume(&mut self, pause: Active) {
        self.heal(pause, |stage| stage.victim.resume());
    }

    /// Kills an actor's process, and discards whatever its proxy was holding.
    pub(super) async fn kill(&mut self, actor: Actor) -> Result<(), Stop> {
        let Some(worker) = self.worker(actor).cloned() else {
            return Err(Stop::NotReached(format!("{actor} was not started")));
        };
        let held = self
            .client(actor)
            .grant(&self.name)
            .filter(|g| g.holds)
            .cloned();
        let mut fault = self.start_fault("kill".into(), FaultKind::Kill, actor);
        let exited = worker.kill().await;
        worker.proxy.reset(Vec::new());
        // A dead client cannot be a second holder, so nobody needs to try during its lease.
        let lease_end = held.and_then(|grant| grant.lease_end);
        self.contend_from = lease_end.unwrap_or_else(Instant::now);
        self.confirm(&mut fault, exited)
    }

    /// Resets A's connections, and refuses new ones until its lease is over.
    pub(super) async fn outage(&mut self) -> Result<(), Stop> {
        let fault = self.proxy_fault("outage")?;
        let proxy = &self.victim.proxy;
        proxy.reset((0..proxy.addresses().len()).collect());
        self.outlast_holder().await;
        self.heal(fault, |stage| stage.victim.proxy.resume());
        Ok(())
    }

    /// While A is out of reach: waits until a rival holds the lock and A has had time to show
    /// whether it still claims it.
    pub(super) async fn outlast_holder(&mut self) {
        self.contend(&[Actor::B, Actor::C]);
        self.until(self.lock.expiry() * 2, Stage::rival_holds).await;
        self.until(self.leases(0.5), |stage| !stage.holds(A)).await;
    }
}
