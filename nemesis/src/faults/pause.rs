//! Sends SIGSTOP to every process of the targets. Healing sends SIGCONT.
//!
//! Verified in `/proc/PID/task/*/stat`: every thread must have stopped, and none after healing.
//! A server's port must belong to one of the stopped processes.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::{FaultKind, FaultName};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::family::{Family, TIME_TO_STOP};
use crate::env::Env;
use crate::fault::{Fault, Handle, Installed, Preset};
use crate::net::listener;
use crate::order::Order;
use crate::process::{Proc, thread_states};
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str = "pause processes (SIGSTOP), then resume them (SIGCONT)";

/// The `pause` fault, which has no parameters.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Pause {}

/// Pauses the targets until the fault is healed.
pub fn pause() -> Preset {
    Preset::new(FaultName::Pause, Pause {})
}

#[async_trait]
impl Fault for Pause {
    fn kind(&self) -> FaultKind {
        FaultKind::Pause
    }

    fn promotes(&self) -> bool {
        true
    }

    fn deposes(&self) -> bool {
        true
    }

    fn available(&self, _env: &dyn Env, _order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        for p in targets {
            if !p.alive() {
                return Err(Reason::new(format!("{} does not run", p.id)));
            }
            // Healing one of two pauses would end both.
            if p.pids()?.into_iter().any(has_stopped_thread) {
                return Err(Reason::new(format!("{} is stopped already", p.id)));
            }
        }
        Ok(())
    }

    async fn install(&self, _env: &dyn Env, _order: &Order, targets: &[Proc]) -> Installed {
        stop(Family::of(targets), targets).await
    }
}

async fn stop(family: Family, targets: &[Proc]) -> Installed {
    let (family, stopped) = family.pause().await;
    let reached = stopped.and_then(|()| targets.iter().try_for_each(listener::is_owned));
    let receipt = reached.map_or_else(Receipt::indeterminate, |()| Receipt::installed());
    Installed::new(receipt.evidence(states(&family)), Paused(family))
}

/// The states of all threads, in the form `{"worker:0": {"PID": "TTT"}}`.
fn states(family: &Family) -> Map<String, Value> {
    let mut evidence = Map::new();
    for member in family.living() {
        let states = thread_states(member.pid).into_iter();
        let states: String = states.map(|(_, state)| state).collect();
        let of_target = evidence.entry(member.target.to_string());
        of_target.or_insert(Value::Null)[member.pid.to_string()] = states.into();
    }
    evidence
}

fn has_stopped_thread(pid: i32) -> bool {
    thread_states(pid).iter().any(|(_, state)| *state == 'T')
}

struct Paused(Family);

