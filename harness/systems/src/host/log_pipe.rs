//! Opens the logs of workers and servers for writing, and masks secrets on their way to the file.
//!
//! A writer gets a pipe, and a thread masks what arrives and appends it to the file. The file
//! therefore never holds a secret, even if the controller is killed. But it can lag behind, so call
//! [`catch_up`] before reading it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, PipeReader, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use fencepost_secrets::passwords;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use parking_lot::Mutex;

/// How many bytes are read at once. This is the default capacity of a Linux pipe.
const CHUNK: usize = 64 << 10;
/// How many milliseconds an incomplete line waits for its end before it is written.
const LINE_WAIT_MS: u16 = 100;

static PIPES: Mutex<Vec<Weak<Pipe>>> = Mutex::new(Vec::new());

/// The texts that [`watch_for`] has named, each with the logs to which it was written.
static WATCHED: Mutex<BTreeMap<String, BTreeSet<PathBuf>>> = Mutex::new(BTreeMap::new());

/// Opens a log for appending, and creates it and its folder if necessary.
///
/// # Errors
/// If the file, the pipe or the thread cannot be created.
pub fn open(path: &Path) -> io::Result<File> {
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir)?;
    }
    let file = File::options().create(true).append(true).open(path)?;

    let (reader, writer) = io::pipe()?;
    fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    let pipe = Arc::new(Pipe {
        path: path.into(),
        reader,
        file,
        held: Mutex::default(),
    });
    let mut pipes = PIPES.lock();
    pipes.retain(|pipe| pipe.strong_count() > 0);
    pipes.push(Arc::downgrade(&pipe));
    drop(pipes);

    // A task would leave the writer blocked whenever the runtime is busy.
    let thread = std::thread::Builder::new().name("log".into());
    thread.spawn(move || pipe.follow())?;
    Ok(OwnedFd::from(writer).into())
}

/// Brings the logs at or under `path` up to date with what their writers have written.
pub fn catch_up(path: &Path) {
    let pipes = Vec::from_iter(PIPES.lock().iter().filter_map(Weak::upgrade));
    for pipe in pipes.iter().filter(|pipe| pipe.path.starts_with(path)) {
        pipe.copy(Extent::All);
    }
}

/// Makes [`contains`] find `text` in later output, even if masking changes that text.
pub(crate) fn watch_for(text: &str) {
    WATCHED.lock().entry(text.into()).or_default();
}

/// Whether `text` has been written to a log.
pub(crate) fn contains(path: &Path, text: &str) -> io::Result<bool> {
    catch_up(path);
    let was_seen = (WATCHED.lock().get(text)).is_some_and(|logs| logs.contains(path));
    Ok(was_seen || String::from_utf8_lossy(&std::fs::read(path)?).contains(text))
}

/// How much of the output goes to the file. What may be the start of a secret always waits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// Only complete lines, because a credential is also recognised by the words before it.
    Lines,
    All,
}

struct Pipe {
    path: PathBuf,
    reader: PipeReader,
    file: File,
    /// What has been read but not written yet. The lock keeps the output in order.
    held: Mutex<Vec<u8>>,
}

impl Pipe {
    /// Copies the output until every writer has closed the pipe.
    fn follow(&self) {
        let mut extent = Extent::Lines;
        while self.copy(extent) {
            let is_waiting = extent == Extent::Lines && !self.held.lock().is_empty();
            let timeout = PollTimeout::from(is_waiting.then_some(LINE_WAIT_MS));
            let mut readable = [PollFd::new(self.reader.as_fd(), PollFlags::POLLIN)];
            extent = match poll(&mut readable, timeout) {
                Ok(0) => Extent::All,
                _ => Extent::Lines,
            };
        }
    }

    /// Reads without waiting, and writes what can be masked. Returns whether more may come.
    fn copy(&self, extent: Extent) -> bool {
        let mut held = self.held.lock();
        let read = (&self.reader).take(CHUNK as u64).read_to_end(&mut held);
        // An empty pipe that is still open gives an error.
        let is_open = !matches!(read, Ok(count) if count < CHUNK);

        for (text, logs) in WATCHED.lock().iter_mut() {
            if !logs.contains(&self.path) && String::from_utf8_lossy(&held).contains(text) {
                logs.insert(self.path.clone());
            }
        }

        let (masked, used) = if !is_open {
            (passwords::mask_output(&held), held.len())
        } else if extent == Extent::All || held.len() > 2 * CHUNK {
            passwords::mask_start(&held, held.len())
        } else {
            let last_newline = held.iter().rposition(|byte| *byte == b'\n');
            passwords::mask_start(&held, last_newline.map_or(0, |at| at + 1))
        };
        held.drain(..used);
        // A full disk must not block the writer. No verdict depends on a log.
        let _ = (&self.file).write_all(&masked);
        is_open
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn log_with_secret() -> (tempfile::NamedTempFile, File) {
        passwords::learn("password", &"Split-Secret-7".into());
        let log = tempfile::NamedTempFile::new().unwrap();
        let writer = open(log.path()).unwrap();
        (log, writer)
    }

    fn read(log: &tempfile::NamedTempFile) -> String {
        catch_up(log.path());
        std::fs::read_to_string(log).unwrap()
    }

    #[test]
    fn only_the_start_of_a_secret_waits() {
        let (log, mut writer) = log_with_secret();
        writer.write_all(b"one\nlogin with Split-").unwrap();
        assert_eq!(read(&log), "one\nlogin with ");

        writer.write_all(b"Secret-7 failed: S").unwrap();
        assert_eq!(read(&log), "one\nlogin with *** failed: ");

        drop(writer);
        // A child that another test is starting may hold a copy of the pipe for a moment.
        let is_complete = (0..1000).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(10));
            read(&log) == "one\nlogin with *** failed: S"
        });
        assert!(is_complete, "{}", read(&log));
    }

    #[test]
    fn an_unknown_password_is_recognised_by_its_place() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let mut writer = open(log.path()).unwrap();
        writer
            .write_all(b"to redis://app:Only-in-Source-7@db/0\n")
            .unwrap();
        assert_eq!(read(&log), "to redis://app:***@db/0\n");
    }

    #[test]
    fn an_endless_line_neither_blocks_nor_leaks() {
        let (log, mut writer) = log_with_secret();
        let text = "a Split-Secret-7".repeat(50_000) + "!";
        writer.write_all(text.as_bytes()).unwrap();
        assert!(read(&log) == "a ***".repeat(50_000) + "!");
    }

    #[test]
    fn a_watched_text_is_found_although_it_is_masked() {
        let (log, mut writer) = log_with_secret();
        watch_for("joined Split");
        assert!(!contains(log.path(), "joined Split").unwrap());

        writer.write_all(b"joined Split-Secret-7\n").unwrap();
        assert!(contains(log.path(), "joined Split").unwrap());
        assert_eq!(read(&log), "joined ***\n");
    }
}
