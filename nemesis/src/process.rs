//! The nodes and workers that faults act on: their ids, pids, thread states and network namespaces.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

use procfs::FromRead;
use procfs::process::Process;
use serde::{Deserialize, Serialize};

use crate::far::Agent;
use crate::tree::Parents;

/// `worker:N` or `node:N`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum ProcId {
    Node(u32),
    Worker(u32),
}

impl fmt::Display for ProcId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProcId::Node(n) => write!(f, "node:{n}"),
            ProcId::Worker(n) => write!(f, "worker:{n}"),
        }
    }
}

impl From<ProcId> for String {
    fn from(id: ProcId) -> String {
        id.to_string()
    }
}

impl FromStr for ProcId {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        let wrong = || format!("{s:?} is not a process: write node:N or worker:N");
        let (word, n) = s.split_once(':').ok_or_else(wrong)?;
        let n = n.parse().map_err(|_| wrong())?;
        match word {
            "node" => Ok(ProcId::Node(n)),
            "worker" => Ok(ProcId::Worker(n)),
            _ => Err(wrong()),
        }
    }
}

impl TryFrom<String> for ProcId {
    type Error = String;

    fn try_from(s: String) -> Result<Self, String> {
        s.parse()
    }
}

/// How all pids of a node or worker are found from its root.
#[derive(Clone, Debug)]
pub enum Members {
    /// The root and all its descendants. In a container that Fencepost has started, this includes
    /// the processes that have left the tree, as a daemon does.
    Tree,
    /// The processes are on another machine, so only its agent can list them.
    Far(Agent),
}

/// One running node or worker. Its pids are those on the machine where it runs.
#[derive(Clone, Debug)]
pub struct Proc {
    pub id: ProcId,
    /// The pid of the main process, such as the worker itself or a container's init.
    pub root: i32,
    pub members: Members,
    /// Its network namespace, such as `/proc/PID/ns/net`; `None` when it shares
    /// the host's: network faults are then skipped.
    pub netns: Option<PathBuf>,
    /// Its address on the run's network.
    pub addr: Option<IpAddr>,
    /// A TCP port that probes can connect to. For a node, this is its service port.
    pub port: Option<u16>,
}

/// What can go wrong when processes are listed.
#[derive(Debug, thiserror::Error)]
pub enum ProcError {
    #[error("cannot read {path}: {source}")]
    Read {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("{0} is on another machine")]
    Far(ProcId),
}

impl Proc {
    pub fn ids(procs: &[Proc]) -> Vec<ProcId> {
        procs.iter().map(|p| p.id).collect()
    }

    /// The agent that manages the process, if it is on another machine.
    pub fn agent(&self) -> Option<&Agent> {
        match &self.members {
            Members::Far(agent) => Some(agent),
            _ => None,
        }
    }

    /// All pids, parents first. Zombies are left out, so it is empty when everything has exited.
    ///
    /// # Errors
    /// If the processes are on another machine.
    pub fn pids(&self) -> Result<Vec<i32>, ProcError> {
        if self.agent().is_some() {
            return Err(ProcError::Far(self.id));
        }

        let parents = Parents::read();
        let roots = [vec![self.root], parents.daemons_beside(self.root)].concat();
        Ok(living(parents.descend(roots)))
    }

    /// Whether the root process is running and not a zombie. A process on another machine counts as
    /// alive, because it was when it was listed.
    pub fn alive(&self) -> bool {
        self.agent().is_some() || self.alive_here()
    }

    /// Whether the root process is running on this machine.
    pub(crate) fn alive_here(&self) -> bool {
        self.agent().is_none() && Stat::of(self.root).is_some_and(|s| s.is_alive())
    }
}

/// A few fields of `/proc/PID/stat` (proc(5)).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stat {
    pub pid: i32,
    /// `R S D T t Z X` …
    pub state: char,
    pub ppid: i32,
    pub pgrp: i32,
    pub session: i32,
    /// The start time in clock ticks since boot. Together with the pid, it identifies a process
    /// uniquely.
    pub start: u64,
}

