//! The `Fault` trait, which every fault implements to check that it can run, take effect on its
//! targets, and verify that effect. Installing a fault returns the evidence and, if there is
//! anything to undo, a `Handle` that heals it later.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::FaultKind;

use crate::env::{Abilities, Env};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};
use crate::release::Release;

/// Who carries a fault out where a run has several machines ([`far`](crate::far)).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// The agent of each machine, for the targets that it has.
    Targets,
    /// The same, and none sees the targets of another: links among the targets are left alone.
    TargetsTogether,
    /// The controller: the fault asks the service, or must see all its targets at once.
    Controller,
}

/// A configured fault. Built from an order's `params` by the [registry](crate::registry).
///
/// `install` never says `installed` because a command was attempted: it reads the effect back.
#[async_trait]
pub trait Fault: Send + Sync {
    fn kind(&self) -> FaultKind;

    fn place(&self) -> Place {
        Place::Targets
    }

    /// Whether it can be done here at all. Its refusal becomes `skipped(reason)`.
    ///
    /// # Errors
    /// What is missing, with a hint.
    fn available(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Result<(), Reason>;

    /// Whether it could take hold on such targets among all workers and nodes of a run, whoever
    /// else they were. Pure: a run asks before its load.
    ///
    /// # Errors
    /// What is missing.
    fn reaches(&self, _all: &[ProcId], _targets: &[ProcId]) -> Result<(), Reason> {
        Ok(())
    }

    /// What it asks of a service beyond its processes. Pure: a run asks before its load.
    ///
    /// # Errors
    /// What the service lacks.
    fn suits(&self, _service: Abilities) -> Result<(), Reason> {
        Ok(())
    }

    /// What not every machine has and it needs, as `fencepost doctor` calls it.
    fn takes(&self) -> &'static [&'static str] {
        &[]
    }

    /// The release that its targets come back as: a run gets it before its load.
    fn release(&self) -> Option<Release> {
        None
    }

    /// Whether its targets die of it.
    fn kills(&self) -> bool {
        false
    }

    /// Whether a server that it hits looks dead to the others, which may then promote one of their
    /// own.
    fn promotes(&self) -> bool {
        false
    }

    /// Whether it is aimed at a leader so that another takes over: where nobody can, it shows
    /// nothing.
    fn deposes(&self) -> bool {
        false
    }

    /// Installs it, and reads back that it took hold.
    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed;

    /// How long its preparation takes as a rule, at most: it is ordered so much before its effect
    /// is due, and waits for [`Order::its_time`] in between.
    fn lead(&self) -> Duration {
        Duration::ZERO
    }

    /// How much longer than others it may take to install, for each of its targets: it waits for a
    /// server to start.
    fn time_per_target(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether a server that it is aimed at may end by itself because of it, then or later: a full
    /// disk, a disk that has forgotten something. Any other server that ends is a finding.
    fn may_end(&self) -> bool {
        false
    }

    /// Every worker and node whose running, traffic or clock it bends; the targets by default.
    fn affects(&self, _env: &dyn Env, _order: &Order, targets: &[Proc]) -> Vec<ProcId> {
        targets.iter().map(|p| p.id).collect()
    }
}

/// What an install leaves behind: a receipt, and a handle whenever there is anything to undo
/// (also when the receipt is indeterminate).
pub struct Installed {
    pub receipt: Receipt,
    pub handle: Option<Box<dyn Handle>>,
    /// When all of it was in place, where proving it took longer: `for` counts from then.
    pub since: Option<Instant>,
}

impl Installed {
    /// In place since then.
    #[must_use]
    pub fn since(mut self, at: Instant) -> Self {
        self.since = Some(at);
        self
    }

    /// Nothing was done, so that nothing needs undoing.
    pub fn nothing(receipt: Receipt) -> Self {
        Installed {
            receipt,
            handle: None,
            since: None,
        }
    }

    pub fn new(receipt: Receipt, handle: impl Handle + 'static) -> Self {
        Installed {
            receipt,
            handle: Some(Box::new(handle)),
            since: None,
        }
    }
}

/// A fault that holds. Dropping it heals as well as can be done without waiting
/// and without proof: [`Handle::heal`] is the normal way.
#[async_trait]
pub trait Handle: Send {
    /// Undoes the fault and reads back that it is gone. After it, dropping does nothing.
    async fn heal(&mut self, env: &dyn Env) -> Receipt;
}
