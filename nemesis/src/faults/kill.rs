//! Sends SIGKILL or SIGTERM to every process of the targets. Healing restarts them.
//!
//! The fault is verified when the pids are gone and a server's port refuses connections. The
//! healing is verified when a new process runs.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::{FaultKind, FaultName};
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use serde_json::Map;

use super::family::{Family, send};
use crate::env::{Data, Env};
use crate::fault::{Fault, Handle, Installed, Preset};
use crate::net::listener;
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str =
    "kill processes, then restart them with their data kept, wiped or rolled back";

const POLL: Duration = Duration::from_millis(2);

#[derive(Clone, Debug, Default, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Kill {
    /// The data with which the target restarts: `kept` (default), `wiped`, or `snapshot` for the
    /// copy made by an earlier `snapshot` fault.
    #[schemars(with = "serde_json::Value")]
    data: Data,
    /// The signal that ends the processes: `kill` (default) or `term`.
    #[schemars(with = "serde_json::Value")]
    signal: How,
    /// If true, healing does not restart the target.
    stay_down: bool,
    /// How long to wait before sending the signal. Use it if the fault plan combines the kill with
    /// another fault that must take effect first.
    after_ms: u16,
    /// The time for a clean shutdown. If it is set, the target first gets SIGTERM, or the stop
    /// signal of its Docker image. If it still runs after `grace_ms` milliseconds, it gets
    /// `signal`.
    grace_ms: u16,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum How {
    #[default]
    Kill,
    Term,
}

/// Kills the targets at once. Healing restarts them with their data.
pub fn kill() -> Preset {
    Preset::new(FaultName::Kill, Kill::default())
}

/// Like [`kill`], but the targets first get `grace_ms` to stop by themselves.
pub fn kill_after_grace(grace_ms: u16) -> Preset {
    let kill = Kill {
        grace_ms,
        ..Kill::default()
    };
    Preset::new(FaultName::Kill, kill)
}

#[async_trait]
impl Fault for Kill {
    fn kind(&self) -> FaultKind {
        FaultKind::Kill
    }

    fn kills(&self) -> bool {
        true
    }

    fn promotes(&self) -> bool {
        true
    }

    fn deposes(&self) -> bool {
        true
    }

    /// A server may refuse to run after it has lost data that it had acknowledged.
    fn may_end(&self) -> bool {
        self.data != Data::Kept
    }

    fn available(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        if !self.stay_down && env.restart().is_none() {
            return Err(Reason::new(
                "this host cannot restart processes: set stay_down = true",
            ));
        }
        match targets.iter().find(|p| !p.alive()) {
            Some(p) => Err(Reason::new(format!("{} does not run", p.id))),
            None => Ok(()),
        }
    }

