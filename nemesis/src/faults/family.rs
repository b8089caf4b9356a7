//! Pauses, resumes and kills nodes or workers with every process that they have started. The faults
//! of a run and the cases of a test both use it. None of this needs root.
//!
//! A child may leave its process group and session, as `timeout` and daemons do. It cannot leave a
//! worker's process tree, because a worker is a subreaper and adopts orphans.

use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::task::spawn_blocking;

use crate::process::{Proc, ProcId, Stat, thread_states};
use crate::receipt::Reason;
use crate::tree::Parents;

/// How long a process may take to stop or to resume. A thread in state `D` stops late.
pub(crate) const TIME_TO_STOP: Duration = Duration::from_secs(3);
const TIME_TO_EXIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(1);

/// One process. Its start time tells it from a later process with the same pid.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Member {
    pub target: ProcId,
    pub pid: i32,
    start: u64,
}

/// The processes of some targets. Dropping a paused family resumes it.
pub struct Family {
    targets: Vec<Proc>,
    /// Every process that has been seen, parents first. They are remembered, because a child
    /// leaves the tree of a server when its parent exits.
    members: Vec<Member>,
    is_paused: bool,
    /// Sends a signal. A test replaces it to see what happens if a signal has no effect.
    pub(crate) send: fn(i32, Signal),
}

impl Family {
    pub fn of(targets: &[Proc]) -> Family {
        Family {
            targets: targets.to_vec(),
            members: Vec::new(),
            is_paused: false,
            send,
        }
    }

    /// The number of processes that have been seen.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// Stops every process, and waits until none can run. The family is returned with an error too,
    /// because some of its processes may have stopped.
    pub async fn pause(mut self) -> (Family, Result<(), Reason>) {
        off_thread(move || {
            let result = self.pause_blocking();
            (self, result)
        })
        .await
    }

    /// Resumes the processes, without waiting.
    pub fn resume(&mut self) {
        self.signal(Signal::SIGCONT);
        self.signal_groups(Signal::SIGCONT);
        self.is_paused = false;
    }

    /// Sends a signal until every process has exited, and returns their number.
    ///
    /// # Errors
    /// If a process is still alive after `TIME_TO_EXIT`.
    pub async fn end(mut self, signal: Signal) -> Result<usize, Reason> {
        off_thread(move || self.end_within(signal, TIME_TO_EXIT).map(|()| self.size())).await
    }

    /// Kills every process, without waiting.
    pub fn kill_at_once(mut self) {
        self.stop_all();
        self.kill_stopped();
    }

    /// Adds the processes that have appeared, and returns whether there were any.
    pub(crate) fn refresh(&mut self) -> bool {
        let known = self.members.len();
        for target in &self.targets {
            let pids = target.pids().unwrap_or_default();
            for Stat { pid, start, .. } in pids.into_iter().filter_map(Stat::of) {
                let target = target.id;
                let member = Member { target, pid, start };
                if !self.members.contains(&member) {
                    self.members.push(member);
                }
            }
        }
        self.members.len() > known
    }

    /// The known processes that have not exited, parents first.
    pub(crate) fn living(&self) -> impl DoubleEndedIterator<Item = &Member> {
        self.members.iter().filter(|member| {
            Stat::of(member.pid).is_some_and(|stat| stat.start == member.start && stat.is_alive())
        })
    }

    /// Signals the processes, children first. A parent is thus still stopped while its children get
    /// the signal. If it resumed first, it could see that a child is stopped, and react to that.
    fn signal(&self, signal: Signal) {
        for member in self.living().rev() {
            (self.send)(member.pid, signal);
        }
    }

    /// Signals the process group of each worker, which needs no list of its processes. The group of
    /// a server may have processes of the user's.
    fn signal_groups(&self, signal: Signal) {
        for target in &self.targets {
            if matches!(target.id, ProcId::Worker(_)) && target.alive_here() {
                (self.send)(-target.root, signal);
            }
        }
    }

    /// Sends SIGSTOP to all processes, and returns whether any of them was new.
    fn stop_all(&mut self) -> bool {
        self.is_paused = true;
        self.signal_groups(Signal::SIGSTOP);
        let has_grown = self.refresh();
        self.signal(Signal::SIGSTOP);
        has_grown
    }

    fn kill_stopped(&mut self) {
        self.signal_groups(Signal::SIGKILL);
        self.signal(Signal::SIGKILL);
        self.is_paused = false;
    }

