//! The register of runs in progress, which lets `heal` find what a killed run left behind.
//!
//! Each run has one append-only file in a directory that belongs to the user. The first line
//! identifies the controller. Later lines record the processes that it started, and other things to
//! undo.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use fencepost_nemesis::Stat;
use serde::{Deserialize, Serialize};

use super::namespace::real_uid;
use super::{HostError, HostKind, proc};

/// Prefix of a run's directory for the data of local nodes.
pub(crate) const SCRATCH: &str = "fencepost-run-";

/// Identifies a process by its pid and start time, since pids alone are reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Born {
    pub pid: i32,
    pub start: u64,
}

impl Born {
    /// Identifies the process that has this pid now, or returns `None` if there is none.
    #[must_use]
    pub fn of(pid: i32) -> Option<Self> {
        let start = Stat::of(pid)?.start;
        Some(Self { pid, start })
    }

    /// Whether this same process is still alive.
    #[must_use]
    pub(crate) fn lives(self) -> bool {
        proc::alive(self.pid) && Self::of(self.pid) == Some(self)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub run_id: String,
    pub host: String,
    pub controller: Born,
    /// The run's scratch directory, which holds the data directories of local nodes.
    pub scratch: PathBuf,
}

/// The id of one of the user's containers. Cleanup restores it, and never removes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Borrowed {
    borrowed: String,
}

/// A command that undoes a fault on an external server. It is recorded before the fault is
/// injected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    pub undo: Vec<String>,
    pub within: Duration,
}

/// Records that an undo command has succeeded.
#[derive(Serialize, Deserialize)]
struct Undone {
    undone: Vec<String>,
}

/// The parsed contents of one run's file in the register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub head: Head,
    pub children: Vec<Born>,
    pub borrowed: Vec<String>,
    /// The undo commands that have not been run yet.
    pub owed: Vec<Undo>,
    pub file: PathBuf,
}

/// A run's open file in the register. It records what to clean up if the controller is killed.
#[derive(Debug)]
pub struct Registration {
    path: PathBuf,
    file: File,
    pub(super) scratch: PathBuf,
    owed: Vec<Undo>,
}

impl Registration {
    /// Registers a run and creates its scratch directory.
    ///
    /// # Errors
    /// If the register's directory does not belong to the user, or cannot be written.
    pub fn create(run_id: &str, kind: HostKind) -> Result<Self, HostError> {
        let dir = directory()?;
        let scratch = scratch_folder(run_id);
        let controller = Born::of(std::process::id() as i32).ok_or_else(|| HostError::Io {
            what: "/proc/self".into(),
            source: io::ErrorKind::NotFound.into(),
        })?;
        let head = Head {
            run_id: run_id.into(),
            host: kind.name().into(),
            controller,
            scratch: scratch.clone(),
        };
        let path = dir.join(format!("{run_id}.jsonl"));
        let file = File::options()
            .create_new(true)
            .append(true)
            .open(&path)
            .map_err(HostError::io(path.display()))?;
        let mut made = Self {
            path,
            file,
            scratch,
            owed: Vec::new(),
        };
        made.line(&head)?;
        fs::DirBuilder::new()
            .mode(0o711)
            .create(&made.scratch)
            .map_err(HostError::io(made.scratch.display()))?;
        Ok(made)
    }

    /// Records a process that the run has started.
    pub fn child(&mut self, pid: i32) -> Result<(), HostError> {
        match Born::of(pid) {
            Some(born) => self.line(&born),
            None => Ok(()),
        }
    }

    /// Records one of the user's containers. Call this before any fault touches it.
    pub(crate) fn borrowed(&mut self, container: &str) -> Result<(), HostError> {
        let borrowed = container.into();
        self.line(&Borrowed { borrowed })
    }

    /// Records the undo command for a fault that is about to be injected.
    pub(crate) fn owe(&mut self, undo: Undo) -> Result<(), HostError> {
        self.line(&undo)?;
        self.owed.push(undo);
        Ok(())
    }

    /// Records that an undo command has been run.
    pub(crate) fn undone(&mut self, command: &[String]) -> Result<(), HostError> {
        self.owed.retain(|o| o.undo != command);
        let undone = command.to_vec();
        self.line(&Undone { undone })
    }

    fn line(&mut self, what: &impl Serialize) -> Result<(), HostError> {
        let mut text = serde_json::to_string(what).map_err(|e| HostError::Io {
            what: self.path.display().to_string(),
            source: e.into(),
        })?;
        text.push('\n');
        self.file
            .write_all(text.as_bytes())
            .map_err(HostError::io(self.path.display()))
    }

