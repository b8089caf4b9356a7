//! Helpers that the disk faults share. They find a target's data directory, and add or remove a
//! rule such as "fail every write" on the FUSE file system that serves it (the *layered disk*,
//! [`crate::fuse_disk`]).

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::env::Env;
use crate::fuse_disk::breakpoint::Request;
use crate::fuse_disk::control::{Control, PROBE};
use crate::fuse_disk::rule::{Answer, Command, Lost, Met, Op, Rule};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::Reason;

/// Returns the path through which we reach a node's data directory.
pub(crate) fn reached(env: &dyn Env, p: &Proc) -> Result<PathBuf, Reason> {
    let dir = env.data_dir().and_then(|d| d.data_dir(p.id));
    let dir = dir.ok_or_else(|| Reason(format!("{} has no data directory", p.id)))?;
    let root = PathBuf::from(format!("/proc/{}/root", p.root));
    Ok(root.join(dir.strip_prefix("/").unwrap_or(&dir)))
}

/// A connection to one target's layered disk, on which a fault can put one rule. Dropping it
/// removes the rule. Like the disk itself, it outlives the target's process.
pub(crate) struct Layered {
    pub id: ProcId,
    rule: String,
    control: Control,
    probes: Vec<Probe>,
}

/// A function that puts a rule on a disk. This is [`Layered::put`], except in tests that suppress
/// the effect.
pub(crate) type Put = fn(&Layered, Rule) -> Result<(), Reason>;

impl Layered {
    /// Opens the disk of every target, each with `probes` probe files.
    ///
    /// # Errors
    /// If a target's data is not on a layered disk.
    pub(crate) fn all(
        env: &dyn Env,
        order: &Order,
        targets: &[Proc],
        probes: usize,
    ) -> Result<Vec<Self>, Reason> {
        let disks = targets.iter();
        disks
            .map(|p| Layered::of(env, p, &order.id, probes))
            .collect()
    }

    /// Opens one target's disk. `rule` is the name for the fault's rule, which is the order's id.
    ///
    /// # Errors
    /// If the target's data is not on a layered disk.
    pub(crate) fn of(env: &dyn Env, p: &Proc, rule: &str, probes: usize) -> Result<Self, Reason> {
        let dir = reached(env, p)?;
        let control = Control::open(&dir).map_err(|e| match e.kind() {
            io::ErrorKind::NotFound => Reason(format!(
                "the data of {} is not on a layered disk; set `disk = \"layered\"` in the system's `params`",
                p.id
            )),
            _ => Reason(format!("the disk of {}: {e}", p.id)),
        })?;
        let probes = (0..probes).map(|_| Probe::new(&dir)).collect();
        let probes: io::Result<_> = probes;
        let probes = probes.map_err(|e| Reason(format!("{}: no probe of its disk: {e}", p.id)))?;
        Ok(Layered {
            id: p.id,
            rule: rule.into(),
            control,
            probes,
        })
    }

    pub(crate) fn put(&self, rule: Rule) -> Result<(), Reason> {
        let id = self.rule.clone();
        self.ask(&Command::Put { id, rule }).map(drop)
    }

    /// Counts the operations that the rule has matched so far.
    pub(crate) fn met(&self) -> Result<Met, Reason> {
        let id = self.rule.clone();
        Ok(self.ask(&Command::Ask { id })?.met)
    }

    /// Removes the rule, and returns the counts of the operations that it matched.
    pub(crate) fn take(&self) -> Result<Met, Reason> {
        let id = self.rule.clone();
        Ok(self.ask(&Command::Take { id })?.met)
    }

    /// Counts the files and bytes that the disk has lost so far.
    pub(crate) fn lost(&self) -> Result<Lost, Reason> {
        let id = self.rule.clone();
        Ok(self.ask(&Command::Ask { id })?.lost)
    }

    /// Whether anything but a probe has ever been written to the disk.
    pub(crate) fn has_writes(&self) -> bool {
        let response = self.control.breakpoint(&Request::Poll);
        response.is_ok_and(|disk| disk.has_writes)
    }

    pub(crate) fn cut_power(&self) -> Result<(), Reason> {
        self.ask(&Command::Cut { file: None }).map(drop)
    }

    fn ask(&self, command: &Command) -> Result<Answer, Reason> {
        let said = self.control.ask(command);
        said.map_err(|e| Reason(format!("the disk of {} does not answer: {e}", self.id)))
    }

    /// Simulates a power cut for a probe file. Returns whether its synced data survived, and
    /// whether the data written after the sync did.
    pub(crate) fn outlives_the_power(&self) -> Result<Outlives, Reason> {
        let gone = || Reason(format!("{} has no probe", self.id));
        let Probe(file) = self.probes.first().ok_or_else(gone)?;
        let (synced, not_synced) = ([1; 4096], [2; 4096]);
        file.write_all_at(&synced, 0)?;
        file.sync_all()?;
        file.write_all_at(&not_synced, 4096)?;
        let file_number = file.metadata()?.ino();
        self.ask(&Command::Cut {
            file: Some(file_number),
        })?;
        let mut found = [0; 8192];
        let size = file.read_at(&mut found, 0)?;
        Ok(Outlives {
            synced: found[..size].starts_with(&synced),
            not_synced: found[..size].ends_with(&not_synced),
        })
    }

    /// Runs the operation on all probe files concurrently, and returns each one's duration or
    /// error.
    pub(crate) fn probe(&self, op: Op) -> Vec<io::Result<Duration>> {
        std::thread::scope(|s| {
            let begun: Vec<_> = self
                .probes
                .iter()
                .map(|probe| s.spawn(move || probe.time(op)))
                .collect();
            let ended = begun.into_iter().map(|probe| probe.join());
            let panicked = |_| Err(io::Error::other("a probe panicked"));
            ended.map(|done| done.unwrap_or_else(panicked)).collect()
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Outlives {
    pub synced: bool,
    pub not_synced: bool,
}

impl Drop for Layered {
    fn drop(&mut self) {
        // If the request fails, the disk is gone and so are its rules.
        let _ = self.take();
    }
}

/// A probe file on the disk. It is unlinked at once, so it needs no cleanup.
struct Probe(File);

impl Probe {
    fn new(dir: &Path) -> io::Result<Self> {
        let path = dir.join(PROBE);
        let mut options = File::options();
        let file = options
            .read(true)
            .write(true)
            .create_new(true)
            .open(&path)?;
        fs::remove_file(&path)?;
        file.write_all_at(&[0x5a; 4096], 0)?;
        Ok(Probe(file))
    }

    fn time(&self, op: Op) -> io::Result<Duration> {
        let begun = Instant::now();
        match op {
            Op::Read => self.0.read_exact_at(&mut [0; 4096], 0)?,
            Op::Write => self.0.write_all_at(&[0xa5; 4096], 0)?,
            Op::Fsync => self.0.sync_all()?,
        }
        Ok(begun.elapsed())
    }
}

/// Runs blocking disk I/O on a separate thread, so that it does not stall other tasks.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Reason> + Send + 'static,
) -> Result<T, Reason> {
    tokio::task::spawn_blocking(work).await?
}
