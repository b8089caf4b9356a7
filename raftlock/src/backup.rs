//! Encodes and decodes backup files, and prepares a new replica's data directory from one.
//!
//! The file has a magic number (8 bytes), the CRC-32 of the rest (4 bytes), and the state machine
//! of every Raft group. A restored replica keeps it as `genesis.bin`, and each group starts from it
//! until its first snapshot. All replicas must start from the same state, so the checksum is part
//! of the cluster's identity, and replicas with different checksums reject each other.

use std::io;

use serde::{Deserialize, Serialize};

use crate::buckets::BucketMap;
use crate::machine::Machine;
use crate::wal::Dir;

const MAGIC: &[u8; 8] = b"RLBACK02";
const HEAD: usize = 12;
/// The name of the backup file in a restored replica's directory.
const GENESIS: &str = "genesis.bin";

/// The state machines of all groups. The last is that of the bucket map.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Backup {
    groups: Vec<Vec<u8>>,
}

impl Backup {
    /// Creates a backup of these state machines.
    pub fn of(machines: &[Machine]) -> io::Result<Self> {
        let mut backup = Backup::default();
        machines
            .iter()
            .try_for_each(|machine| backup.push(machine))?;
        Ok(backup)
    }

    fn push(&mut self, machine: &Machine) -> io::Result<()> {
        self.groups
            .push(machine.to_bytes().map_err(io::Error::other)?);
        Ok(())
    }

    /// Encodes the backup as a file.
    pub fn to_bytes(&self) -> io::Result<Vec<u8>> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&[0; 4]);
        postcard::to_extend(self, &mut bytes).map_err(io::Error::other)?;
        let crc = crc32fast::hash(&bytes[HEAD..]);
        bytes[8..HEAD].copy_from_slice(&crc.to_le_bytes());
        Ok(bytes)
    }

    /// Decodes a backup file, and returns it with its checksum.
    pub fn from_bytes(bytes: &[u8]) -> io::Result<(Self, u32)> {
        let bad = || {
            io::Error::other("the file is damaged, or is not a backup that this version can read")
        };
        let head = bytes.get(..HEAD).ok_or_else(bad)?;
        let crc = u32::from_le_bytes([head[8], head[9], head[10], head[11]]);
        if head[..8] != *MAGIC || crc32fast::hash(&bytes[HEAD..]) != crc {
            return Err(bad());
        }
        let backup = postcard::from_bytes(&bytes[HEAD..]).map_err(io::Error::other)?;
        Ok((backup, crc))
    }

    /// The number of lock groups, which excludes the bucket map's group.
    pub fn groups(&self) -> usize {
        self.groups.len().saturating_sub(1)
    }

    /// Fails if the node is configured with a different number of groups.
    pub(crate) fn check_groups(&self, groups: u32) -> io::Result<()> {
        let count = self.groups();
        if count == groups as usize {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "it was restored from a backup of {count} groups; start it with --groups {count}"
        )))
    }

    /// Decodes the state machine of one group.
    pub fn machine(&self, group: u32) -> io::Result<Machine> {
        let bytes = self.groups.get(group as usize);
        let bytes = bytes.ok_or_else(|| io::Error::other(format!("it has no group {group}")))?;
        Machine::from_bytes(bytes)
    }

    /// Returns a copy whose future tokens are above all tokens of the lost history. `restore_epoch`
    /// must be above that of every earlier restore.
    pub fn restored(&self, restore_epoch: u16, keep_sessions: bool) -> io::Result<Self> {
        let mut restored = Backup::default();
        let map = self.machine(self.groups() as u32)?.map().cloned();
        let map = map.unwrap_or_else(|| BucketMap::even(self.groups() as u32).into());
        for group in 0..self.groups.len() as u32 {
            let mut machine = self.machine(group)?;
            let before = machine.restore_epoch();
            if restore_epoch <= before {
                return Err(io::Error::other(format!(
                    "its restore epoch is already {before}; choose an epoch higher than that of \
                     every earlier restore"
                )));
            }
            machine.settle_moves(&map, group);
            machine.restore(restore_epoch, keep_sessions);
            restored.push(&machine)?;
        }
        Ok(restored)
    }
}

/// Writes a backup into a new replica's directory, as its initial state.
pub fn begin_with(dir: &dyn Dir, backup: &Backup) -> io::Result<()> {
    let used = |name: &String| {
        name.starts_with("log-") || name.starts_with("snapshot-") || name == GENESIS
    };
    if let Some(found) = dir.list()?.iter().find(|name| used(name)) {
        return Err(io::Error::other(format!(
            "the directory is in use ({found}); restore into a new one"
        )));
    }
    dir.replace(GENESIS, &backup.to_bytes()?)
}

/// Reads a replica's initial state and its checksum, if it was restored from a backup.
pub(crate) fn beginning(dir: &dyn Dir) -> io::Result<Option<(Backup, u32)>> {
    match dir.read(GENESIS) {
        Ok(bytes) => Backup::from_bytes(&bytes).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
