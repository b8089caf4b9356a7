//! Mounts the file systems that disk faults need on a node's data directory. One is a small tmpfs
//! that a fault can fill. The other is a FUSE file system that faults can slow down, fail, or make
//! lose synced writes.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fencepost_nemesis::fuse_disk::breakpoint::Request;
use fencepost_nemesis::fuse_disk::control::Control;
use fencepost_nemesis::fuse_disk::rule::Command;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use tokio::process::Child;
use tokio::time::Instant;

use super::machine::{Machine, blocking};
use super::spawn::{self, Launch};
use super::{HostError, NodeSpec, RunAs, UnitId};

/// How long to wait for a disk to be mounted.
const SOON: Duration = Duration::from_secs(10);
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// The file systems that are mounted for a node's data directory, and their FUSE server, if any.
#[derive(Default)]
pub(super) struct Disk {
    mounts: Vec<PathBuf>,
    layer: Option<Child>,
}

impl Disk {
    /// Mounts the file systems that the node's spec requests. `dir` must exist and be empty.
    pub(crate) async fn under(
        machine: &Machine,
        id: UnitId,
        spec: &NodeSpec,
        dir: &Path,
    ) -> Result<Self, HostError> {
        let mut disk = Disk::default();
        if spec.tmpfs_bytes.is_none() && !spec.layered {
            return Ok(disk);
        }
        if let Some(reason) = machine.site.no_network_faults() {
            return Err(HostError::Unavailable {
                what: format!("a separate disk for {id}"),
                reason: format!("no mount namespace: {reason}"),
                hint: "add --sudo to run as root".into(),
            });
        }
        let below = match spec.layered {
            true => dir.with_file_name("disk"),
            false => dir.to_path_buf(),
        };
        std::fs::create_dir_all(&below).map_err(HostError::io(below.display()))?;
        if let Some(bytes) = spec.tmpfs_bytes {
            let options = format!("size={bytes},mode=0755");
            let kind = Some("tmpfs");
            mount(kind, &below, kind, MsFlags::empty(), Some(options.as_str()))
                .map_err(|e| HostError::io(below.display())(e.into()))?;
            disk.mounts.push(below.clone());
        }
        if spec.layered {
            let args = vec!["disk".into(), text(&below), text(dir)];
            // Record the mount first, so that it is unmounted even if it appears after the timeout.
            disk.mounts.push(dir.to_path_buf());
            disk.start(machine, id, &args, dir).await?;
        }
        Ok(disk)
    }

    /// Opens the folder that really holds the files of a local node's data directory.
    pub(crate) fn open_below(&self, dir: &Path) -> Result<File, HostError> {
        let below = match self.layer {
            Some(_) => dir.with_file_name("disk"),
            None => dir.to_path_buf(),
        };
        File::open(&below).map_err(HostError::io(below.display()))
    }

    /// Mounts the FUSE disk for faults over a container's data directory, for the container's life.
    pub(crate) async fn in_container(
        machine: &Machine,
        id: UnitId,
        init: i32,
        dir: &str,
    ) -> Result<Self, HostError> {
        let mut disk = Disk::default();
        let seen = PathBuf::from(format!("/proc/{init}/root{dir}"));
        let inside = format!("--inside=/proc/{init}/ns/mnt");
        let args = vec!["disk".into(), inside, text(&seen), dir.into()];
        disk.start(machine, id, &args, &seen).await?;
        Ok(disk)
    }

    /// Starts the FUSE server, and returns once the disk is visible at `seen`. The server is a
    /// separate process, so that no node is left waiting for a disk whose controller is gone.
    async fn start(
        &mut self,
        machine: &Machine,
        id: UnitId,
        args: &[String],
        seen: &Path,
    ) -> Result<(), HostError> {
        let log = machine.log_path(id).with_extension("disk.log");
        let program = spawn::find_program("fencepost").unwrap_or_default();
        let launch = Launch {
            hosts: None,
            run_id: &machine.options.run_id,
            program: &program,
            args,
            env: &BTreeMap::new(),
            cwd: None,
            netns: None,
            run_as: RunAs::Same,
            piped: false,
            log: spawn::open_log(&log)?,
        };
        let mut layer = spawn::launch(id, launch).await?;
        if let Some(pid) = layer.id().and_then(|pid| i32::try_from(pid).ok()) {
            machine.register.lock().child(pid)?;
        }
        let until = Instant::now() + SOON;
        while Control::open(seen).is_err() {
            let ended = layer.try_wait().is_ok_and(|status| status.is_some());
            if ended || Instant::now() > until {
                return Err(HostError::Start {
                    id,
                    reason: format!("its layered disk was not mounted; see {}", log.display()),
                });
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        self.layer = Some(layer);
        Ok(())
    }

    /// Simulates a power cut after a node is killed. The node loses any writes whose fsync its disk
    /// was ignoring.
    pub(crate) async fn cut_power(&self, dir: &Path) -> Result<(), HostError> {
        if self.layer.is_none() {
            return Ok(());
        }
        let dir = dir.to_path_buf();
        blocking(move || {
            let cut = Control::open(&dir).and_then(|c| c.ask(&Command::Cut { file: None }));
            cut.map(drop).map_err(HostError::io(dir.display()))
        })
        .await
    }

    /// Makes the files durable with which a node is set up, so that no power cut loses them.
    pub(crate) fn sync(&self, dir: &Path) -> Result<(), HostError> {
        if self.layer.is_none() {
            return Ok(());
        }
        let synced = Control::open(dir).and_then(|control| control.breakpoint(&Request::SyncAll));
        synced.map(drop).map_err(HostError::io(dir.display()))
    }

    /// Whether the FUSE server has exited unexpectedly, which makes the node's data unreachable.
    pub(crate) fn is_lost(&mut self) -> bool {
        let layer = self.layer.as_mut();
        layer.is_some_and(|l| l.try_wait().is_ok_and(|status| status.is_some()))
    }

    pub(crate) fn lost(id: UnitId, logs: &Path) -> HostError {
        HostError::Unavailable {
            what: format!("the layered disk of {id}"),
            reason: "its process exited during the run".into(),
            hint: format!("see its log in {}", logs.display()),
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        for at in self.mounts.iter().rev() {
            // A mount that remains disappears with the run's mount namespace.
            let _ = umount2(at, MntFlags::MNT_DETACH);
        }
    }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