    /// A process can fork until it has stopped, so this repeats until no new process appears.
    fn pause_blocking(&mut self) -> Result<(), Reason> {
        let deadline = Instant::now() + TIME_TO_STOP;
        while self.stop_all() {
            while let Some(Member { target, .. }) = self.living().find(|m| !is_halted(m.pid)) {
                if Instant::now() >= deadline {
                    let text = format!("{target} has threads that are not in state T");
                    return Err(Reason::new(text));
                }
                std::thread::sleep(POLL);
            }
        }

        let mut targets = self.targets.iter().map(|target| target.id);
        match targets.find(|id| self.living().all(|member| member.target != *id)) {
            Some(gone) => Err(Reason::new(format!(
                "{gone} exited before it could be stopped"
            ))),
            None => Ok(()),
        }
    }

    pub(crate) fn end_within(&mut self, signal: Signal, limit: Duration) -> Result<(), Reason> {
        let deadline = Instant::now() + limit;
        loop {
            if signal == Signal::SIGKILL {
                // All are stopped first, so that none can clean up after another's death.
                self.stop_all();
                self.kill_stopped();
            } else {
                self.refresh();
                self.signal(signal);
            }

            std::thread::sleep(POLL);
            self.refresh();
            match self.living().next() {
                None => return Ok(()),
                Some(Member { target, pid, .. }) if Instant::now() >= deadline => {
                    return Err(Reason::new(format!(
                        "process {pid} of {target} is still running {limit:?} after {signal}"
                    )));
                }
                Some(_) => {}
            }
        }
    }
}

impl Drop for Family {
    fn drop(&mut self) {
        if self.is_paused {
            self.resume();
        }
    }
}

/// Sends a signal and ignores errors. The process may have died, and the effect is verified later.
pub(crate) fn send(pid: i32, signal: Signal) {
    let _ = kill(Pid::from_raw(pid), signal);
}

/// Reading `/proc` takes milliseconds, which must not delay the timers of other tasks.
async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and drops this task too.
        Err(_) => std::future::pending().await,
    }
}

/// Whether no thread of the process can run.
fn is_halted(pid: i32) -> bool {
    thread_states(pid).iter().all(|(_, state)| match state {
        // A process with a skewed clock is traced, and shows its stop as `t`.
        'T' | 't' | 'Z' | 'X' => true,
        // A caller of vfork cannot go on before its stopped child does.
        'D' => (Parents::read().children(pid).filter_map(Stat::of)).any(|c| c.is_stopped()),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::{Started, block_on};

    const WORKER: ProcId = ProcId::Worker(0);

    fn started(script: &str, processes: usize) -> (Started, Proc) {
        let shell = Started::shell(script);
        let target = shell.proc(WORKER);
        while target.pids().unwrap().len() < processes {
            std::thread::sleep(POLL);
        }
        (shell, target)
    }

    #[test]
    fn a_child_with_its_own_session_is_stopped_and_killed() {
        let (_shell, target) = started("setsid sleep 600 & wait", 2);
        let child = target.pids().unwrap()[1];
        while Stat::of(child).unwrap().session != child {
            std::thread::sleep(POLL);
        }

        let (family, result) = block_on(Family::of(&[target]).pause());
        let was_stopped = Stat::of(child).unwrap().is_stopped();

        assert_eq!(block_on(family.end(Signal::SIGKILL)), Ok(2));
        assert!(result.is_ok() && was_stopped);
        assert!(!Stat::of(child).is_some_and(|stat| stat.is_alive()));
    }

    #[test]
    fn no_process_sees_the_death_of_another() {
        let folder = tempfile::tempdir().unwrap();
        let sign = folder.path().join("cleaned-up");
        // The child waits for the end of a pipe that only its parent has open for writing.
        let script = format!(
            "cd {}; mkfifo pipe; (read line < pipe; : > cleaned-up) & exec 3> pipe; : > ready; wait",
            folder.path().display()
        );
        let (_shell, target) = started(&script, 2);
        while !folder.path().join("ready").exists() {
            std::thread::sleep(POLL);
        }

        let mut family = Family::of(&[target]);
        family.send = |pid, signal| {
            // Without process groups, and with time between the signals.
            if pid > 0 {
                send(pid, signal);
                std::thread::sleep(Duration::from_millis(20));
            }
        };
        block_on(family.end(Signal::SIGKILL)).unwrap();

        assert!(!sign.exists());
    }

    #[test]
    fn a_signal_without_effect_is_an_error() {
        let (_shell, target) = started("sleep 600", 1);
        let mut family = Family::of(&[target]);
        family.send = |_, _| {};

        let error = family.end_within(Signal::SIGKILL, Duration::from_millis(50));

        assert!(error.unwrap_err().0.contains("is still running"));
    }
}
