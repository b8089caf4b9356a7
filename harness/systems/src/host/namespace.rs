//! Creates and enters the network namespaces that let faults partition processes on one machine.
//!
//! On the local host, the controller enters a namespace for the whole run before it starts any
//! thread. Each node, each worker and the reference store then gets its own. A namespace exists
//! only while a descriptor or a process holds it, so none is left after `kill -9`.

use std::fs::File;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::path::PathBuf;
use std::sync::OnceLock;

use fencepost_checker::exit;
use nix::mount::MsFlags;
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::getuid;

use super::HostError;
use super::isolate::{self, IdMaps};

/// If this environment variable is set, a run uses the machine's loopback interface.
pub const DISABLED_BY: &str = "FENCEPOST_NO_NAMESPACES";

/// The kind of isolation that [`enter_run_namespace`] achieved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Isolation {
    /// The process has its own namespaces, because it is privileged.
    Root,
    /// The process has its own namespaces, as root of a new user namespace.
    User,
    /// Namespaces are refused or disabled, so the run's processes share the machine's network and
    /// use loopback addresses.
    Loopback { reason: String },
}

static REAL_UID: OnceLock<u32> = OnceLock::new();
static MODE: OnceLock<Isolation> = OnceLock::new();

/// The user who started this process. Unlike `getuid`, this is not 0 inside a user namespace.
#[must_use]
pub(crate) fn real_uid() -> u32 {
    *REAL_UID.get_or_init(|| getuid().as_raw())
}

/// The result of [`enter_run_namespace`], if it has been called.
#[must_use]
pub fn mode() -> Option<&'static Isolation> {
    MODE.get()
}

/// Moves this process into new network, mount and IPC namespaces for the local host. An
/// unprivileged process enters a user namespace first. Call this from `main` before any thread is
/// started.
pub fn enter_run_namespace() -> &'static Isolation {
    MODE.get_or_init(|| {
        let _before_any_user_namespace = real_uid();
        let isolation = available();
        let ids = match isolation {
            Isolation::Loopback { .. } => return isolation,
            Isolation::Root => None,
            Isolation::User => Some(IdMaps::of_this_user()),
        };
        match isolate::enter(ids.as_ref()) {
            Ok(()) => private_mounts(),
            Err(refusal) if refusal.changed_nothing() => {
                let reason = refusal.to_string();
                return Isolation::Loopback { reason };
            }
            // This process is now in an empty network namespace that it cannot leave or set up.
            Err(refusal) => {
                eprintln!("error: {refusal}; set {DISABLED_BY}=1 to run without namespaces");
                std::process::exit(exit::HARNESS.into());
            }
        }
        isolation
    })
}

/// Predicts the result of [`enter_run_namespace`]. A process cannot leave a namespace, so the
/// attempts are made in child processes.
pub fn available() -> Isolation {
    if std::env::var_os(DISABLED_BY).is_some() {
        let reason = format!("{DISABLED_BY} is set");
        return Isolation::Loopback { reason };
    }
    if isolate::probe(None).is_ok() {
        return Isolation::Root;
    }
    match isolate::probe(Some(&IdMaps::of_this_user())) {
        Ok(()) => Isolation::User,
        Err(refusal) => Isolation::Loopback {
            reason: format!("user namespaces are refused ({refusal})"),
        },
    }
}

/// Hides our mounts from the rest of the machine, while its mounts still propagate to us.
fn private_mounts() {
    let none: Option<&str> = None;
    let flags = MsFlags::MS_REC | MsFlags::MS_SLAVE;
    if let Err(e) = nix::mount::mount(none, "/", none, flags, none) {
        tracing::warn!("mounts of this run are visible to the machine: {e}");
    }
}

/// A network namespace that stays alive as long as this value, even if no process runs in it.
#[derive(Debug)]
pub struct NetNs {
    file: File,
}

impl NetNs {
    /// Creates a new network namespace.
    ///
    /// # Errors
    /// If the process lacks `CAP_SYS_ADMIN` in its user namespace.
    pub fn create() -> Result<Self, HostError> {
        // unshare affects the calling thread, so use a temporary thread and keep only the
        // descriptor.
        let made = std::thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET)?;
            File::open("/proc/thread-self/ns/net")
        });
        let file = joined(made).map_err(HostError::io("a network namespace"))?;
        quiet(&file);
        Ok(Self { file })
    }

    /// Creates a network namespace in which nothing but loopback works.
    ///
    /// # Errors
    /// As for [`NetNs::create`].
    pub fn with_loopback() -> Result<Self, HostError> {
        let namespace = NetNs::create()?;
        let configured = namespace.run(|| Ok(isolate::loopback_up()?));
        configured.map_err(HostError::io("a loopback interface"))?;
        Ok(namespace)
    }

    /// Opens an existing namespace, such as a container's.
    ///
    /// # Errors
    /// If the file does not exist or may not be opened.
    pub fn open(path: PathBuf) -> Result<Self, HostError> {
        let file = File::open(&path).map_err(HostError::io(path.display()))?;
        Ok(Self { file })
    }

    /// A path through which this process can enter the namespace later.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        format!("/proc/{}/fd/{}", std::process::id(), self.file.as_raw_fd()).into()
    }

    /// Runs `f` on a thread inside the namespace.
    ///
    /// # Errors
    /// If the namespace cannot be entered, or `f` fails.
    pub fn run<T: Send>(
        &self,
        f: impl FnOnce() -> std::io::Result<T> + Send,
    ) -> std::io::Result<T> {
        let fd = self.file.as_fd();
        std::thread::scope(|s| {
            let inside = s.spawn(move || {
                setns(fd, CloneFlags::CLONE_NEWNET)?;
                f()
            });
            inside
                .join()
                .unwrap_or_else(|_| Err(std::io::Error::other("the namespace's thread panicked")))
        })
    }
}

impl AsFd for NetNs {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

fn joined<T>(thread: std::thread::JoinHandle<std::io::Result<T>>) -> std::io::Result<T> {
    thread
        .join()
        .unwrap_or_else(|_| Err(std::io::Error::other("the namespace's thread panicked")))
}

/// Tries to disable IPv6 in the namespace, because its neighbour discovery only adds noise.
fn quiet(file: &File) {
    let fd = file.as_fd();
    std::thread::scope(|s| {
        s.spawn(move || {
            if setns(fd, CloneFlags::CLONE_NEWNET).is_ok() {
                let _ = std::fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "1");
                let _ = std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1");
            }
        });
    });
}
