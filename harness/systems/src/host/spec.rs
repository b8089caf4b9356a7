//! Describes how to start a node, a worker or the reference store: its program, arguments,
//! environment and files. A description does not depend on the host that starts the process.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::UnitId;

/// In a server's arguments, a host that runs images replaces this with the image's `WORKDIR`.
pub(crate) const IMAGE_WORKDIR: &str = "{image-workdir}";

/// Describes one server of a lock service, independently of the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSpec {
    /// The node's name, such as `redis-0`. It is unique in the run, and is its host name on
    /// Docker.
    pub name: String,
    /// The node's role in the service, such as `server` or `sentinel`, for reports and targets.
    pub role: String,
    /// The name of the recipe from which the node's Docker image is built (see `images`), unless
    /// the run names another image.
    pub recipe: String,
    /// An image to use instead of the recipe's.
    pub image: Option<OwnImage>,
    /// The program, which is looked up on PATH on the local host, or in the image on Docker.
    /// `fencepost` means the running binary.
    pub program: String,
    pub args: Vec<String>,
    pub env: BTreeMap<String, String>,
    /// Files to write below the data directory before the first start, and again after a wipe.
    pub files: Vec<FileSpec>,
    /// A command such as `initdb`, which must succeed before each start and runs in the node's
    /// environment. It is skipped if its `unless` path exists in the data directory.
    pub prepare: Option<Prepare>,
    pub run_as: RunAs,
    /// Absolute paths of other files that the program needs, such as a jar. The local host checks
    /// that they exist.
    pub needs: Vec<String>,
    /// If set, the data directory is on a tmpfs of this size, which the `disk` fault can fill.
    pub tmpfs_bytes: Option<u64>,
    /// Whether the data is on a FUSE disk, where faults can delay or fail I/O and drop fsyncs.
    pub layered: bool,
    /// The port on which clients reach the server, if it is external.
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

    /// Adds `--name` or `--name=value`, replacing any argument with the same name.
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
    /// An image given by name and tag, which is pulled if necessary.
    Named(String),
    /// An image that is built from Debian packages.
    Packages {
        debian: String,
        packages: Vec<String>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSpec {
    /// The file's path, relative to the node's data directory.
    pub path: PathBuf,
    pub contents: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepare {
    pub program: String,
    pub args: Vec<String>,
    /// The command is skipped if this path exists in the data directory.
    pub unless: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunAs {
    /// The server runs as the same user as the harness, or as root in an image.
    Same,
    /// The server runs as an unprivileged user, because it refuses to run as root.
    Unprivileged,
}

/// What becomes of a node's data when it is started again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataFate {
    Kept,
    Wiped,
    /// The data is restored from the [`super::Host::snapshot_node`] copy with this label.
    Snapshot(String),
}

/// Describes how to start a worker or the reference store.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ProcessSpec {
    pub id: UnitId,
    pub program: PathBuf,
    pub args: Vec<String>,
    pub env: BTreeMap<String, String>,
}

impl ProcessSpec {
    /// Builds the spec of a process. `command` is the program, followed by its arguments.
    pub fn of(id: UnitId, command: &[String]) -> ProcessSpec {
        ProcessSpec {
            id,
            program: command.first().cloned().unwrap_or_default().into(),
            args: command.iter().skip(1).cloned().collect(),
            env: BTreeMap::new(),
        }
    }
}
