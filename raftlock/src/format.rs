//! Tracks the version of raftlock's data format, so that a cluster can be upgraded one replica at a
//! time. One version number covers the log, snapshots, backups and messages between replicas.
//!
//! A release opens the data directories and backups of every released format. If its newest format
//! is N, it talks only to peers that support format N or N − 1.
//!
//! A cluster keeps using its *active* format until every replica supports the next format and an
//! administrator activates that one. The activation adds an entry to each Raft group's log, and
//! only later entries may use the new format.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::wal::{Dir, read_json};

/// The newest format of this release. Raise it when adding an operation, a message or a field, and
/// write the addition only once the new format is active.
pub const FORMAT: u32 = 4;
/// The first format in which buckets can move.
pub(crate) const MOVES: u32 = 4;
/// The format of directories and state machines that do not state one.
pub(crate) const UNNAMED: u32 = 3;
/// The first released format. Never raise it: stored data must open in every later release.
const FIRST: u32 = 3;

const FILE: &str = "format.json";

/// The newest format that this process supports. It is [`FORMAT`], unless `RAFTLOCK_TEST_FORMAT`
/// makes it imitate another release.
pub fn newest() -> u32 {
    static PLAYED: LazyLock<Option<u32>> = LazyLock::new(|| {
        let played = std::env::var("RAFTLOCK_TEST_FORMAT").ok()?.parse().ok();
        tracing::warn!(?played, "RAFTLOCK_TEST_FORMAT is set: for tests only");
        played
    });
    #[cfg(test)]
    if let Some(format) = crate::sim::process::format() {
        return format;
    }
    PLAYED.unwrap_or(FORMAT)
}

/// The oldest format in which this release talks to a peer of another release.
fn oldest() -> u32 {
    newest().saturating_sub(1).max(FIRST)
}

/// Rejects data that a later release wrote. `what` is the subject of the error message.
pub(crate) fn check_known(what: &str, format: u32) -> io::Result<()> {
    match newest() {
        newest if format > newest => Err(io::Error::other(format!(
            "{what} has format {format}, but this release only supports formats up to {newest}; \
             use a later release"
        ))),
        _ => Ok(()),
    }
}

/// Returns the format of a directory. A new one is marked with the oldest format until its cluster
/// raises it.
///
/// Call this before opening the log, which would mistake unknown frames for a torn tail.
///
/// # Errors
/// If this release does not support the format, or the directory cannot be used.
pub(crate) fn of_directory(dir: &dyn Dir) -> io::Result<u32> {
    let format = match marked(dir)? {
        Some(format) => format,
        None if dir.list()?.iter().any(|name| name == "peers.json") => UNNAMED,
        None => {
            dir.replace(FILE, &serde_json::to_vec(&oldest())?)?;
            oldest()
        }
    };
    check_known("it", format)?;
    if format < FIRST {
        return Err(io::Error::other(format!(
            "{FILE} names format {format}, but the first released format is {FIRST}; restore a backup"
        )));
    }
    Ok(format)
}

/// The format that is recorded in a directory, if any.
pub(crate) fn marked(dir: &dyn Dir) -> io::Result<Option<u32>> {
    read_json(dir, FILE)
}

/// A node's active format, and the formats that its peers support.
pub struct Formats {
    dir: Arc<dyn Dir>,
    in_force: Mutex<u32>,
    peers: Mutex<BTreeMap<u64, u32>>,
    failed: watch::Sender<Option<String>>,
}

impl Formats {
    /// Reads the active format from the directory (see [`of_directory`]). `failed` is set if the
    /// cluster later moves to a format that this node does not support.
    pub fn open(dir: &Arc<dyn Dir>, failed: &watch::Sender<Option<String>>) -> io::Result<Self> {
        Ok(Formats {
            in_force: Mutex::new(of_directory(&**dir)?),
            dir: Arc::clone(dir),
            peers: Mutex::default(),
            failed: failed.clone(),
        })
    }

    /// The format that this node writes and sends.
    pub fn in_force(&self) -> u32 {
        *self.in_force.lock()
    }

    /// Records that a group's log has reached this format. The node stops if it does not support
    /// it.
    pub fn follow(&self, format: u32) {
        let mut in_force = self.in_force.lock();
        if format <= *in_force {
            return;
        }
        let mark = |()| self.dir.replace(FILE, &serde_json::to_vec(&format)?);
        match check_known("the cluster", format).and_then(mark) {
            Ok(()) => *in_force = format,
            Err(error) => drop(self.failed.send_replace(Some(error.to_string()))),
        }
    }

    /// Returns the reason to reject a peer that uses the format `speaks` and supports up to
    /// `knows`, if any.
    pub(crate) fn objection(&self, speaks: u32, knows: u32) -> Option<&'static str> {
        if knows == 0 {
            return Some(
                "its release is from before format 4 and uses incompatible Raft messages; stop \
                 all replicas, then start this release on each",
            );
        }
        if speaks > newest() {
            return Some("its format is too new for this release; upgrade one release at a time");
        }
        let knows = knows.max(speaks);
        if knows < self.in_force() {
            return Some("its release is too old for the active format; upgrade that replica");
        }
        (knows < oldest()).then_some(
            "its release is more than one format older than this one; stop all replicas, then start this release on each",
        )
    }

    /// Records that an admitted peer supports formats up to `knows`.
    pub fn met(&self, peer: u64, knows: u32) {
        self.peers.lock().insert(peer, knows);
    }

    /// The newest format of a peer, if it has connected since this node started.
    pub(crate) fn known_by(&self, peer: u64) -> Option<u32> {
        self.peers.lock().get(&peer).copied()
    }
}
