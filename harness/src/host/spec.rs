//! Describes how to start a node, a worker or the reference store: its program, arguments,
//! environment and files. A description does not depend on the host that starts the process.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::UnitId;

/// In a server's arguments, a host that runs images replaces this with the image's `WORKDIR`.
pub(crate) const IMAGE_WORKDIR: &str = "{image-workdir}";

/// One server of a lock service, in words that hold on every host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSpec {
    /// Unique in the run; host name and name of the log file: `redis-0`.
    pub name: String,
    /// What it is to the service: `server`, `sentinel`, …; information for reports and targets.
    pub role: String,
    /// The recipe of its image (see `images`), used by the docker host unless the run names
    /// another.
    pub recipe: String,
    /// An image that no recipe makes, in its place.
    pub image: Option<OwnImage>,
    /// Looked up on PATH (local) or in the image (docker). `fencepost` is this very program.
    pub program: String,
    pub args: Vec<String>,
    pub env: BTreeMap<String, String>,
    /// Written below the data directory before the first start, and again after a wipe.
    pub files: Vec<FileSpec>,
    /// A command run before each start in the same place, and its success awaited (`initdb`).
    /// Skipped if `unless` exists below the data directory.
    pub prepare: Option<Prepare>,
    pub run_as: RunAs,
    /// Absolute paths without which the program is of no use (a jar): looked for on the local
    /// host.
    pub needs: Vec<String>,
    /// The size of a tmpfs under the data directory: what a full disk is made of.
    pub tmpfs_bytes: Option<u64>,
    /// Whether its data is on a disk that faults can make slow, fail and lie.
    pub layered: bool,
    /// Where clients look for a server that runs elsewhere.
    pub port: Option<u16>,
}

/// A change to how a node is started.
pub type Amend<'a> = &'a (dyn Fn(&mut NodeSpec) + Sync);

impl NodeSpec {
    #[must_use]
    pub fn new(
        name: impl Into<String>,
        recipe: impl Into<String>,
        program: impl Into<String>,
    ) -> Self {
        Self {
            name: name.into(),
            role: "server".into(),
            recipe: recipe.into(),
            image: None,
            program: program.into(),
            args: Vec::new(),
            env: BTreeMap::new(),
            files: Vec::new(),
            prepare: None,
            run_as: RunAs::Same,
            needs: Vec::new(),
            tmpfs_bytes: None,
            layered: false,
            port: None,
        }
    }

    #[must_use]
    pub fn args<S: Into<String>>(mut self, args: impl IntoIterator<Item = S>) -> Self {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Adds `--name` or `--name=value`, in the place of an argument of that name.
    pub(crate) fn set_flag(&mut self, flag: &str) {
        self.args
            .retain(|arg| arg.split('=').next() != flag.split('=').next());
        self.args.push(flag.into());
    }

    #[must_use]
    pub fn file(mut self, path: impl Into<PathBuf>, contents: impl Into<String>) -> Self {
        self.files.push(FileSpec {
            path: path.into(),
            contents: contents.into(),
        });
        self
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnImage {
    /// By name and tag; pulled where it is not there.
    Named(String),
    /// Built from Debian packages.
    Packages {
        debian: String,
        packages: Vec<String>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSpec {
    /// Relative to the node's data directory.
    pub path: PathBuf,
    pub contents: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepare {
    pub program: String,
    pub args: Vec<String>,
    /// Relative to the data directory.
    pub unless: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunAs {
    /// As the harness (or the image's root).
    Same,
    /// Never as root: some servers refuse it.
    Unprivileged,
}

/// What becomes of a node's data when it is started again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataFate {
    Kept,
    Wiped,
    /// As it was when [`super::Host::snapshot_node`] was called with this label.
    Snapshot(String),
}

/// A worker or the witness.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ProcessSpec {
    pub id: UnitId,
    pub program: PathBuf,
    pub args: Vec<String>,
    pub env: BTreeMap<String, String>,
}

impl ProcessSpec {
    /// `command` is the program, followed by its arguments.
    pub(crate) fn of(id: UnitId, command: &[String]) -> ProcessSpec {
        ProcessSpec {
            id,
            program: command.first().cloned().unwrap_or_default().into(),
            args: command.iter().skip(1).cloned().collect(),
            env: BTreeMap::new(),
        }
    }
}
