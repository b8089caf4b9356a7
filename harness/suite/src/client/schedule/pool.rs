//! Keeps idle worker processes of A, the client under test, so that later cases can reuse them.
//!
//! Starting a worker costs far more processor time than a case does. If a case passes, its last
//! actions have shown that the worker's clients still work, so the next case can use that worker
//! with a new lock. A fresh process is always used to retry a case, or to record which requests an
//! operation sends.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fencepost_systems::host::log_pipe;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::client::cases::Case;
use crate::workers::Worker;

/// A worker process for A, the client under test. It may serve several cases in turn.
pub(super) struct Victim {
    pub worker: Arc<Worker>,
    /// Notified by the worker's proxy of each request and response.
    pub activity: Arc<Notify>,
    /// The worker's log file.
    pub log: PathBuf,
    /// How many bytes of the log belong to earlier cases.
    pub logged: u64,
    /// The cases that have passed in this process, in order.
    pub served: Vec<Case>,
}

impl Victim {
    /// Copies what the worker has logged since the last call to the file `to`.
    pub(super) fn copy_log(&mut self, to: &Path) -> io::Result<()> {
        log_pipe::catch_up(&self.log);
        let mut log = File::open(&self.log)?;
        // A log that grows too long is trimmed.
        let start = self.logged.min(log.metadata()?.len());
        log.seek(SeekFrom::Start(start))?;
        std::fs::create_dir_all(to.parent().unwrap_or(to))?;
        self.logged = start + io::copy(&mut log, &mut File::create(to)?)?;
        Ok(())
    }
}

/// The idle processes of client A.
#[derive(Default)]
pub(crate) struct Pool(Mutex<Vec<Victim>>);

impl Pool {
    /// Removes and returns the most recently added process. Processes that have ended, or whose
    /// proxy has no room to record another case, are dropped first.
    pub(super) fn take(&self) -> Option<Victim> {
        let mut idle = self.0.lock();
        idle.retain(|victim| victim.worker.can_serve_again());
        idle.pop()
    }

    pub(super) fn put(&self, victim: Victim) {
        self.0.lock().push(victim);
    }

    pub(super) fn len(&self) -> usize {
        self.0.lock().len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}
