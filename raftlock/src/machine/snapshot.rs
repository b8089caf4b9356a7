//! Converts the lock state machine to and from bytes, for snapshots and backups.
//!
//! The layout is the marker [`NAMED`], the format version, the progress of lock moves between Raft
//! groups (`Moves`), and all other state (`Image`). Format 3, the oldest, has only the `Image`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;

use postcard::SerializerError;
use serde::{Deserialize, Serialize};

use super::moves::Moves;
use super::{Lock, Machine, Name, Session, SessionId, Token};
use crate::buckets::StoredMap;
use crate::flaw::{self, Flaw};
use crate::format;

/// No varint starts with these bytes. A release that predates format versions therefore rejects the
/// snapshot instead of misreading it.
const NAMED: [u8; 10] = [0xFF; 10];

/// All the state that a replica needs to resume from a snapshot.
#[derive(Serialize, Deserialize)]
struct Image {
    epoch: u64,
    high: Token,
    restore_epoch: u16,
    next_wait: u64,
    delayed: BTreeMap<Token, (Name, u32)>,
    locks: Vec<(Name, Lock)>,
    sessions: Vec<(SessionId, Session)>,
    map: Option<StoredMap>,
}

/// The same fields as `Image`, borrowed so that serialising a million locks does not copy them.
#[derive(Serialize)]
struct ImageRef<'a> {
    epoch: u64,
    high: Token,
    restore_epoch: u16,
    next_wait: u64,
    delayed: &'a BTreeMap<Token, (Name, u32)>,
    locks: Vec<(&'a Name, &'a Lock)>,
    sessions: Vec<(SessionId, &'a Session)>,
    map: &'a Option<StoredMap>,
}

impl Machine {
    /// Serialises the whole state with postcard. Equal states produce the same bytes.
    pub fn to_bytes(&self) -> Result<Vec<u8>, SerializerError<Infallible, Infallible>> {
        let mut locks: Vec<_> = self.locks.iter().collect();
        locks.sort_unstable_by(|left, right| left.0.cmp(right.0));
        let mut sessions: Vec<_> = self.sessions.iter().map(|(id, one)| (*id, one)).collect();
        sessions.sort_unstable_by_key(|(id, _)| *id);
        let mut bytes = match self.format {
            Some(format) => postcard::to_vec(&(NAMED, format, &self.moves))?,
            None => Vec::new(),
        };
        let image = ImageRef {
            epoch: self.epoch,
            high: self.high,
            restore_epoch: self.restore_epoch,
            next_wait: self.next_wait,
            delayed: &self.delayed,
            locks,
            sessions,
            map: &self.map,
        };
        postcard::to_extend(&image, &mut bytes)?;
        Ok(bytes)
    }

    /// Reads what [`Machine::to_bytes`] wrote. Fails if the data is corrupt or from a newer
    /// release.
    pub fn from_bytes(bytes: &[u8]) -> io::Result<Self> {
        let (format, moves, bytes) = match bytes.strip_prefix(&NAMED) {
            Some(rest) => {
                let (format, rest) = postcard::take_from_bytes(rest).map_err(io::Error::other)?;
                format::check_known("the snapshot", format)?;
                let (moves, rest) = postcard::take_from_bytes(rest).map_err(io::Error::other)?;
                (Some(format), moves, rest)
            }
            None => (None, Moves::default(), bytes),
        };
        let image: Image = postcard::from_bytes(bytes).map_err(io::Error::other)?;
        let mut machine = Machine {
            format,
            moves,
            epoch: image.epoch,
            high: image.high,
            restore_epoch: image.restore_epoch,
            next_wait: image.next_wait,
            delayed: image.delayed,
            map: image.map,
            ..Machine::default()
        };
        for (name, lock) in image.locks {
            machine.held += u64::from(!lock.holders.is_empty());
            machine.waiting += lock.queue.len() as u64;
            machine.locks.insert(name, lock);
        }
        if !flaw::active(Flaw::SnapshotWithoutSessions) {
            for (id, session) in image.sessions {
                machine.insert_session(id, session);
            }
        }
        machine.share_names();
        Ok(machine)
    }

    /// Makes sessions share the locks' copies of the names again, to save memory.
    fn share_names(&mut self) {
        let locks = &self.locks;
        let shared = |name: &mut Name| {
            if let Some((known, _)) = locks.get_key_value(name) {
                *name = Name::clone(known);
            }
        };
        for session in self.sessions.values_mut() {
            session.held.values_mut().for_each(shared);
            session
                .waits
                .values_mut()
                .for_each(|(name, _)| shared(name));
        }
    }
}
