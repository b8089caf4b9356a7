//! Keeps the logs of workers and servers from filling the disk.
//!
//! Logs are written in append mode, so a log can be truncated while its process runs. No verdict
//! depends on a log.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fencepost_systems::host::log::{LIMIT, trim_log};
use fencepost_systems::host::log_pipe;
use fencepost_workloads::stores::witness;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const INTERVAL: Duration = Duration::from_millis(50);

/// Trims the logs in a folder until it is stopped or dropped.
pub struct LogLimiter {
    stop: oneshot::Sender<()>,
    task: JoinHandle<BTreeSet<String>>,
}

impl LogLimiter {
    pub fn start(dir: PathBuf) -> Self {
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let mut warnings = BTreeSet::new();
            loop {
                let is_last = tokio::time::timeout(INTERVAL, &mut stopped).await.is_ok();
                if is_last {
                    log_pipe::catch_up(&dir);
                }
                warnings.extend(logs_in(&dir).filter_map(|log| trim_log(&log, LIMIT)));
                if is_last {
                    return warnings;
                }
            }
        });
        LogLimiter { stop, task }
    }

    /// Trims the logs once more. Returns a warning for each log that was ever trimmed.
    pub async fn stop(self) -> BTreeSet<String> {
        drop(self.stop);
        self.task.await.unwrap_or_default()
    }
}

/// The files in `dir` that are named like the logs of a run. Other files are the user's.
pub(super) fn logs_in(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let is_log = |name: &str| {
        let unit = name.split('.').next().unwrap_or_default();
        let kind = unit.trim_end_matches(|c: char| c.is_ascii_digit());
        name.ends_with(".log")
            && ["worker-", "node-", witness::KIND.name, "commands"].contains(&kind)
    };
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter(move |entry| entry.file_name().to_str().is_some_and(is_log))
        .map(|entry| entry.path())
}
