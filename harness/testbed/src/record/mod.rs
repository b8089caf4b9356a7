//! The only writer of `history.jsonl`. It assigns each event its index and its timestamp together,
//! so that the two have the same order.

pub mod events;
mod folder;
mod logs;
mod runfile;

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use fencepost_history::Event;
pub use fencepost_history::Stamp;
use fencepost_secrets::passwords;
use thiserror::Error;

pub use self::folder::{FolderError, RunFolder};
pub use self::logs::LogLimiter;
pub use self::runfile::{describe, now, precisely_now, write};

/// How many bytes to reserve on disk, so that the end of a run can be written even if the disk is
/// full. The smaller size is used if the larger does not fit.
const RESERVES: [i64; 2] = [4 << 20, 256 << 10];

#[derive(Debug, Error)]
pub enum RecordError {
    #[error("cannot write {path}: {cause}")]
    Open { path: String, cause: io::Error },
    #[error("the disk is full while recording {path}; the run stops and keeps its history")]
    Full { path: String },
    #[error("cannot write {path}: {cause}; the run stops and keeps its history")]
    Write { path: String, cause: io::Error },
}

/// Appends events to a file, in batches.
pub struct Recorder<W = File> {
    out: W,
    path: PathBuf,
    /// The events since the last flush, encoded. They may still contain secrets.
    recorded: Vec<u8>,
    /// Masked events that have not been written yet.
    pending: Vec<u8>,
    started: Instant,
    next: u64,
    last: i64,
    reserve: Option<PathBuf>,
}

impl Recorder<File> {
    /// Creates `history.jsonl` in `dir`, and reserves some disk space.
    ///
    /// # Errors
    /// If the history cannot be created.
    pub fn create(dir: &Path, started: Instant) -> Result<Self, RecordError> {
        let path = dir.join("history.jsonl");
        let open = |path: &Path| {
            // Even on a file system without locks, two runs never write one history.
            File::create_new(path).map_err(|cause| RecordError::Open {
                path: path.display().to_string(),
                cause,
            })
        };
        let out = open(&path)?;
        let reserve = dir.join(".reserve");
        // If the file system lacks fallocate, the run continues without a reserve.
        let set_aside = |f: &File, size| {
            f.set_len(0).is_ok() && nix::fcntl::posix_fallocate(f, 0, size).is_ok()
        };
        let kept = open(&reserve).is_ok_and(|f| RESERVES.iter().any(|size| set_aside(&f, *size)));
        let mut recorder = Self::over(out, path, started);
        if kept {
            recorder.reserve = Some(reserve);
        } else {
            let _ = std::fs::remove_file(&reserve);
        }
        Ok(recorder)
    }
}

impl<W: Write> Recorder<W> {
    fn over(out: W, path: PathBuf, started: Instant) -> Self {
        Recorder {
            out,
            path,
            recorded: Vec::with_capacity(64 << 10),
            pending: Vec::with_capacity(64 << 10),
            started,
            next: 0,
            last: 0,
            reserve: None,
        }
    }

    /// Nanoseconds since the run began.
    pub fn now(&self) -> i64 {
        self.started.elapsed().as_nanos() as i64
    }

    /// Assigns the event its index and time. It is written at the next [`flush`](Self::flush).
    pub fn record(&mut self, mut event: Event) -> Event {
        self.last = self.now().max(self.last);
        (event.index, event.time) = (self.next, self.last);
        self.next += 1;
        fencepost_history::json::write_event(&mut self.recorded, &event);
        event
    }

    /// The index and time of the last recorded event.
    pub fn latest(&self) -> Stamp {
        Stamp {
            index: self.next.saturating_sub(1),
            time: self.last,
        }
    }

    /// Writes all recorded events to the file.
    ///
    /// # Errors
    /// If the disk is full or the write fails. Unwritten events are kept and the reserved disk
    /// space is freed, so a later flush can still succeed.
    pub fn flush(&mut self) -> Result<(), RecordError> {
        passwords::mask_json_lines(&mut self.recorded);
        self.pending.append(&mut self.recorded);

        let mut done = 0;
        let result = loop {
            if done == self.pending.len() {
                break Ok(());
            }
            match self.out.write(&self.pending[done..]) {
                Ok(0) => break Err(io::Error::from(io::ErrorKind::WriteZero)),
                Ok(n) => done += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => break Err(e),
            }
        };
        self.pending.drain(..done);
        result.map_err(|cause| {
            self.free_reserve();
            let path = self.path.display().to_string();
            match cause.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                    RecordError::Full { path }
                }
                _ => RecordError::Write { path, cause },
            }
        })
    }

    fn free_reserve(&mut self) {
        if let Some(path) = self.reserve.take() {
            let _ = std::fs::remove_file(path);
        }
    }

    /// Frees the reserved disk space, and writes the remaining events.
    ///
    /// # Errors
    /// If the file still cannot be written.
    pub fn close(&mut self) -> Result<(), RecordError> {
        self.free_reserve();
        self.flush()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_history::{EventType, Process, Value};

    use super::*;

    /// A fake disk with room for a limited number of bytes. A test can raise the limit.
    struct Disk {
        taken: Vec<u8>,
        room: usize,
    }

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let n = bytes.len().min(self.room - self.taken.len());
            if n == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.taken.extend_from_slice(&bytes[..n]);
            Ok(n)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn event(n: i128) -> Event {
        Event {
            index: 0,
            time: 0,
            process: Process::Named("controller".into()),
            kind: EventType::Info,
            f: "phase".into(),
            key: None,
            value: Value::Int(n),
            error: None,
        }
    }

    #[test]
    fn index_and_stamp_rise_together() {
        let dir = tempfile::tempdir().unwrap();
        let mut r = Recorder::create(dir.path(), Instant::now()).unwrap();
        assert!(dir.path().join(".reserve").exists());
        let events: Vec<Event> = (0..100).map(|n| r.record(event(n))).collect();
        assert!(
            events
                .windows(2)
                .all(|w| w[0].index + 1 == w[1].index && w[0].time <= w[1].time)
        );
        r.close().unwrap();
        assert!(!dir.path().join(".reserve").exists());
        let text = std::fs::read_to_string(dir.path().join("history.jsonl")).unwrap();
        assert_eq!(text.lines().count(), 100);
        assert!(text.lines().nth(7).unwrap().starts_with("{\"index\":7,"));
    }

    #[test]
    fn a_full_disk_is_said_once_and_nothing_is_lost_when_room_comes_back() {
        let mut r = Recorder::over(
            Disk {
                taken: vec![],
                room: 150,
            },
            "history.jsonl".into(),
            Instant::now(),
        );
        for n in 0..5 {
            r.record(event(n));
        }
        let error = r.flush().unwrap_err().to_string();
        assert!(
            error.starts_with("the disk is full while recording history.jsonl"),
            "{error}"
        );
        r.record(event(5));
        r.out.room = 10_000;
        r.close().unwrap();
        let text = String::from_utf8(std::mem::take(&mut r.out.taken)).unwrap();
        let indexes: Vec<&str> = text
            .lines()
            .map(|l| l.split([':', ',']).nth(1).unwrap())
            .collect();
        assert_eq!(indexes, ["0", "1", "2", "3", "4", "5"]);
    }
}