#[async_trait]
impl Handle for Paused {
    async fn heal(&mut self, _env: &dyn Env) -> Receipt {
        let family = &mut self.0;
        let deadline = Instant::now() + TIME_TO_STOP;
        loop {
            family.resume();
            let pids = family.living().map(|member| member.pid);
            let still = Vec::from_iter(pids.filter(|pid| has_stopped_thread(*pid)));
            if still.is_empty() {
                return Receipt::healed().evidence(states(family));
            }

            if Instant::now() >= deadline {
                let reason = Reason::new("still in state T after SIGCONT");
                return Receipt::indeterminate(reason).proof("pids", still);
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use fencepost_history::body::FaultStatus;
    use nix::sys::signal::Signal;

    use super::*;
    use crate::faults::family::send;
    use crate::process::{ProcId, Stat};
    use crate::testing::{Started, TestEnv, block_on, order};

    const W: ProcId = ProcId::Worker(0);

    /// Pauses the targets with this way of sending signals.
    async fn stop(targets: &[Proc], send: fn(i32, Signal)) -> Installed {
        let mut family = Family::of(targets);
        family.send = send;
        super::stop(family, targets).await
    }

    fn is_stopped(pid: i32) -> bool {
        Stat::of(pid).unwrap().is_stopped()
    }

    /// A shell with two children, once they run.
    fn family() -> (Started, Proc) {
        let s = Started::shell("sleep 600 & sleep 600 & wait");
        let p = s.proc(W);
        let until = Instant::now() + TIME_TO_STOP;
        while p.pids().unwrap().len() < 3 && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(2));
        }
        (s, p)
    }

    #[test]
    fn stops_every_process_and_continues_them() {
        let (_s, p) = family();
        let (env, targets) = (TestEnv::of([p.clone()]), [p.clone()]);
        let o = order("pause", "worker:0", serde_json::json!({}));

        let mut done = block_on(Pause {}.install(&env, &o, &targets));
        let receipt = &done.receipt;
        assert_eq!(receipt.status, FaultStatus::Installed, "{receipt:?}");
        assert_eq!(receipt.evidence["worker:0"][p.root.to_string()], "T");
        let pids = p.pids().unwrap();
        assert_eq!(pids.len(), 3);
        assert!(pids.iter().all(|p| is_stopped(*p)));
        assert!(Pause {}.available(&env, &o, &targets).is_err());

        let healed = block_on(done.handle.as_mut().unwrap().heal(&env));
        assert_eq!(healed.status, FaultStatus::Healed);
        assert!(!pids.iter().any(|p| is_stopped(*p)));
    }

    /// On a busy machine a shell is often stopped between vfork and its child's exec.
    #[test]
    fn who_waits_for_a_stopped_child_is_stopped_as_well() {
        let busy = Arc::new(AtomicBool::new(true));
        let spinning: Vec<_> = (0..8)
            .map(|_| {
                let busy = Arc::clone(&busy);
                std::thread::spawn(move || while busy.load(Ordering::Relaxed) {})
            })
            .collect();
        let stops: Vec<Receipt> = (0..20)
            .map(|_| {
                let s = Started::shell("sleep 600");
                block_on(stop(&[s.proc(W)], send)).receipt
            })
            .collect();
        busy.store(false, Ordering::Relaxed);
        spinning.into_iter().for_each(|one| one.join().unwrap());
        for receipt in stops {
            assert_eq!(receipt.status, FaultStatus::Installed, "{receipt:?}");
        }
    }

    #[test]
    fn dropping_continues() {
        let (_s, p) = family();
        let env = TestEnv::of([p.clone()]);
        let o = order("pause", "worker:0", serde_json::json!({}));
        drop(block_on(Pause {}.install(
            &env,
            &o,
            std::slice::from_ref(&p),
        )));
        std::thread::sleep(Duration::from_millis(20));
        assert!(!p.pids().unwrap().iter().any(|p| is_stopped(*p)));
    }

    #[test]
    fn a_stop_that_never_arrives_is_not_called_installed() {
        let (_s, p) = family();
        let done = block_on(stop(std::slice::from_ref(&p), |_, _| {}));
        assert_eq!(done.receipt.status, FaultStatus::Indeterminate);
    }

    #[test]
    fn a_continue_that_never_arrives_is_not_called_healed() {
        fn deaf(pid: i32, signal: Signal) {
            if signal == Signal::SIGSTOP {
                send(pid, signal);
            }
        }
        let (_s, p) = family();
        let env = TestEnv::of([p.clone()]);
        let mut done = block_on(stop(std::slice::from_ref(&p), deaf));
        assert_eq!(done.receipt.status, FaultStatus::Installed);
        let healed = block_on(done.handle.as_mut().unwrap().heal(&env));
        assert_eq!(healed.status, FaultStatus::Indeterminate);
    }

    #[test]
    fn a_process_that_is_gone_is_no_pause() {
        let (s, p) = family();
        drop(s);
        let env = TestEnv::of([p.clone()]);
        let o = order("pause", "worker:0", serde_json::json!({}));
        assert!(
            Pause {}
                .available(&env, &o, std::slice::from_ref(&p))
                .is_err()
        );
        let done = block_on(stop(&[p], send));
        assert_eq!(done.receipt.status, FaultStatus::Indeterminate);
    }

    #[test]
    fn killed_while_paused_heals() {
        let (s, p) = family();
        let env = TestEnv::of([p.clone()]);
        let mut done = block_on(stop(&[p], send));
        drop(s);
        let healed = block_on(done.handle.as_mut().unwrap().heal(&env));
        assert_eq!(healed.status, FaultStatus::Healed);
    }
}
