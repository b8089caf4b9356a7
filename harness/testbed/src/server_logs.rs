//! Notes when the servers' logs grow, because log lines have no common time format. With those
//! times, a crash is quoted from its first line, and a trace puts each log line in its place.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fencepost_systems::host::log::{last_lines, of_node, start_of_dump};
use fencepost_systems::host::log_pipe;
use parking_lot::Mutex;

/// What a server logs within this time before its exit is searched for a crash dump.
const BURST: Duration = Duration::from_millis(500);

/// The size of a log at the moments when it had changed.
pub type Growth = Vec<(Instant, u64)>;

/// The logs of the servers of one testbed.
pub struct ServerLogs {
    dir: PathBuf,
    nodes: usize,
    growth: Mutex<BTreeMap<PathBuf, Growth>>,
    /// When each node was last restarted. All processes of a node write to the same logs.
    restarts: Mutex<BTreeMap<usize, Instant>>,
}

impl ServerLogs {
    pub(crate) fn new(dir: PathBuf, nodes: usize) -> Self {
        ServerLogs {
            dir,
            nodes,
            growth: Mutex::default(),
            restarts: Mutex::default(),
        }
    }

    /// Records the size of each log. Call it several times per second.
    pub fn measure(&self) {
        let (mut all, now) = (self.growth.lock(), Instant::now());
        let is_first = all.is_empty();
        for path in (0..self.nodes).flat_map(|node| of_node(&self.dir, node)) {
            log_pipe::catch_up(&path);
            let size = std::fs::metadata(&path).map_or(0, |file| file.len());
            let growth = all.entry(path).or_default();
            // All lines of a log that appears later are new.
            if growth.is_empty() && !is_first {
                growth.push((now, 0));
            }
            if growth.last().is_none_or(|(_, last)| *last != size) {
                growth.push((now, size));
            }
        }
    }

    /// Records that the further output of a node comes from a new process.
    pub(crate) fn note_restart(&self, node: usize) {
        self.measure();
        self.restarts.lock().insert(node, Instant::now());
    }

    /// The logs of a node, beginning with its output.
    pub fn of(&self, node: usize) -> Vec<(PathBuf, Growth)> {
        let all = self.growth.lock();
        let with_growth = |path: PathBuf| {
            let growth = all.get(&path).cloned().unwrap_or_default();
            (path, growth)
        };
        Vec::from_iter(of_node(&self.dir, node).into_iter().map(with_growth))
    }

    /// What a node has added to each of its logs after the time `since`.
    pub fn since(&self, node: usize, since: Instant) -> Vec<String> {
        let logs = self.of(node).into_iter();
        logs.map(|(path, growth)| added(&path, &growth, since))
            .collect()
    }

    /// The last lines of the log that a node wrote to last.
    pub(crate) fn last_lines(&self, node: usize) -> Vec<String> {
        let logs = self.of(node).into_iter().rev();
        let written = logs.filter(|(_, growth)| growth.last().is_none_or(|(_, size)| *size > 0));
        let latest = written.max_by_key(|(_, growth)| growth.last().map(|(at, _)| *at));
        latest.map_or_else(Vec::new, |(path, _)| last_lines(&path))
    }

    /// The start of the stack dump of a node whose exit was seen at `noticed`, if it wrote one.
    pub(crate) fn crash_dump(&self, node: usize, noticed: Instant) -> Option<Vec<String>> {
        // A server can crash so soon after a restart that its predecessor's errors are recent too.
        let restart = self.restarts.lock().get(&node).copied();
        let burst_start = noticed - BURST;
        let since = restart.filter(|restart| (burst_start..noticed).contains(restart));

        let bursts = self.since(node, since.unwrap_or(burst_start));
        bursts.iter().find_map(|burst| start_of_dump(burst))
    }
}

fn added(path: &Path, growth: &Growth, since: Instant) -> String {
    let before = growth.iter().rfind(|(at, _)| *at < since);
    log_pipe::catch_up(path);
    let log = std::fs::read(path).unwrap_or_default();
    let new = log.get(before.map_or(0, |(_, size)| *size as usize)..);
    String::from_utf8_lossy(new.unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_crash_dump_comes_from_the_last_process() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node-0.log");
        let logs = ServerLogs::new(dir.path().into(), 1);
        let routine = "java.io.IOException: not running\n\tat Connection.read\n";
        let fatal = "java.io.EOFException\n\tat Log.open\n";

        std::fs::write(&path, "").unwrap();
        logs.measure();
        std::fs::write(&path, routine).unwrap();
        logs.note_restart(0);
        std::fs::write(&path, [routine, fatal].concat()).unwrap();

        let dump = logs.crash_dump(0, Instant::now()).unwrap();
        assert_eq!(dump, ["java.io.EOFException", "at Log.open"]);
    }
}