    /// Removes the entry once the run is cleaned up. If undo commands are outstanding, the file is
    /// kept for the next cleanup.
    pub fn remove(&self) -> Result<(), HostError> {
        let file = match self.owed.is_empty() {
            true => fs::remove_file(&self.path),
            false => Ok(()),
        };
        for gone in [fs::remove_dir_all(&self.scratch), file] {
            match gone {
                Err(e) if e.kind() != io::ErrorKind::NotFound => {
                    return Err(HostError::io(self.path.display())(e));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// The folder for a run's temporary files. It is removed with the run, even if the controller is
/// killed.
#[must_use]
pub fn scratch_folder(run_id: &str) -> PathBuf {
    std::env::temp_dir().join(format!("{SCRATCH}{run_id}"))
}

/// If this file of a run's scratch folder exists, its workers see it as `/etc/hosts`.
pub(super) fn hosts_file(run_id: &str) -> PathBuf {
    scratch_folder(run_id).join("hosts")
}

/// Returns the register's directory: `$XDG_RUNTIME_DIR/fencepost`, or `fencepost-UID` in the
/// temporary directory. It must belong to the user and have mode 0700.
pub fn directory() -> Result<PathBuf, HostError> {
    let uid = real_uid();
    let run = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    // With --sudo, the variable names the caller's directory.
    let dir = match run.filter(|d| d.is_dir() && super::caller::Caller::current().is_none()) {
        Some(run) => run.join("fencepost"),
        None => PathBuf::from(format!("/tmp/fencepost-{uid}")),
    };
    if let Err(e) = fs::DirBuilder::new().mode(0o700).create(&dir)
        && e.kind() != io::ErrorKind::AlreadyExists
    {
        return Err(HostError::io(dir.display())(e));
    }
    let meta = fs::symlink_metadata(&dir).map_err(HostError::io(dir.display()))?;
    if !meta.is_dir() || meta.uid() != nix::unistd::getuid().as_raw() || meta.mode() & 0o077 != 0 {
        return Err(HostError::Unavailable {
            what: dir.display().to_string(),
            reason: "it must be a directory that this user owns, with mode 0700".into(),
            hint: "remove it, or set XDG_RUNTIME_DIR to a directory of your own".into(),
        });
    }
    Ok(dir)
}

/// Reads every readable entry, ignoring an incomplete last line.
pub fn entries(dir: &Path) -> Vec<Entry> {
    let Ok(files) = fs::read_dir(dir) else {
        return Vec::new();
    };
    files.filter_map(|f| read(&f.ok()?.path())).collect()
}

fn read(path: &Path) -> Option<Entry> {
    let text = fs::read_to_string(path).ok()?;
    let mut lines = text.lines();
    let head = serde_json::from_str(lines.next()?).ok()?;
    let children = lines.clone().filter_map(|l| serde_json::from_str(l).ok());
    let borrowed = lines
        .clone()
        .filter_map(|l| serde_json::from_str::<Borrowed>(l).ok());
    let mut owed: Vec<Undo> = Vec::new();
    for line in lines {
        if let Ok(Undone { undone }) = serde_json::from_str(line) {
            owed.retain(|o| o.undo != undone);
        } else if let Ok(undo) = serde_json::from_str(line) {
            owed.push(undo);
        }
    }
    Some(Entry {
        head,
        children: children.collect(),
        borrowed: borrowed.map(|b| b.borrowed).collect(),
        owed,
        file: path.into(),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_entry_is_read_back_and_a_torn_line_does_no_harm() {
        let tmp = tempfile::tempdir().unwrap();
        let path = tmp.path().join("r1.jsonl");
        let me = Born::of(std::process::id() as i32).unwrap();
        let head = Head {
            run_id: "r1".into(),
            host: "local".into(),
            controller: me,
            scratch: "/nowhere".into(),
        };
        let (h, c) = (
            serde_json::to_string(&head).unwrap(),
            serde_json::to_string(&me).unwrap(),
        );
        let b = "{\"borrowed\":\"c1\"}";
        let undo = |word: &str| Undo {
            undo: vec![word.into()],
            within: Duration::from_secs(2),
        };
        let owed = ["a", "b"].map(|w| serde_json::to_string(&undo(w)).unwrap());
        let owed = format!("{}\n{}\n{{\"undone\":[\"a\"]}}", owed[0], owed[1]);
        fs::write(&path, format!("{h}\n{c}\n{b}\n{owed}\n{{\"pid\":1")).unwrap();
        let all = entries(tmp.path());
        assert_eq!(all.len(), 1);
        assert_eq!(all[0].head, head);
        assert_eq!(all[0].children, vec![me]);
        assert_eq!(all[0].borrowed, ["c1"]);
        assert_eq!(all[0].owed, [undo("b")]);
    }

    #[test]
    fn a_pid_with_another_start_time_is_somebody_else() {
        let me = Born::of(std::process::id() as i32).unwrap();
        assert!(me.lives());
        let other = Born {
            start: me.start + 1,
            ..me
        };
        assert!(!other.lives());
    }
}
