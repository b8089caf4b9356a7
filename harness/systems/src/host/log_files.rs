//! Copies the log files that a server writes into its data folder or a volume to the run's logs.
//!
//! The copies follow the files while the server runs, because a power cut or a wipe would take the
//! most interesting lines with it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use walkdir::WalkDir;

use super::log::{LIMIT, trim_log};
use super::log_pipe;

/// How often the known files are read.
const INTERVAL: Duration = Duration::from_millis(100);
/// The folders are searched for new files once in this many intervals.
const SEARCH_EVERY: usize = 10;
/// The most entries of one folder that a search looks at, and the most logs of one server.
const MOST_ENTRIES: usize = 5_000;
const MOST_LOGS: usize = 8;
/// How many bytes at the start of a file decide whether it is text.
const SAMPLE: usize = 4096;

/// Follows the log files of one server until it is dropped.
pub(super) struct LogFiles(Arc<Mutex<Follower>>);

impl LogFiles {
    /// Follows the logs in `folders`. They must be opened below any disk for faults, so that no
    /// fault sees these reads. The copies go beside `output`, which is the server's main log.
    pub(super) fn follow(folders: Vec<File>, output: PathBuf) -> Self {
        let mut follower = Follower {
            folders,
            output,
            files: BTreeMap::new(),
        };
        // What an image or a bind mount brings along is not from this run.
        follower.search();
        for (path, position) in &mut follower.files {
            if let Ok(file) = path.metadata() {
                (position.inode, position.offset) = (file.ino(), file.len());
            }
        }

        let follower = Arc::new(Mutex::new(follower));
        let weak = Arc::downgrade(&follower);
        // Without the thread, the files are still copied when the server ends.
        let _ = std::thread::Builder::new().spawn(move || poll(&weak));
        LogFiles(follower)
    }

    /// Brings the copies up to date.
    pub(super) fn catch_up(&self) {
        let mut follower = self.0.lock();
        follower.search();
        follower.copy();
    }
}

impl Drop for LogFiles {
    fn drop(&mut self) {
        self.catch_up();
    }
}

fn poll(follower: &Weak<Mutex<Follower>>) {
    for round in 0.. {
        std::thread::sleep(INTERVAL);
        let Some(follower) = follower.upgrade() else {
            return;
        };
        let mut follower = follower.lock();
        if round % SEARCH_EVERY == 0 {
            follower.search();
        }
        follower.copy();
    }
}

struct Follower {
    folders: Vec<File>,
    output: PathBuf,
    files: BTreeMap<PathBuf, Position>,
}

/// How far one file has been copied.
struct Position {
    copy: PathBuf,
    /// The copy stays open, because one read of the original may end in the middle of a secret.
    writer: Option<File>,
    inode: u64,
    offset: u64,
}

impl Follower {
    fn search(&mut self) {
        for folder in &self.folders {
            let root = PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd()));
            let entries = WalkDir::new(&root).into_iter().take(MOST_ENTRIES).flatten();
            for entry in entries.filter(|entry| entry.file_type().is_file()) {
                let (path, is_full) = (entry.path(), self.files.len() == MOST_LOGS);
                let inside = path.strip_prefix(&root).unwrap_or(path);
                if is_full || self.files.contains_key(path) || !is_log(inside) || !is_text(path) {
                    continue;
                }

                let name = inside.to_string_lossy().replace('/', "-");
                let ending = format!("file.{}.log", name.trim_end_matches(".log"));
                let position = Position {
                    copy: self.output.with_extension(ending),
                    writer: None,
                    inode: 0,
                    offset: 0,
                };
                self.files.insert(path.into(), position);
            }
        }
    }

    fn copy(&mut self) {
        for (path, position) in &mut self.files {
            // A file that is being rotated is missing for a moment. No verdict depends on a log.
            let _ = position.advance(path);
        }
    }
}

impl Position {
    fn advance(&mut self, path: &Path) -> io::Result<()> {
        let file = open(path)?;
        let now = file.metadata()?;
        if now.ino() != self.inode {
            (self.inode, self.offset) = (now.ino(), 0);
        }
        // A power cut shortens the file, and the server then appends to what is left.
        self.offset = self
            .offset
            .clamp(now.len().saturating_sub(LIMIT), now.len());
        if self.offset == now.len() {
            return Ok(());
        }

        let mut new = vec![0; (now.len() - self.offset) as usize];
        file.read_exact_at(&mut new, self.offset)?;
        self.offset = now.len();
        let writer = match &mut self.writer {
            Some(writer) => writer,
            none => none.insert(log_pipe::open(&self.copy)?),
        };
        writer.write_all(&new)?;
        log_pipe::catch_up(&self.copy);
        trim_log(&self.copy, LIMIT);
        Ok(())
    }
}

/// Opens a file, unless the server has replaced it by a link, and without waiting for a pipe.
fn open(path: &Path) -> io::Result<File> {
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    File::options().read(true).custom_flags(flags).open(path)
}

/// Whether a path is named like a log. A rotated log such as `server.log.1` has been copied
/// already.
fn is_log(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    let folder = path.parent().and_then(Path::file_name).unwrap_or_default();
    let is_in_logs = folder == "log" || folder == "logs";
    ["log", "out", "err"]
        .iter()
        .any(|usual| extension == *usual)
        || path.ends_with("logfile")
        || (is_in_logs
            && ["", "txt", "json", "csv"]
                .iter()
                .any(|usual| extension == *usual))
}

/// Whether a file begins with lines of text. Many write-ahead logs are named `*.log` too.
fn is_text(path: &Path) -> bool {
    let mut sample = [0; SAMPLE];
    let size = open(path).and_then(|file| file.read_at(&mut sample, 0));
    let sample = &sample[..size.unwrap_or(0)];
    let is_binary = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r\x1b".contains(byte);
    sample.contains(&b'\n') && !sample.iter().any(is_binary)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;

    use super::*;
    use crate::host::log::of_node;

    #[test]
    fn new_lines_of_text_logs_survive_a_truncation() {
        let (data, logs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let log = data.path().join("server.log");
        fs::write(&log, "old\n").unwrap();
        let folders = vec![File::open(data.path()).unwrap()];
        let files = LogFiles::follow(folders, logs.path().join("node-0.log"));

        fs::write(data.path().join("000001.log"), "\0\x01\n").unwrap();
        fs::write(data.path().join("server.conf"), "port 1\n").unwrap();
        std::os::unix::fs::symlink("/etc/passwd", data.path().join("link.log")).unwrap();
        for text in ["lost\n", "", "again\n"] {
            let mut file = File::options().append(true).open(&log).unwrap();
            file.write_all(text.as_bytes()).unwrap();
            if text.is_empty() {
                file.set_len(4).unwrap();
            }
            files.catch_up();
        }

        let found = of_node(logs.path(), 0);
        assert_eq!(found[1..], [logs.path().join("node-0.file.server.log")]);
        assert_eq!(fs::read_to_string(&found[1]).unwrap(), "lost\nagain\n");
    }
}
