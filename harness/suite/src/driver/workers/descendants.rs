//! Stops or kills a worker with every process that it has started. To resume the stopped processes,
//! the caller sends them SIGCONT with [`Descendants::signal`].
//!
//! A child may leave the worker's process group and session, as `timeout` and daemons do. It cannot
//! leave the worker's process tree, because the worker is a subreaper and adopts orphans. None of
//! this needs root.

use std::fs::{DirEntry, File};
use std::io::Read;
use std::time::{Duration, Instant};

use fencepost_nemesis::Stat;
use fencepost_systems::host::proc;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

/// How long the kernel may take to stop or end a process.
const PATIENCE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(1);

/// The PIDs of a worker itself and of its descendants, parents first. All have been sent SIGSTOP.
pub(super) struct Descendants(Vec<i32>);

impl Descendants {
    /// Sends SIGSTOP to the process group leader `root` and its descendants, without waiting.
    pub(super) fn signal_stop(root: Pid) -> Descendants {
        let _ = killpg(root, Signal::SIGSTOP);
        let found = Descendants(tree(root.as_raw()));
        found.signal(Signal::SIGSTOP);
        found
    }

    /// Stops `root` and its descendants, and blocks until they have stopped. A process can fork
    /// until it stops, so this repeats until no new process appears.
    ///
    /// # Errors
    /// If a process did not stop. The error includes the processes that were signalled.
    pub(super) fn stop(root: Pid) -> Result<Descendants, (Descendants, String)> {
        let mut found = Descendants::signal_stop(root);
        loop {
            if let Err(pid) = found.await_all(is_halted) {
                return Err((found, format!("process {pid} did not pause")));
            }
            let again = Descendants::signal_stop(root);
            if again.0.iter().all(|pid| found.0.contains(pid)) {
                return Ok(again);
            }
            found = again;
        }
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Signals the processes, children first. A parent is thus still stopped while its children get
    /// the signal. If it resumed first, it could see that a child is stopped, and react to that.
    pub(super) fn signal(&self, signal: Signal) {
        for pid in self.0.iter().rev() {
            let _ = kill(Pid::from_raw(*pid), signal);
        }
    }

    /// Kills the processes, and blocks until they are gone.
    ///
    /// # Errors
    /// If a process is still alive after `PATIENCE`.
    pub(super) fn kill(&self) -> Result<(), String> {
        self.signal(Signal::SIGKILL);
        self.await_all(|pid| !proc::alive(pid))
            .map_err(|pid| format!("process {pid} did not end"))
    }

    /// Waits until every process meets `condition`. On a timeout, returns the PID that did not.
    fn await_all(&self, condition: fn(i32) -> bool) -> Result<(), i32> {
        let end = Instant::now() + PATIENCE;
        for pid in &self.0 {
            while !condition(*pid) {
                if Instant::now() >= end {
                    return Err(*pid);
                }
                std::thread::sleep(POLL);
            }
        }
        Ok(())
    }
}

/// `root` and its descendants, parents first.
fn tree(root: i32) -> Vec<i32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes: Vec<(i32, i32)> = entries.filter_map(pid_and_parent).collect();

    // Search breadth first. The children of the processes before `next` have been added.
    let mut found: Vec<i32> = Vec::new();
    if proc::alive(root) {
        found.push(root);
    }
    let mut next = 0;
    while let Some(parent) = found.get(next).copied() {
        let children = processes.iter().filter(|(_, of)| *of == parent);
        found.extend(children.map(|(pid, _)| pid));
        next += 1;
    }
    found
}

/// The PID of an entry of `/proc` and that of its parent, or `None` if the entry is no process.
///
/// Killing a worker must be quick, so that it does not use up the worker's lease. This therefore
/// reads one field of `stat` instead of parsing all of them.
fn pid_and_parent(entry: DirEntry) -> Option<(i32, i32)> {
    let pid: i32 = entry.file_name().to_str()?.parse().ok()?;
    let mut stat = [0; 128];
    let length = File::open(format!("/proc/{pid}/stat"))
        .ok()?
        .read(&mut stat)
        .ok()?;

    // The line reads `PID (NAME) STATE PARENT ...`. The name may contain spaces and parentheses, so
    // the fields are counted from the last parenthesis.
    let name_end = memchr::memrchr(b')', &stat[..length])?;
    let mut fields = str::from_utf8(&stat[name_end..length]).ok()?.split(' ');
    let _parenthesis = fields.next()?;
    let _state = fields.next()?;
    let parent: i32 = fields.next()?.parse().ok()?;
    Some((pid, parent))
}

/// Whether the process cannot run, because it is gone or stopped. A parent inside `vfork` shows the
/// state `D` instead of a stop, but it cannot go on before its stopped child does.
fn is_halted(pid: i32) -> bool {
    let Some(stat) = Stat::of(pid).filter(Stat::is_alive) else {
        return true;
    };
    let has_stopped_child = || {
        let mut all = Stat::all().into_iter().flatten();
        all.any(|child| child.ppid == pid && child.is_stopped())
    };
    // A process with a skewed clock is traced, and shows its stop as `t`.
    stat.is_stopped() || stat.state == 't' || (stat.state == 'D' && has_stopped_child())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_systems::host::{UnitId, spawn};
    use tokio::io::{AsyncBufReadExt, BufReader};

    use super::*;

    #[tokio::test]
    async fn a_daemon_with_a_session_of_its_own_is_stopped_and_killed() {
        let dir = tempfile::tempdir().unwrap();
        // The middle shell has ended by the time the second line is printed.
        let script = "(setsid env -i sh -c 'echo $$; exec sleep 600' &); echo started; read line";
        let words = ["sh", "-c", script].map(String::from);
        let log = dir.path().join("log");
        let spec = fencepost_systems::host::ProcessSpec::of(UnitId::Worker(0), &words);
        let worker = spawn::beside_controller(&spec, "descendants", &log, &[]);
        let mut worker = worker.await.unwrap();
        let mut lines = BufReader::new(worker.stdout.take().unwrap()).lines();
        let printed = [lines.next_line().await, lines.next_line().await];
        let mut printed = printed.into_iter().map(|line| line.unwrap().unwrap());
        let daemon: i32 = printed.find_map(|line| line.parse().ok()).unwrap();

        let root = Pid::from_raw(worker.id().unwrap().cast_signed());
        let stopped = Descendants::stop(root).ok().unwrap();
        let was_stopped = Stat::of(daemon).unwrap().is_stopped();
        stopped.kill().unwrap();
        let has_survived = proc::alive(daemon);
        if has_survived {
            kill(Pid::from_raw(daemon), Signal::SIGKILL).unwrap();
        }
        assert!(was_stopped && !has_survived);
    }
}
