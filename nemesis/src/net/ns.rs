//! Runs code inside the network namespace of a node or worker, so that a fault can open sockets or
//! change firewall rules there. The code gets its own thread, because `setns` moves a whole thread.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use nix::sched::{CloneFlags, setns};

use crate::process::Proc;
use crate::receipt::Reason;

/// An open network namespace, which stays alive after its process exits.
#[derive(Clone, Debug)]
pub(crate) struct NetNs {
    file: Arc<File>,
}

impl NetNs {
    /// Opens the network namespace of a process.
    ///
    /// # Errors
    /// If the namespace cannot be opened, or if it is our own, where a fault would affect
    /// everything.
    pub(crate) fn of(p: &Proc) -> Result<NetNs, Reason> {
        let Some(path) = &p.netns else {
            let text = format!("{} has no network namespace of its own", p.id);
            return Err(Reason(text));
        };
        let open = |path: &std::path::Path| {
            File::open(path).map_err(|e| Reason(format!("cannot open {}: {e}", path.display())))
        };
        let file = open(path)?;
        let own = open("/proc/self/ns/net".as_ref())?;
        if file.metadata()?.ino() == own.metadata()?.ino() {
            return Err(Reason(format!(
                "{} shares the network of fencepost itself",
                p.id
            )));
        }
        Ok(NetNs {
            file: Arc::new(file),
        })
    }

    /// Runs `f` in the namespace on a new thread. `setns` moves the whole thread, and anything that
    /// the thread then spawns or opens belongs to the namespace.
    ///
    /// # Errors
    /// If `f` fails, or if entering is not permitted. It requires `CAP_SYS_ADMIN` over the
    /// namespace.
    pub(crate) fn run<T: Send>(
        &self,
        f: impl FnOnce() -> Result<T, Reason> + Send,
    ) -> Result<T, Reason> {
        let inside = || {
            self.enter_for_good()?;
            f()
        };
        std::thread::scope(|scope| scope.spawn(inside).join())
            .unwrap_or_else(|_| Err(Reason::new("a thread inside a network namespace panicked")))
    }

    /// Moves the calling thread into the namespace permanently.
    ///
    /// # Errors
    /// If that is not permitted.
    pub(crate) fn enter_for_good(&self) -> Result<(), Reason> {
        setns(&*self.file, CloneFlags::CLONE_NEWNET)
            .map_err(|e| Reason(format!("cannot enter a network namespace: {e}")))
    }

    /// [`NetNs::run`] for async callers.
    ///
    /// # Errors
    /// The same as for [`NetNs::run`].
    pub(crate) async fn enter<T: Send + 'static>(
        &self,
        f: impl FnOnce() -> Result<T, Reason> + Send + 'static,
    ) -> Result<T, Reason> {
        let ns = self.clone();
        tokio::task::spawn_blocking(move || ns.run(f))
            .await
            .unwrap_or_else(|_| Err(Reason::new("a thread inside a network namespace panicked")))
    }
}
