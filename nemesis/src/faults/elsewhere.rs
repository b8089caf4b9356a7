//! Implements the `pause` and `kill` faults for external servers, which Fencepost cannot signal. It
//! runs the commands that the user configured in `[hooks]` instead.
//!
//! Verified when the servers stop responding, and respond again after healing.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::FaultKind;
use serde_json::Map;

use crate::env::{Deed, Elsewhere, Env};
use crate::fault::{Fault, Handle, Installed, Place};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

/// How long a server may take to stop responding, or to respond again.
const WAIT: Duration = Duration::from_secs(20);

/// If a pause or kill targets external servers, returns a fault that runs the user's hooks instead.
/// Otherwise returns the fault unchanged.
pub(crate) fn or_here(fault: Box<dyn Fault>, env: &dyn Env, targets: &[Proc]) -> Box<dyn Fault> {
    // A failover by restart calls this function for its own kill, and then waits for a new leader.
    if fault.deposes() && fault.place() == Place::Controller {
        return fault;
    }
    let nodes = targets.iter().any(|p| matches!(p.id, ProcId::Node(_)));
    match (env.elsewhere().filter(|_| nodes), fault.kind()) {
        (Some(_), FaultKind::Pause) => Box::new(Asked {
            kind: FaultKind::Pause,
            deeds: (Deed::Pause, Deed::Resume),
        }),
        (Some(_), FaultKind::Kill) => Box::new(Asked {
            kind: FaultKind::Kill,
            deeds: (Deed::Kill, Deed::Start),
        }),
        _ => fault,
    }
}

/// A fault that runs one hook to install it, and a second hook to heal it.
struct Asked {
    kind: FaultKind,
    deeds: (Deed, Deed),
}

const NOBODY: &str = "this host cannot control remote servers";

#[async_trait]
impl Fault for Asked {
    fn kind(&self) -> FaultKind {
        self.kind
    }

    fn available(&self, env: &dyn Env, _order: &Order, _targets: &[Proc]) -> Result<(), Reason> {
        let able = |deed| env.elsewhere().is_some_and(|e| e.can(deed));
        match [self.deeds.0, self.deeds.1]
            .into_iter()
            .find(|deed| !able(*deed))
        {
            None => Ok(()),
            Some(deed) => Err(Reason(format!("there is no hook `{}`", deed.name()))),
        }
    }

    async fn install(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Installed {
        let (deed, undo) = self.deeds;
        let ids: Vec<ProcId> = targets.iter().map(|p| p.id).collect();
        let Some(elsewhere) = env.elsewhere() else {
            return Installed::nothing(Receipt::skipped(Reason::new(NOBODY)));
        };
        let receipt = all(elsewhere, &ids, deed, false, Receipt::installed()).await;
        Installed::new(receipt, Undo { ids, undo })
    }
}

/// Runs the hook for every server, even if it fails for one. Then waits until all servers respond
/// if `serves` is true, or until none does if it is false.
async fn all(
    elsewhere: &dyn Elsewhere,
    ids: &[ProcId],
    deed: Deed,
    serves: bool,
    done: Receipt,
) -> Receipt {
    let mut failed = None;
    for id in ids {
        if let Err(e) = elsewhere.act(*id, deed).await {
            failed.get_or_insert(Reason(format!("{id}: {e}")));
        }
    }
    if let Some(reason) = failed {
        return Receipt::indeterminate(reason);
    }
    let deadline = Instant::now() + WAIT;
    let mut seen = Map::new();
    for id in ids {
        while elsewhere.serves(*id).await != serves {
            if Instant::now() > deadline {
                let what = if serves {
                    "does not answer"
                } else {
                    "still answers"
                };
                return Receipt::indeterminate(Reason(format!(
                    "{id} {what} after its `{}`",
                    deed.name()
                )));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        seen.insert(id.to_string(), serde_json::json!({ "answers": serves }));
    }
    done.evidence(seen)
}

struct Undo {
    ids: Vec<ProcId>,
    undo: Deed,
}

#[async_trait]
impl Handle for Undo {
    async fn heal(&mut self, env: &dyn Env) -> Receipt {
        match env.elsewhere() {
            Some(elsewhere) => all(elsewhere, &self.ids, self.undo, true, Receipt::healed()).await,
            None => Receipt::indeterminate(Reason::new(NOBODY)),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_history::body::FaultStatus;

    use super::*;
    use crate::registry::build_fault;
    use crate::testing::{Started, TestEnv, block_on, order};

    #[test]
    fn a_server_elsewhere_is_paused_by_its_owner() {
        let s = Started::shell("sleep 600");
        let p = s.proc(ProcId::Node(0));
        let mut env = TestEnv::of([p.clone()]);
        let o = order("pause", "node:0", serde_json::json!({}));
        let of = |env: &TestEnv| {
            or_here(
                build_fault("pause", &Map::new()).unwrap(),
                env,
                std::slice::from_ref(&p),
            )
        };
        env.elsewhere = Some(vec![Deed::Pause, Deed::Resume]);
        let fault = of(&env);
        fault.available(&env, &o, &[]).unwrap();
        let targets = [p.clone()];
        let mut done = block_on(fault.install(&env, &o, &targets));
        assert_eq!(done.receipt.status, FaultStatus::Installed);
        assert_eq!(done.receipt.evidence["node:0"]["answers"], false);
        // The local placeholder process was not stopped.
        assert!(!crate::process::Stat::of(p.root).unwrap().is_stopped());
        let healed = block_on(done.handle.as_mut().unwrap().heal(&env));
        assert_eq!(healed.status, FaultStatus::Healed);
        env.elsewhere = Some(vec![Deed::Pause]);
        let why = of(&env).available(&env, &o, &[]).unwrap_err().0;
        assert_eq!(why, "there is no hook `resume`");
    }
}
