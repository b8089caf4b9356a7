//! Sends SIGSTOP to every process of the targets. Healing sends SIGCONT.
//!
//! Verified in `/proc/PID/task/*/stat`: every thread must be in state `T`, and none after healing.
//! A server's port must belong to one of the stopped processes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::FaultKind;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::env::Env;
use crate::fault::{Fault, Handle, Installed};
use crate::net::listener;
use crate::order::Order;
use crate::process::{Members, Proc, Stat, thread_states};
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str = "pause processes (SIGSTOP), then resume them (SIGCONT)";

/// How long a process may take to stop or resume. A thread in state `D` stops late.
const WAIT: Duration = Duration::from_secs(3);
/// If the targets have not stopped after this long, they are resumed briefly and stopped again. A
/// caller of vfork waits in state `D` until its child calls exec, which never happens if the child
/// was stopped just before.
const ANEW: Duration = Duration::from_millis(50);

/// The `pause` fault, which has no parameters.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Pause {}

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
            if !stopped_pids(p)?.is_empty() {
                return Err(Reason::new(format!("{} is stopped already", p.id)));
            }
        }
        Ok(())
    }

    async fn install(&self, _env: &dyn Env, _order: &Order, targets: &[Proc]) -> Installed {
        stop(targets, send).await
    }
}

type Send = fn(i32, Signal);

/// Sends a signal and ignores errors. The process may have died, and the effect is verified later.
fn send(pid: i32, signal: Signal) {
    let _ = kill(Pid::from_raw(pid), signal);
}

