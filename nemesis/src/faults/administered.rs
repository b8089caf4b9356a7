//! Shared code for faults that ask the lock service to reconfigure itself, such as `member-add` and
//! `bucket-move`. They send their requests through the [`Admin`] trait. The change is permanent, so
//! healing does not undo it.

use std::time::Duration;

use async_trait::async_trait;
use fencepost_history::FaultKind;
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::rolling;
use crate::env::{Abilities, Admin, Env};
use crate::fault::{Fault, Handle, Installed, Place};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

const CANNOT: &str =
    "does not support this change while it is running (see `fencepost explain faults`)";

pub(crate) fn suits(service: Abilities) -> Result<(), Reason> {
    service
        .admin
        .then_some(())
        .ok_or_else(|| Reason::new(CANNOT))
}

pub(crate) fn admin(env: &dyn Env) -> Result<&dyn Admin, Reason> {
    env.admin()
        .ok_or_else(|| Reason(format!("this system {CANNOT}")))
}

/// A fault that consists only of a request to the service.
#[async_trait]
pub trait Request: Send + Sync {
    /// Sends the request, and verifies the change before the deadline `end`.
    async fn ask(env: &dyn Env, order: &Order, targets: &[Proc], end: Instant) -> Installed;
}

#[async_trait]
impl<R: Request> Fault for R {
    fn place(&self) -> Place {
        Place::Controller
    }

    fn kind(&self) -> FaultKind {
        FaultKind::Failover
    }

    fn time_per_target(&self) -> Duration {
        rolling::EACH
    }

    fn suits(&self, service: Abilities) -> Result<(), Reason> {
        suits(service)
    }

    fn reaches(&self, _all: &[ProcId], targets: &[ProcId]) -> Result<(), Reason> {
        rolling::only_nodes(targets)
    }

    fn available(&self, env: &dyn Env, _order: &Order, _targets: &[Proc]) -> Result<(), Reason> {
        admin(env).map(drop)
    }

    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed {
        R::ask(env, order, targets, Instant::now() + rolling::EACH).await
    }
}

/// Picks the server for this attempt. It cycles through the running servers, because only one of
/// them may accept the request.
pub(crate) fn via(env: &dyn Env, attempt: usize) -> ProcId {
    let all = Proc::ids(&env.procs()).into_iter();
    let nodes = all.filter(|id| matches!(id, ProcId::Node(_)));
    nodes.cycle().nth(attempt).unwrap_or(ProcId::Node(0))
}

/// Builds the result of a permanent change from the values that were read before and after it.
pub(crate) fn for_good(seen: Result<[impl Into<Value>; 2], Reason>) -> Installed {
    let receipt = seen.map_or_else(Receipt::indeterminate, |[was, is]| {
        let seen = [("was".into(), was.into()), ("is".into(), is.into())];
        Receipt::installed().evidence(Map::from_iter(seen))
    });
    Installed::new(receipt, Stays)
}

struct Stays;

#[async_trait]
impl Handle for Stays {
    async fn heal(&mut self, _env: &dyn Env) -> Receipt {
        Receipt::healed()
    }
}
