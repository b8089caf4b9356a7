//! A handle to a running node, worker or reference store, with the information that faults need.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;

use fencepost_nemesis::far::Agent;
use fencepost_nemesis::{Members, Proc, ProcId};
use nix::sys::signal::Signal;
use parking_lot::{Mutex, MutexGuard};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::sync::watch;

use super::id::UnitId;
use super::namespace::NetNs;
use super::register::Born;

/// A node, worker or reference store that a host runs. A restart changes its pid, but not its
/// namespace or address.
#[derive(Debug)]
pub struct Unit {
    id: UnitId,
    name: String,
    addr: Ipv4Addr,
    /// The network namespace. It is kept open, so that it outlives the processes in it.
    netns: Option<Arc<NetNs>>,
    netns_path: Mutex<Option<PathBuf>>,
    data_dir: Option<PathBuf>,
    main: Mutex<Option<Born>>,
    /// The signal with which Docker would ask the main process to shut down.
    stop_signal: Option<Signal>,
    /// For a unit on another machine: that machine's agent, and the unit's pid there while it
    /// runs.
    far: Option<(Agent, Mutex<Option<i32>>)>,
}

impl Unit {
    pub(crate) fn new(id: UnitId, name: String, addr: Ipv4Addr, netns: Option<Arc<NetNs>>) -> Self {
        Self {
            id,
            name,
            addr,
            netns_path: Mutex::new(netns.as_ref().map(|n| n.path())),
            netns,
            data_dir: None,
            main: Mutex::new(None),
            stop_signal: None,
            far: None,
        }
    }

    pub(crate) fn with_data_dir(mut self, dir: PathBuf) -> Self {
        self.data_dir = Some(dir);
        self
    }

    pub(crate) fn with_stop_signal(mut self, signal: Option<Signal>) -> Self {
        self.stop_signal = signal;
        self
    }

    /// The number of the stop signal, if the unit runs the entrypoint of an image.
    #[must_use]
    pub fn stop_signal(&self) -> Option<i32> {
        self.stop_signal.map(|signal| signal as i32)
    }

    pub(crate) fn with_agent(mut self, agent: Agent) -> Self {
        self.far = Some((agent, Mutex::default()));
        self
    }

    fn far_pid(&self) -> Option<MutexGuard<'_, Option<i32>>> {
        Some(self.far.as_ref()?.1.lock())
    }

    pub(crate) fn runs_far(&self, pid: i32) {
        if let Some(mut now) = self.far_pid() {
            *now = Some(pid);
        }
    }

    /// Clears the remote pid, unless the unit has since been restarted with another.
    pub(crate) fn ended_far(&self, pid: i32) {
        if let Some(mut now) = self.far_pid() {
            now.take_if(|now| *now == pid);
        }
    }

    /// Describes the unit as a fault's target, with its service port. Returns `None` if it is down
    /// or is the reference store.
    #[must_use]
    pub fn proc(&self, port: Option<u16>) -> Option<Proc> {
        let id = match self.id {
            UnitId::Node(n) => ProcId::Node(n as u32),
            UnitId::Worker(n) => ProcId::Worker(n as u32),
            UnitId::Witness => return None,
        };
        let (root, members) = match &self.far {
            Some((agent, _)) => (*self.far_pid()?, Members::Far(agent.clone())),
            None => (self.pid(), Members::Tree),
        };
        Some(Proc {
            id,
            root: root?,
            members,
            netns: self.netns(),
            addr: Some(self.addr.into()),
            port,
        })
    }

    pub(crate) fn set_pid(&self, pid: Option<i32>) {
        *self.main.lock() = pid.and_then(Born::of);
    }

    #[must_use]
    pub fn id(&self) -> UnitId {
        self.id
    }

    /// The unit's name, such as `redis-0`, `worker-1` or `witness`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    #[must_use]
    pub fn addr(&self) -> Ipv4Addr {
        self.addr
    }

    /// A path that can be opened for `setns`. It stays valid while the host lives, even if the
    /// process is dead. It is `None` if namespaces were refused, which rules out network faults.
    #[must_use]
    pub fn netns(&self) -> Option<PathBuf> {
        let path = self.netns_path.lock();
        path.clone()
    }

    /// Updates the namespace of one of the user's containers, which gets a new one at each start.
    pub(crate) fn set_netns(&self, path: PathBuf) {
        *self.netns_path.lock() = Some(path);
    }

    pub(crate) fn namespace(&self) -> Option<&Arc<NetNs>> {
        self.netns.as_ref()
    }

    /// A node's data directory as this process can reach it.
    #[must_use]
    pub fn data_dir(&self) -> Option<&Path> {
        self.data_dir.as_deref()
    }

    /// The main process's pid in this machine's `/proc`, or `None` if it is down or on another
    /// machine.
    #[must_use]
    pub fn pid(&self) -> Option<i32> {
        let main = *self.main.lock();
        main.filter(|m| m.lives()).map(|m| m.pid)
    }

    /// The pids of all its processes on this machine.
    #[must_use]
    pub fn pids(&self) -> Vec<i32> {
        let Some(main) = self.pid() else {
            return Vec::new();
        };
        // Parents come first, and then the daemons that have left the tree.
        let mut pids = crate::host::proc::tree(main);
        let mut daemons = Vec::from_iter(self.proc(None).iter().flat_map(Proc::pids).flatten());
        daemons.retain(|pid| !pids.contains(pid));
        pids.extend(daemons);
        pids
    }
}

/// A started worker or reference store.
#[derive(Debug)]
pub struct Process {
    pub unit: Arc<Unit>,
    pub stdin: ChildStdin,
    pub stdout: ChildStdout,
    /// The exit status, which becomes `Some` once the process has been reaped.
    pub exit: watch::Receiver<Option<ExitStatus>>,
}