impl Stat {
    /// `None` when there is no such process.
    pub fn of(pid: i32) -> Option<Stat> {
        let stat = procfs::process::Stat::from_file(format!("/proc/{pid}/stat"));
        stat.ok().map(Self::from_procfs)
    }

    /// Every process that `/proc` shows, including zombies.
    ///
    /// # Errors
    /// If `/proc` cannot be listed.
    pub fn all() -> Result<Vec<Stat>, ProcError> {
        let processes = procfs::process::all_processes().map_err(|e| ProcError::Read {
            path: "/proc".into(),
            source: std::io::Error::other(e),
        })?;
        let stats = processes.filter_map(|process| process.ok()?.stat().ok());
        Ok(stats.map(Self::from_procfs).collect())
    }

    fn from_procfs(stat: procfs::process::Stat) -> Stat {
        Stat {
            pid: stat.pid,
            state: stat.state,
            ppid: stat.ppid,
            pgrp: stat.pgrp,
            session: stat.session,
            start: stat.starttime,
        }
    }

    /// Whether it runs or could run again: zombies are dead. A process whose main thread has ended
    /// keeps its ports and files while another thread is left, such as one that waits for a disk.
    pub fn is_alive(&self) -> bool {
        let has_ended = |state: char| matches!(state, 'Z' | 'X');
        !has_ended(self.state)
            || thread_states(self.pid)
                .iter()
                .any(|(_, state)| !has_ended(*state))
    }

    /// Stopped by a signal.
    pub fn is_stopped(&self) -> bool {
        self.state == 'T'
    }
}

/// States of all threads of a process, `(tid, state)`; empty when it is gone.
pub(crate) fn thread_states(pid: i32) -> Vec<(i32, char)> {
    let Ok(threads) = Process::new(pid).and_then(|process| process.tasks()) else {
        return Vec::new();
    };
    let mut found: Vec<_> = threads
        .filter_map(|thread| thread.ok()?.stat().ok())
        .map(|s| (s.pid, s.state))
        .collect();
    found.sort_unstable();
    found
}

/// `root` and its descendants that have not exited, parents first.
pub fn tree(root: i32) -> Vec<i32> {
    living(Parents::read().descend(vec![root]))
}

fn living(mut pids: Vec<i32>) -> Vec<i32> {
    pids.retain(|pid| Stat::of(*pid).is_some_and(|stat| stat.is_alive()));
    pids
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    #[ignore = "needs python3"]
    fn a_process_lives_until_its_last_thread_has_ended() {
        let script = "import ctypes, threading, time; threading.Thread(target=time.sleep, args=[60]).start(); ctypes.CDLL(None).pthread_exit(0)";
        let mut python = std::process::Command::new("python3");
        let mut child = python.args(["-c", script]).spawn().unwrap();
        let mut stats = std::iter::repeat_with(|| Stat::of(child.id() as i32).unwrap());
        let is_alive = stats.find(|stat| stat.state == 'Z').unwrap().is_alive();
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(is_alive);
    }

    #[test]
    fn ids_go_there_and_back() {
        for s in ["node:0", "worker:12"] {
            assert_eq!(s.parse::<ProcId>().unwrap().to_string(), s);
        }
        for s in ["node", "node:", "worker:x", "host:1", "node:-1"] {
            assert!(s.parse::<ProcId>().is_err(), "{s}");
        }
    }

    #[test]
    fn a_thread_with_an_odd_name_is_read() {
        let thread = std::thread::spawn(|| {
            nix::sys::prctl::set_name(c"a) b (\xff").unwrap();
            let tid = nix::unistd::gettid().as_raw();
            assert_eq!(Stat::of(tid).unwrap().ppid, nix::unistd::getppid().as_raw());
            assert!(thread_states(std::process::id().cast_signed()).contains(&(tid, 'R')));
        });
        thread.join().unwrap();
    }

    #[test]
    fn this_process_is_the_root_of_its_tree() {
        let me = std::process::id().cast_signed();
        assert_eq!(tree(me)[0], me);
        assert!(tree(i32::MAX).is_empty());
    }
}
