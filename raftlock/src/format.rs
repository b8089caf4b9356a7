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

/// The newest format of this release. Whoever adds an operation, a message or a field raises it,
/// and writes the new thing only once it is in force.
pub const FORMAT: u32 = 4;
/// From this format on buckets move.
pub(crate) const MOVES: u32 = 4;
/// The format of directories and machines that name none.
pub(crate) const UNNAMED: u32 = 3;
/// The first released format. Never raise it: stored data must open in every later release.
const FIRST: u32 = 3;

const FILE: &str = "format.json";

/// The newest format that this process knows: [`FORMAT`], unless `RAFTLOCK_TEST_FORMAT` makes it
/// play another release.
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

/// Refuses what a later release wrote; `what` it is begins the sentence.
pub(crate) fn check_known(what: &str, format: u32) -> io::Result<()> {
    match newest() {
        newest if format > newest => Err(io::Error::other(format!(
            "{what} is of format {format}, and this release knows none above {newest}; use a later release"
        ))),
        _ => Ok(()),
    }
}

/// The format of a directory. A new one is marked with the oldest, until its cluster says more. To
/// be asked before the log is opened, which would take frames that it does not know for a torn
/// tail.
///
/// # Errors
/// Where this release cannot go on with it, or the directory cannot be used.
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

/// The format that a directory names.
pub(crate) fn marked(dir: &dyn Dir) -> io::Result<Option<u32>> {
    read_json(dir, FILE)
}

/// The format in force at a node, and which ones its peers know.
pub struct Formats {
    dir: Arc<dyn Dir>,
    in_force: Mutex<u32>,
    peers: Mutex<BTreeMap<u64, u32>>,
    failed: watch::Sender<Option<String>>,
}

impl Formats {
    /// As the directory has it, see [`of_directory`]. `failed` is told if the cluster leaves this
    /// node behind.
    pub fn open(dir: &Arc<dyn Dir>, failed: &watch::Sender<Option<String>>) -> io::Result<Self> {
        Ok(Formats {
            in_force: Mutex::new(of_directory(&**dir)?),
            dir: Arc::clone(dir),
            peers: Mutex::default(),
            failed: failed.clone(),
        })
    }

    /// What this node writes and speaks.
    pub fn in_force(&self) -> u32 {
        *self.in_force.lock()
    }

    /// A group's log has come to this format. The node stops if it does not know it.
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

    /// Why there is no talking to a peer that speaks one format and knows those up to another.
    pub(crate) fn objection(&self, speaks: u32, knows: u32) -> Option<&'static str> {
        if knows == 0 {
            return Some(
                "its release is from before format 4 and has other Raft messages; stop all replicas, then start this release on each",
            );
        }
        if speaks > newest() {
            return Some("its format is too new for this release; upgrade one release at a time");
        }
        let knows = knows.max(speaks);
        if knows < self.in_force() {
            return Some("its release is too old for the format in force; start a later one there");
        }
        (knows < oldest()).then_some(
            "its release is more than one format older than this one; stop all replicas, then start this release on each",
        )
    }

    /// A peer was admitted that knows formats up to this one.
    pub fn met(&self, peer: u64, knows: u32) {
        self.peers.lock().insert(peer, knows);
    }

    /// The newest format of a peer, if it was met since this node started.
    pub(crate) fn known_by(&self, peer: u64) -> Option<u32> {
        self.peers.lock().get(&peer).copied()
    }
}
