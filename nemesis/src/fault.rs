//! The `Fault` trait, which every fault implements to check that it can run, take effect on its
//! targets, and verify that effect. Installing a fault returns the evidence and, if there is
//! anything to undo, a `Handle` that heals it later.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::{FaultKind, FaultName};

use crate::env::{Abilities, Env};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};
use crate::release::Release;

/// Where a fault is carried out in a multi-machine run (see [`far`](crate::far)).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// Each machine's agent applies the fault to the targets on that machine.
    Targets,
    /// Like `Targets`, but an agent does not see the targets on other machines, so the links
    /// between targets are not affected.
    TargetsTogether,
    /// The controller applies the fault, because the fault sends requests to the service or must
    /// see all of its targets at once.
    Controller,
}

/// A configured fault. The [registry](crate::registry) builds it from an order's `params`.
///
/// `install` reports `installed` only if it has verified the effect. Running a command is not
/// enough.
#[async_trait]
pub trait Fault: Send + Sync {
    fn kind(&self) -> FaultKind;

    fn place(&self) -> Place {
        Place::Targets
    }

    /// Checks that the fault can be injected here. If not, it is reported as `skipped(reason)`.
    ///
    /// # Errors
    /// States what is missing, with a hint.
    fn available(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Result<(), Reason>;

    /// Checks that the fault could affect this number and kind of targets in a run with the
    /// processes `all`. The targets are placeholders for those that are chosen later.
    ///
    /// This is called before the load starts, and must have no side effects.
    ///
    /// # Errors
    /// States what is missing.
    fn reaches(&self, _all: &[ProcId], _targets: &[ProcId]) -> Result<(), Reason> {
        Ok(())
    }

    /// Checks that the service supports the operations that the fault needs. This is called before
    /// the load starts, and must have no side effects.
    ///
    /// # Errors
    /// States what the service lacks.
    fn suits(&self, _service: Abilities) -> Result<(), Reason> {
        Ok(())
    }

    /// The machine features that the fault requires, by their names in `fencepost doctor`.
    fn takes(&self) -> &'static [&'static str] {
        &[]
    }

    /// The release that the targets are restarted with. The run obtains it before the load starts.
    fn release(&self) -> Option<Release> {
        None
    }

    /// Whether the fault kills its targets.
    fn kills(&self) -> bool {
        false
    }

    /// Whether an affected server looks dead to its peers, which may then promote another server.
    fn promotes(&self) -> bool {
        false
    }

    /// Whether the fault targets a leader in order to make another server take over. Such a fault
    /// tests nothing if no server can.
    fn deposes(&self) -> bool {
        false
    }

    /// Installs the fault, and verifies that it took effect.
    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed;

    /// The longest time that the fault normally needs to prepare. The scheduler issues the order
    /// this much early, and the prepared fault then waits in [`Order::its_time`].
    fn lead(&self) -> Duration {
        Duration::ZERO
    }

    /// Extra time allowed per target, for a fault whose install waits for a server to start.
    fn time_per_target(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether a target server may exit because of the fault, during it or later. For example, its
    /// disk may be full or may have lost data. Any other server exit is reported as a finding.
    fn may_end(&self) -> bool {
        false
    }

    /// Every worker and node whose execution, traffic or clock the fault affects. By default these
    /// are the targets.
    fn affects(&self, _env: &dyn Env, _order: &Order, targets: &[Proc]) -> Vec<ProcId> {
        targets.iter().map(|p| p.id).collect()
    }
}

/// A fault that a function of [`presets`](crate::presets) has configured.
pub struct Preset {
    pub name: FaultName,
    pub fault: Box<dyn Fault>,
}

impl Preset {
    pub(crate) fn new(name: FaultName, fault: impl Fault + 'static) -> Preset {
        let fault = Box::new(fault);
        Preset { name, fault }
    }
}

/// The result of an install. It has a handle whenever there is something to undo, even if the
/// receipt is indeterminate.
pub struct Installed {
    pub receipt: Receipt,
    pub handle: Option<Box<dyn Handle>>,
    /// When the fault became fully active, if verifying it took longer. The fault's duration
    /// (`for`) counts from this time.
    pub since: Option<Instant>,
}

impl Installed {
    /// Sets the time at which the fault became active.
    #[must_use]
    pub fn since(mut self, at: Instant) -> Self {
        self.since = Some(at);
        self
    }

    /// A result with nothing to undo.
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

/// An active fault. It is normally healed with [`Handle::heal`]. Dropping it heals on a best-effort
/// basis, without waiting or verifying.
#[async_trait]
pub trait Handle: Send {
    /// Undoes the fault and verifies that it is gone. Dropping the handle afterwards does nothing.
    async fn heal(&mut self, env: &dyn Env) -> Receipt;

    /// Whether healing leaves something in place that only dropping the handle undoes. The nemesis
    /// then keeps the handle until the run ends.
    fn outlives_healing(&self) -> bool {
        false
    }
}
