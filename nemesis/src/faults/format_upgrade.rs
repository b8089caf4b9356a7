//! Simulates a rolling upgrade to a future release. Each server restarts as the same program, with
//! the format version of its data and messages raised by one. The new format is activated once all
//! servers support it.
//!
//! Verified by the newest format that each server reports before and after its restart, and then by
//! the active format of every server.

use std::time::Duration;

use async_trait::async_trait;
use fencepost_history::FaultKind;
use fencepost_history::body::FaultStatus;
use serde::Deserialize;
use tokio::time::Instant;

use super::administered::{self, admin, via};
use super::kill::{How, Kill};
use super::rolling::{self, Change, until};
use crate::env::{Abilities, Env};
use crate::fault::{Fault, Installed, Place};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str =
    "restart the servers one at a time with the next data format, then activate it";

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FormatUpgrade {}

#[async_trait]
impl Fault for FormatUpgrade {
    fn place(&self) -> Place {
        Place::Controller
    }

    fn kind(&self) -> FaultKind {
        FaultKind::Kill
    }

    fn time_per_target(&self) -> Duration {
        2 * rolling::EACH
    }

    fn suits(&self, service: Abilities) -> Result<(), Reason> {
        administered::suits(service)
    }

    fn reaches(&self, _all: &[ProcId], targets: &[ProcId]) -> Result<(), Reason> {
        rolling::only_nodes(targets)
    }

    fn kills(&self) -> bool {
        true
    }

    fn promotes(&self) -> bool {
        true
    }

    fn available(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        admin(env)?;
        Kill::default().available(env, order, targets)
    }

    async fn install(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Installed {
        let mut done = rolling::roll(self.clone(), env, targets, rolling::EACH).await;
        if done.receipt.status == FaultStatus::Installed
            && let Err(r) = raise(env, Instant::now() + rolling::EACH).await
        {
            done.receipt = Receipt::indeterminate(r);
        }
        done
    }
}

/// Activates the new format, unless some server does not support it yet.
async fn raise(env: &dyn Env, end: Instant) -> Result<(), Reason> {
    let admin = admin(env)?;
    let mut nodes = Proc::ids(&env.procs());
    nodes.retain(|id| matches!(id, ProcId::Node(_)));
    for id in &nodes {
        let told = until(end, &format!("{id} does not serve"), |_| admin.format(*id)).await?;
        if told.newest == told.in_force {
            return Ok(());
        }
    }
    until(end, "the data format was not upgraded", |n| {
        admin.raise_format(via(env, n))
    })
    .await?;
    for id in nodes {
        let raised = |_| async move {
            let told = admin.format(id).await?;
            (told.in_force == told.newest)
                .then_some(())
                .ok_or_else(|| told.to_string())
        };
        until(end, &format!("{id} stays behind"), raised).await?;
    }
    Ok(())
}

#[async_trait]
impl Change for FormatUpgrade {
    async fn make(
        &self,
        env: &dyn Env,
        node: &Proc,
        end: Instant,
    ) -> Result<(String, String), Reason> {
        let admin = admin(env)?;
        let format = |_| admin.format(node.id);
        let was = until(end, "does not serve", format).await?;
        admin
            .choose_format(node.id, was.in_force + 1)
            .await
            .map_err(Reason)?;
        rolling::restart(env, node, How::Term).await?;
        let is = until(end, "does not serve again", format).await?;
        match is.newest > was.newest {
            true => Ok((was.to_string(), is.to_string())),
            false => Err(Reason(format!(
                "restarted without support for a newer format: {is}"
            ))),
        }
    }

    async fn read(&self, env: &dyn Env, node: ProcId) -> Result<String, String> {
        Ok(admin(env).map_err(|r| r.0)?.format(node).await?.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestEnv, block_on};

    #[test]
    fn a_format_that_stays_is_not_called_raised() {
        let (_running, env) = TestEnv::unmoved();
        let raised = block_on(raise(&env, Instant::now()));
        assert!(raised.is_err_and(|r| r.0.contains("stays behind")));
        let made = block_on(FormatUpgrade {}.make(&env, &env.procs()[0], Instant::now()));
        assert!(made.is_err_and(|r| r.0.contains("without support for")));
    }
}
