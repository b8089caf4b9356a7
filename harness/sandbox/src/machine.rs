//! The namespaces and files in which one program runs.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use fencepost_systems::host::namespace::NetNs;
use nix::sched::{CloneFlags, setns, unshare};
use tempfile::TempDir;

use crate::error::SandboxError;
use crate::mounts::{self, Bind};
use crate::resolver::Resolver;

/// What all machines of a test have in common.
pub struct Site {
    /// The folder in which the machines keep their own files.
    scratch: PathBuf,
    /// The host's socket files, which the machines cannot use.
    sockets: BTreeSet<PathBuf>,
    /// The names in the host's `/tmp` that the machines see too.
    kept: BTreeSet<String>,
}

impl Site {
    /// `texts` are the commands and variables of the programs. Whatever they mention in `/tmp`
    /// stays visible, and so does the current folder.
    pub fn new(scratch: &Path, mut texts: Vec<String>) -> Site {
        let current = std::env::current_dir().unwrap_or_default();
        texts.push(current.display().to_string());
        Site {
            scratch: scratch.into(),
            sockets: mounts::socket_files(),
            kept: mounts::mentioned_in_temporary(&texts),
        }
    }
}

/// A network with nothing but loopback, a host name and an empty temporary folder.
pub struct Machine {
    name: String,
    network: NetNs,
    binds: Vec<Bind>,
    pub(crate) resolver: Resolver,
    /// The socket files that it cannot use.
    pub(crate) covered: BTreeSet<PathBuf>,
    /// The ports on which the controller listens in it.
    pub(crate) ports: BTreeSet<u16>,
    _files: TempDir,
}

impl Machine {
    /// # Errors
    /// If this process may not create namespaces.
    pub fn create(site: &Site, name: &str) -> Result<Machine, SandboxError> {
        let create = || {
            let network = NetNs::with_loopback().map_err(io::Error::other)?;
            let files = tempfile::tempdir_in(&site.scratch)?;
            Ok(Machine {
                name: name.into(),
                binds: mounts::plan(name, files.path(), &site.sockets, &site.kept)?,
                resolver: network.run(Resolver::bind)?,
                covered: site.sockets.clone(),
                ports: BTreeSet::new(),
                network,
                _files: files,
            })
        };
        create().map_err(SandboxError::Isolation)
    }

    /// Runs `bind` in the machine's network, where it must listen on `ports`. A listener is the
    /// only way out of that network.
    ///
    /// # Errors
    /// If `bind` fails.
    pub fn listen<T: Send>(
        &mut self,
        ports: impl IntoIterator<Item = u16>,
        bind: impl FnOnce() -> io::Result<T> + Send,
    ) -> Result<T, SandboxError> {
        self.ports.extend(ports);
        self.network.run(bind).map_err(SandboxError::Isolation)
    }

    pub(crate) fn entrance(&self) -> io::Result<Entrance> {
        Ok(Entrance {
            name: self.name.clone(),
            network: self.network.as_fd().try_clone_to_owned()?,
            binds: self.binds.clone(),
        })
    }
}

/// All that a child needs to enter a machine without allocating.
pub(crate) struct Entrance {
    name: String,
    network: OwnedFd,
    binds: Vec<Bind>,
}

impl Entrance {
    /// It is safe to call between fork and exec.
    pub(crate) fn enter(&self) -> io::Result<()> {
        setns(&self.network, CloneFlags::CLONE_NEWNET)?;
        unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWUTS | CloneFlags::CLONE_NEWIPC)?;

        // SAFETY: the name outlives the call, which gets its length.
        let named = unsafe { libc::sethostname(self.name.as_ptr().cast(), self.name.len()) };
        nix::errno::Errno::result(named)?;
        mounts::install(&self.binds)
    }
}
