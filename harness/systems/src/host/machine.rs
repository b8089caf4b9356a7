//! Starts, tracks and kills the processes that a run has on this machine, each in its own network
//! namespace. All kinds of host share this code.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;

use super::namespace::NetNs;
use super::net::{self, Plug};
use super::register::Registration;
use super::spawn::{self, Launch, RUN_VAR};
use super::{
    HostError, HostOptions, NetMode, Process, ProcessSpec, RunAs, Site, Unit, UnitId, proc,
};

/// How long a killed process may take to exit. Only one in uninterruptible sleep takes longer.
pub(super) const KILL_WITHIN: Duration = Duration::from_secs(5);

pub(super) struct Machine {
    pub options: HostOptions,
    pub site: Site,
    /// Prefix of veth names, unique in this process's network namespace.
    pub veth: String,
    /// The run's start time, in seconds since the Unix epoch.
    pub since: u64,
    pub register: Mutex<Registration>,
    units: Mutex<Vec<Arc<Unit>>>,
}

impl Machine {
    pub(crate) fn new(
        options: HostOptions,
        site: Site,
        veth: String,
        register: Registration,
    ) -> Self {
        Self {
            options,
            site,
            veth,
            since: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(0, |d| d.as_secs()),
            register: Mutex::new(register),
            units: Mutex::default(),
        }
    }

    pub(crate) fn log_path(&self, id: UnitId) -> PathBuf {
        let name = format!("{}.log", id.file_name());
        self.options.run_dir.join("logs").join(name)
    }

    pub(crate) fn scratch(&self) -> PathBuf {
        self.register.lock().scratch.clone()
    }

    /// Creates the network namespace of a node, worker or store. Returns `None` without a bridge.
    pub(crate) async fn namespace(&self, id: UnitId) -> Result<Option<Arc<NetNs>>, HostError> {
        let NetMode::Bridge { bridge, prefix, .. } = self.site.net.clone() else {
            return Ok(None);
        };
        let letter = match id {
            UnitId::Node(i) => format!("n{i}"),
            UnitId::Worker(i) => format!("w{i}"),
            UnitId::Witness => "s".into(),
        };
        let veth = format!("{}{letter}", self.veth);
        let addr = self.site.addr(id);
        blocking(move || {
            let ns = NetNs::create()?;
            let at = Plug {
                bridge: &bridge,
                veth,
                addr,
                prefix,
            };
            net::plug(&ns, &at)?;
            Ok(Some(Arc::new(ns)))
        })
        .await
    }

    /// Records a node, worker or store, so that it is killed when the run stops.
    pub(crate) fn note(&self, unit: &Arc<Unit>) -> Result<(), HostError> {
        self.units.lock().push(Arc::clone(unit));
        self.note_pid(unit)
    }

    pub(crate) fn unit(&self, id: UnitId) -> Option<Arc<Unit>> {
        self.units.lock().iter().find(|u| u.id() == id).cloned()
    }

    pub(crate) fn note_pid(&self, unit: &Unit) -> Result<(), HostError> {
        match unit.pid() {
            Some(pid) => self.register.lock().child(pid),
            None => Ok(()),
        }
    }

    pub(crate) async fn start_process(&self, spec: ProcessSpec) -> Result<Process, HostError> {
        // A restarted process reuses its namespace.
        let netns = match self.unit(spec.id) {
            Some(before) => before.namespace().cloned(),
            None => self.namespace(spec.id).await?,
        };
        let launch = Launch {
            hosts: matches!(spec.id, UnitId::Worker(_))
                .then(|| super::register::hosts_file(&self.options.run_id)),
            run_id: &self.options.run_id,
            program: &spec.program,
            args: &spec.args,
            env: &spec.env,
            cwd: None,
            netns: netns.as_deref(),
            run_as: RunAs::Same,
            piped: true,
            log: spawn::open_log(&self.log_path(spec.id))?,
        };
        let mut child = spawn::launch(spec.id, launch).await?;
        let (Some(stdin), Some(stdout)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(HostError::Start {
                id: spec.id,
                reason: "its standard input and output are not connected".into(),
            });
        };
        let unit = Arc::new(Unit::new(
            spec.id,
            spec.id.file_name(),
            self.site.addr(spec.id),
            netns,
        ));
        let exit = spawn::watch_exit(&unit, child);
        self.note(&unit)?;
        Ok(Process {
            unit,
            stdin,
            stdout,
            exit,
        })
    }

    /// Kills every node, worker and store, and any process with the run's id in its environment.
    pub(crate) async fn kill_everything(&self) -> Result<(), HostError> {
        let units = std::mem::take(&mut *self.units.lock());
        let mut left = Vec::new();
        for unit in units {
            if let Some(pid) = unit.pid() {
                left.extend(spawn::kill_all(pid, KILL_WITHIN).await);
            }
        }
        for pid in proc::with_env(RUN_VAR, &self.options.run_id) {
            left.extend(spawn::kill_all(pid, KILL_WITHIN).await);
        }
        if left.is_empty() {
            return Ok(());
        }
        Err(HostError::Unavailable {
            what: "stopping the run".into(),
            reason: format!("processes {left:?} ignore SIGKILL"),
            hint: "they may be blocked on a device; check their state in /proc".into(),
        })
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        for unit in self.units.lock().iter() {
            for pid in unit.pids() {
                let pid = nix::unistd::Pid::from_raw(pid);
                let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
            }
        }
    }
}

/// Runs `f` on a thread where blocking is allowed.
pub(super) async fn blocking<T: Send + 'static>(
    f: impl FnOnce() -> Result<T, HostError> + Send + 'static,
) -> Result<T, HostError> {
    tokio::task::spawn_blocking(f).await.unwrap_or_else(|e| {
        Err(HostError::Io {
            what: "a blocking task".into(),
            source: std::io::Error::other(e),
        })
    })
}
