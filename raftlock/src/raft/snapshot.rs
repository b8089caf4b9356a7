//! Snapshots on disk. Each group has one file, which is replaced as a whole.
//!
//! The file has a magic number (8 bytes), the CRC-32 of the rest (4), the length of the metadata
//! (4), the metadata and the state machine. Numbers are little-endian.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::consensus::{SnapshotMeta, length};
use crate::wal::{Dir, RESTORE};

const MAGIC: &[u8; 8] = b"RLSNAP02";
const HEAD: usize = 16;

/// A group's snapshot file.
#[derive(Clone)]
pub(crate) struct SnapshotFile {
    dir: Arc<dyn Dir>,
    name: String,
    /// The log length that the snapshot on disk covers.
    covered: Arc<Mutex<u64>>,
}

/// A serialised state machine and its metadata.
pub(crate) struct Snapshot {
    /// The part of the log that it covers.
    pub meta: SnapshotMeta,
    /// The serialised state machine.
    pub snapshot: Arc<Vec<u8>>,
}

impl SnapshotFile {
    /// The file of a group in the node's directory.
    pub(crate) fn new(dir: Arc<dyn Dir>, group: u32) -> Self {
        SnapshotFile {
            dir,
            name: format!("snapshot-{group}.bin"),
            covered: Arc::default(),
        }
    }

    /// Durably replaces the snapshot. A snapshot older than the one on disk is ignored. That
    /// happens if a newer one was received while this one was being taken.
    pub(crate) fn save(&self, meta: &SnapshotMeta, machine: &[u8]) -> io::Result<()> {
        let (mut covered, covers) = (self.covered.lock(), length(meta.last_log_id));
        if covers < *covered {
            return Ok(());
        }
        // The format has a name field here, which is unused.
        let meta = postcard::to_vec(&(meta, "")).map_err(io::Error::other)?;
        let mut bytes = Vec::with_capacity(HEAD + meta.len() + machine.len());
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&(meta.len() as u32).to_le_bytes());
        bytes.extend_from_slice(&meta);
        bytes.extend_from_slice(machine);
        let crc = crc32fast::hash(&bytes[12..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        self.dir.replace(&self.name, &bytes)?;
        *covered = covers;
        Ok(())
    }

    /// Runs slow snapshot work on a blocking thread, so that it does not stall other tasks.
    pub(crate) async fn beside<T: Send + 'static>(
        self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        match self.dir.simulated() {
            true => work(&self),
            false => tokio::task::spawn_blocking(move || work(&self)).await?,
        }
    }

    /// Loads the snapshot, if there is one. A corrupt snapshot is an error, because the log that it
    /// covers has been deleted.
    pub(crate) fn load(&self) -> io::Result<Option<Snapshot>> {
        let bytes = match self.dir.read(&self.name) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let snapshot = parse(&bytes).ok_or_else(|| {
            let name = &self.name;
            io::Error::other(format!(
                "{name} is damaged, or of another version; {RESTORE}"
            ))
        })?;
        let mut covered = self.covered.lock();
        *covered = length(snapshot.meta.last_log_id).max(*covered);
        Ok(Some(snapshot))
    }
}

fn parse(bytes: &[u8]) -> Option<Snapshot> {
    let head = bytes.get(..HEAD)?;
    let crc = u32::from_le_bytes(head[8..12].try_into().ok()?);
    if head[..8] != *MAGIC || crc32fast::hash(&bytes[12..]) != crc {
        return None;
    }
    let length = u32::from_le_bytes(head[12..16].try_into().ok()?) as usize;
    let meta = postcard::from_bytes(bytes.get(HEAD..HEAD + length)?).ok()?;
    Some(Snapshot {
        meta,
        snapshot: Arc::new(bytes[HEAD + length..].to_vec()),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::consensus::LogId;
    use crate::wal::RealDir;

    #[test]
    fn one_that_goes_less_far_changes_nothing() {
        let temporary = tempfile::tempdir().unwrap();
        let dir: Arc<dyn Dir> = Arc::new(RealDir::open(temporary.path()).unwrap());
        let file = SnapshotFile::new(Arc::clone(&dir), 0);
        let at = |index: Option<u64>| SnapshotMeta {
            last_log_id: index.map(|index| LogId { term: 3, index }),
            ..SnapshotMeta::default()
        };
        file.save(&at(None), b"nothing").unwrap();
        file.save(&at(Some(67)), b"received").unwrap();
        for older in [None, Some(0), Some(66)] {
            file.save(&at(older), b"begun before").unwrap();
            assert_eq!(*file.load().unwrap().unwrap().snapshot, b"received");
        }
        file.save(&at(Some(68)), b"later").unwrap();
        assert_eq!(*file.load().unwrap().unwrap().snapshot, b"later");
    }

    #[test]
    fn saved_loaded_and_refused_when_damaged() {
        let temporary = tempfile::tempdir().unwrap();
        let dir: Arc<dyn Dir> = Arc::new(RealDir::open(temporary.path()).unwrap());
        let file = SnapshotFile::new(Arc::clone(&dir), 3);
        assert!(file.load().unwrap().is_none());
        file.save(&SnapshotMeta::default(), b"state").unwrap();
        assert_eq!(*file.load().unwrap().unwrap().snapshot, b"state");
        let mut bytes = dir.read("snapshot-3.bin").unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        dir.replace("snapshot-3.bin", &bytes).unwrap();
        assert!(file.load().is_err());
    }
}