async fn stop(targets: &[Proc], send: Send) -> Installed {
    let mut stopped = Stopped {
        procs: targets.to_vec(),
        pids: BTreeMap::new(),
        send,
    };
    let deadline = Instant::now() + WAIT;
    let (mut anew, mut moment) = (Instant::now() + ANEW, Duration::from_millis(1));
    loop {
        let mut evidence = Map::new();
        let mut running = None;
        for p in targets {
            if let Members::Group(pgid) = p.members {
                send(-pgid, Signal::SIGSTOP);
            }
            let pids = match p.pids() {
                Ok(pids) if pids.is_empty() => {
                    let gone = Reason::new(format!("{} exited before it could be stopped", p.id));
                    return Installed::new(Receipt::indeterminate(gone), stopped);
                }
                Ok(pids) => pids,
                Err(e) => return Installed::new(Receipt::indeterminate(e), stopped),
            };
            for pid in pids {
                // Record the pid before signalling, so that a drop at any point resumes it.
                if let Some(s) = Stat::of(pid) {
                    stopped.pids.insert(pid, s.start);
                }
                send(pid, Signal::SIGSTOP);
            }
            let (all, seen) = states(p, 'T');
            evidence.insert(p.id.to_string(), seen);
            if !all {
                running = Some(p.id);
            }
        }
        match running {
            None => {
                let reached = targets.iter().try_for_each(listener::is_owned);
                let receipt =
                    reached.map_or_else(Receipt::indeterminate, |()| Receipt::installed());
                return Installed::new(receipt.evidence(evidence), stopped);
            }
            Some(id) if Instant::now() >= deadline => {
                let r = Reason::new(format!("{id} has threads that are not in state T"));
                return Installed::new(Receipt::indeterminate(r).evidence(evidence), stopped);
            }
            Some(_) if Instant::now() >= anew => {
                stopped.signal();
                tokio::time::sleep(moment).await;
                (anew, moment) = (Instant::now() + ANEW, 2 * moment);
            }
            Some(_) => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    }
}

/// Returns whether `p` has threads and all are in state `want`, and their states as evidence in the
/// form `{"pid": "TTT"}`.
fn states(p: &Proc, want: char) -> (bool, Value) {
    let mut all = true;
    let mut seen = Map::new();
    for pid in p.pids().unwrap_or_default() {
        let states: String = thread_states(pid).into_iter().map(|(_, s)| s).collect();
        all &= !states.is_empty() && states.chars().all(|s| s == want);
        seen.insert(pid.to_string(), json!(states));
    }
    (all && !seen.is_empty(), Value::Object(seen))
}

fn stopped_pids(p: &Proc) -> Result<Vec<i32>, Reason> {
    let stopped = |pid: &i32| thread_states(*pid).iter().any(|(_, s)| *s == 'T');
    Ok(p.pids()?.into_iter().filter(stopped).collect())
}

/// The paused processes. Dropping this resumes them.
struct Stopped {
    procs: Vec<Proc>,
    /// Pids that we stopped, each with its start time, so that a reused pid is left alone.
    pids: BTreeMap<i32, u64>,
    send: Send,
}

impl Stopped {
    fn signal(&self) {
        for (pid, start) in &self.pids {
            if Stat::of(*pid).is_some_and(|s| s.start == *start) {
                (self.send)(*pid, Signal::SIGCONT);
            }
        }
        // Also resume processes that were forked between listing the pids and stopping the group.
        for pid in self
            .procs
            .iter()
            .flat_map(|p| stopped_pids(p).unwrap_or_default())
        {
            (self.send)(pid, Signal::SIGCONT);
        }
    }

    fn still(&self) -> Vec<i32> {
        let ours = self.pids.iter().filter(|(pid, start)| {
            Stat::of(**pid).is_some_and(|s| s.start == **start)
                && thread_states(**pid).iter().any(|(_, s)| *s == 'T')
        });
        ours.map(|(pid, _)| *pid).collect()
    }
}

#[async_trait]
impl Handle for Stopped {
    async fn heal(&mut self, _env: &dyn Env) -> Receipt {
        let deadline = Instant::now() + WAIT;
        loop {
            self.signal();
            let still = self.still();
            if still.is_empty() {
                self.pids.clear();
                let receipt = Receipt::healed();
                let seen = self
                    .procs
                    .iter()
                    .map(|p| (p.id.to_string(), states(p, 'T').1));
                return receipt.evidence(seen.collect());
            }
            if Instant::now() >= deadline {
                let r = Reason::new("still in state T after SIGCONT");
                return Receipt::indeterminate(r).proof("pids", still);
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        if !self.pids.is_empty() {
            self.signal();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use fencepost_history::body::FaultStatus;

    use super::*;
    use crate::process::ProcId;
    use crate::testing::{Started, TestEnv, block_on, order};

    const W: ProcId = ProcId::Worker(0);

    fn is_stopped(pid: i32) -> bool {
        Stat::of(pid).unwrap().is_stopped()
    }

    /// A shell with two children, once they run.
    fn family() -> (Started, Proc) {
        let s = Started::shell("sleep 600 & sleep 600 & wait");
        let p = s.proc(W);
        let until = Instant::now() + WAIT;
        while p.pids().unwrap().len() < 3 && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(2));
        }
        (s, p)
    }

    #[test]
    fn stops_every_process_and_continues_them() {
        let (_s, mut p) = family();
        for members in [p.members.clone(), Members::Tree] {
            p.members = members;
            let env = TestEnv::of([p.clone()]);
            let o = order("pause", "worker:0", serde_json::json!({}));
            let mut done = block_on(Pause {}.install(&env, &o, std::slice::from_ref(&p)));
            assert_eq!(
                done.receipt.status,
                FaultStatus::Installed,
                "{:?}",
                done.receipt
            );
            let pids = p.pids().unwrap();
            assert_eq!(pids.len(), 3);
            assert!(pids.iter().all(|p| is_stopped(*p)));
            assert!(
                Pause {}
                    .available(&env, &o, std::slice::from_ref(&p))
                    .is_err(),
                "stopped already"
            );
            let healed = block_on(done.handle.as_mut().unwrap().heal(&env));
            assert_eq!(healed.status, FaultStatus::Healed);
            assert!(!pids.iter().any(|p| is_stopped(*p)));
        }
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
