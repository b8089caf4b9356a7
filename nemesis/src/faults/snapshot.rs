//! The `snapshot` fault, which saves a copy of each target node's data. A later `kill` fault with
//! `data = "snapshot"` restarts the node from that copy, as if an old backup had been restored.
//!
//! Taking the copy disturbs nothing, so there is nothing to heal.

use async_trait::async_trait;
use fencepost_history::FaultKind;
use serde::Deserialize;

use crate::env::Env;
use crate::fault::{Fault, Installed, Place};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str = "copy a server's data, so that a later kill can roll it back";

/// The `snapshot` fault, which has no parameters.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Snapshot {}

#[async_trait]
impl Fault for Snapshot {
    fn kind(&self) -> FaultKind {
        FaultKind::Disk
    }

    fn place(&self) -> Place {
        Place::Controller
    }

    fn available(&self, env: &dyn Env, _order: &Order, _targets: &[Proc]) -> Result<(), Reason> {
        env.restart()
            .map(|_| ())
            .ok_or_else(|| Reason::new("this host cannot copy a node's data"))
    }

    async fn install(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Installed {
        let Some(restart) = env.restart() else {
            let r = Reason::new("this host cannot copy a node's data");
            return Installed::nothing(Receipt::skipped(r));
        };
        for p in targets {
            if let Err(e) = restart.snapshot(p.id).await {
                let r = Reason(format!("{}: no snapshot: {e}", p.id));
                return Installed::nothing(Receipt::indeterminate(r));
            }
        }
        let ids: Vec<_> = targets.iter().map(|p| p.id).collect();
        Installed::nothing(Receipt::installed().proof("copied", ids))
    }

    fn affects(&self, _env: &dyn Env, _order: &Order, _targets: &[Proc]) -> Vec<ProcId> {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_history::body::FaultStatus;

    use super::*;
    use crate::process::ProcId;
    use crate::testing::{Started, TestEnv, block_on, order};

    fn taken(works: bool) -> Installed {
        let s = Started::shell("sleep 600");
        let p = s.proc(ProcId::Node(0));
        let mut env = TestEnv::of([p.clone()]);
        (env.restarts, env.copies) = (true, works);
        let o = order("snapshot", "node:0", serde_json::json!({}));
        Snapshot {}.available(&env, &o, &[]).unwrap();
        block_on(Snapshot {}.install(&env, &o, &[p]))
    }

    #[test]
    fn a_copy_is_named_and_leaves_nothing_to_heal() {
        let done = taken(true);
        assert_eq!(done.receipt.status, FaultStatus::Installed);
        assert_eq!(done.receipt.evidence["copied"][0], "node:0");
        assert!(done.handle.is_none());
    }

    #[test]
    fn a_copy_that_was_not_made_is_not_called_installed() {
        let done = taken(false);
        assert_eq!(done.receipt.status, FaultStatus::Indeterminate);
        assert!(done.receipt.reason.unwrap().0.contains("no snapshot"));
    }
}