    async fn install(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Installed {
        if self.after_ms > 0 {
            tokio::time::sleep(Duration::from_millis(self.after_ms.into())).await;
        }
        let mut family = Family::of(targets);
        if self.grace_ms > 0 {
            let grace = Duration::from_millis(self.grace_ms.into());
            shut_down(env, targets, &mut family, grace).await;
        }
        let receipt = end_family(env, targets, family, self.signal).await;

        // A starting process may get the lowest free address. Restarting in address order gives
        // each one its old address back.
        let mut targets: Vec<&Proc> = targets.iter().collect();
        targets.sort_by_key(|p| p.addr);
        let old = targets.iter().map(|p| (p.id, p.root)).collect();
        let data = (!self.stay_down).then(|| self.data.clone());
        Installed::new(receipt, Down { old, data })
    }
}

/// Sends the signal until all of the targets' processes have exited.
pub(super) async fn end(env: &dyn Env, targets: &[Proc], how: How) -> Receipt {
    end_family(env, targets, Family::of(targets), how).await
}

/// Signals only once, because many servers take a second signal as an order to exit at once.
async fn shut_down(env: &dyn Env, targets: &[Proc], family: &mut Family, grace: Duration) {
    family.refresh();
    let mut awaited = Vec::new();
    for target in targets {
        let restart = env.restart().inspect(|r| r.expect_exit(target.id));
        let own = restart.and_then(|r| Signal::try_from(r.stop_signal(target.id)?).ok());
        let members = family.living().filter(|member| member.target == target.id);
        // Docker signals only the main process, and kills the others when that has exited.
        let (signal, pids) = match own {
            Some(signal) => (signal, vec![target.root]),
            None => (Signal::SIGTERM, members.map(|m| m.pid).collect()),
        };
        pids.iter().for_each(|pid| send(*pid, signal));
        awaited.extend(pids);
    }

    let deadline = Instant::now() + grace;
    while Instant::now() < deadline && family.living().any(|m| awaited.contains(&m.pid)) {
        family.refresh();
        tokio::time::sleep(POLL).await;
    }
}

async fn end_family(env: &dyn Env, targets: &[Proc], family: Family, how: How) -> Receipt {
    if let Some(restart) = env.restart() {
        targets.iter().for_each(|p| restart.expect_exit(p.id));
    }

    let signal = match how {
        How::Kill => Signal::SIGKILL,
        How::Term => Signal::SIGTERM,
    };
    if let Err(reason) = family.end(signal).await {
        return Receipt::indeterminate(reason);
    }

    for target in targets {
        if let Err(reason) = listener::is_gone(target).await {
            return Receipt::indeterminate(reason);
        }
    }
    Receipt::installed().proof("gone", Vec::from_iter(targets.iter().map(|p| p.root)))
}

/// The killed processes. Dropping this does not restart them, because the run is then ending.
struct Down {
    old: Vec<(ProcId, i32)>,
    /// The data to restart with, or `None` if the processes stay down.
    data: Option<Data>,
}

#[async_trait]
impl Handle for Down {
    async fn heal(&mut self, env: &dyn Env) -> Receipt {
        let Some(data) = self.data.clone() else {
            return Receipt::skipped(Reason::new("stays down, as the scenario says"));
        };
        let Some(restart) = env.restart() else {
            return Receipt::indeterminate(Reason::new("this host cannot restart processes"));
        };
        let mut evidence = Map::new();
        let mut failed = None;
        for (id, old) in self.old.drain(..) {
            match restart.start(id, data.clone()).await {
                Ok(p) if p.alive() => {
                    let seen = serde_json::json!({ "was": old, "is": p.root, "data": data });
                    evidence.insert(id.to_string(), seen);
                }
                Ok(p) => failed = Some(format!("{id} exited at once (pid {})", p.root)),
                Err(e) => failed = Some(format!("{id} did not start: {e}")),
            }
        }
        match failed {
            None => Receipt::healed().evidence(evidence),
            Some(text) => Receipt::indeterminate(Reason(text)).evidence(evidence),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_history::body::FaultStatus;

    use super::*;
    use crate::process::Stat;
    use crate::testing::{Started, TestEnv, block_on, order};

    const N: ProcId = ProcId::Node(0);

    fn kill_with(params: serde_json::Value) -> Kill {
        serde_json::from_value(params).unwrap()
    }

    #[test]
    fn kills_all_and_starts_again_with_the_data_asked_for() {
        for data in [Data::Kept, Data::Wiped, Data::Snapshot] {
            let s = Started::shell("sleep 600 & sleep 600 & wait");
            let p = s.proc(N);
            let mut env = TestEnv::of([p.clone()]);
            env.restarts = true;
            let fault = kill_with(serde_json::json!({ "data": data }));
            let targets = [p.clone()];
            let o = order("kill", "node:0", serde_json::json!({}));
            fault.available(&env, &o, &targets).unwrap();
            let mut done = block_on(fault.install(&env, &o, &targets));
            assert_eq!(
                done.receipt.status,
                FaultStatus::Installed,
                "{:?}",
                done.receipt
            );
            assert!(p.pids().unwrap().is_empty());
            let healed = block_on(done.handle.as_mut().unwrap().heal(&env));
            assert_eq!(healed.status, FaultStatus::Healed, "{healed:?}");
            let started = env.started.lock().unwrap();
            assert!(started.len() == 1 && started[0].1 == data);
            let seen = &healed.evidence["node:0"];
            assert_ne!(seen["is"], seen["was"]);
        }
    }

    #[test]
    fn a_child_that_outlives_the_shutdown_of_its_parent_is_killed() {
        let s = Started::shell("trap '' TERM; sleep 600 & trap - TERM; sleep 600 & wait");
        let p = s.proc(N);
        while p.pids().unwrap().len() < 3 {
            std::thread::yield_now();
        }
        let (pids, env) = (p.pids().unwrap(), TestEnv::of([p.clone()]));

        let fault = kill_with(serde_json::json!({ "grace_ms": 50 }));
        let o = order("kill", "node:0", serde_json::json!({}));
        block_on(fault.install(&env, &o, &[p]));
        assert!(!pids.into_iter().filter_map(Stat::of).any(|s| s.is_alive()));
    }

    #[test]
    fn a_start_that_fails_is_not_called_healed() {
        let s = Started::shell("sleep 600");
        let p = s.proc(N);
        let env = TestEnv::of([p.clone()]);
        let mut down = Down {
            old: vec![(N, p.root)],
            data: Some(Data::Kept),
        };
        assert_eq!(block_on(down.heal(&env)).status, FaultStatus::Indeterminate);
    }

    #[test]
    fn without_restart_only_stay_down_is_possible() {
        let s = Started::shell("sleep 600");
        let p = s.proc(N);
        let env = TestEnv::of([p.clone()]);
        let targets = [p];
        let o = order("kill", "node:0", serde_json::json!({}));
        assert!(
            kill_with(serde_json::json!({}))
                .available(&env, &o, &targets)
                .is_err()
        );
        assert!(
            kill_with(serde_json::json!({"stay_down": true}))
                .available(&env, &o, &targets)
                .is_ok()
        );
        assert!(serde_json::from_value::<Kill>(serde_json::json!({"date": "kept"})).is_err());
    }
}
