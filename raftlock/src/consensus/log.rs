//! Holds one Raft group's log entries in memory, except for old ones that were purged (discarded)
//! because a snapshot covers them. The log on disk is read only at startup.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::types::{Configuration, Entry, LogId, Payload, SnapshotMeta, Vote, Write, length};

/// A contiguous range of log entries, and the memberships in it.
#[derive(Debug, Default)]
pub(crate) struct Log {
    purged: Option<LogId>,
    entries: VecDeque<Entry>,
    bytes: usize,
    /// What the snapshot on disk covers, which includes at least all purged entries.
    snapshot: SnapshotMeta,
    /// The memberships after the snapshot's.
    configurations: Vec<Configuration>,
}

impl Log {
    /// Rebuilds the log and the vote from the writes, in order, and the snapshot on disk.
    ///
    /// # Errors
    /// If entries are missing that the snapshot does not cover.
    pub(crate) fn recover(
        writes: Vec<Write>,
        snapshot: SnapshotMeta,
    ) -> Result<(Log, Vote), String> {
        let (mut found, mut purged, mut vote) = (BTreeMap::new(), None, Vote::default());
        for write in writes {
            match write {
                Write::Vote(cast) => vote = cast,
                Write::Entry(entry) => drop(found.insert(entry.id.index, entry)),
                Write::Truncate(from) => drop(found.split_off(&from)),
                // Each segment starts with the current purge, which may precede entries that it
                // covers.
                Write::Purge(upto) => purged = purged.max(Some(upto)),
            }
        }
        let last = snapshot.last_log_id;
        let (first, covered) = (length(purged), length(last));
        if first > covered {
            return Err(format!(
                "the log begins at entry {first}, but the snapshot only covers entries up to \
                 {covered}"
            ));
        }
        // The process may have received a snapshot and exited before purging the log to it. Later
        // entries, and a later local snapshot, may exist too. The log then has a gap below that
        // snapshot.
        let mut below = found.range(first..covered);
        if below.clone().count() as u64 != covered - first
            || below.next_back().map(|(_, entry)| entry.id) != last
        {
            purged = last;
        }
        let mut log = Log {
            purged,
            snapshot,
            ..Log::default()
        };
        for (index, entry) in found.split_off(&length(purged)) {
            if index != log.length() {
                return Err(format!("the log lacks entry {}", log.length()));
            }
            log.push(entry);
        }
        Ok((log, vote))
    }

    /// Index of the first entry that is not purged.
    pub(crate) fn first(&self) -> u64 {
        length(self.purged)
    }

    /// The number of entries, including purged ones.
    pub(crate) fn length(&self) -> u64 {
        self.first() + self.entries.len() as u64
    }

    /// The id of the last entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.end_of(self.length())
    }

    /// The approximate size in bytes of the entries that are not purged.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The log length that the snapshot on disk covers.
    pub(crate) fn covered(&self) -> u64 {
        length(self.snapshot.last_log_id)
    }

    /// The active membership.
    pub(crate) fn configuration(&self) -> &Configuration {
        self.configuration_of(u64::MAX)
    }

    /// The last membership in the first `within` entries, or else the snapshot's.
    pub(super) fn configuration_of(&self, within: u64) -> &Configuration {
        let mut all = self.configurations.iter();
        let found = all.rfind(|known| length(known.at) <= within);
        found.unwrap_or(&self.snapshot.configuration)
    }

    /// The id of the last entry in a log of this length. Returns `None` for 0, or if the entry is
    /// not known.
    pub(super) fn end_of(&self, length: u64) -> Option<LogId> {
        match length.checked_sub(self.first())? {
            0 => self.purged,
            kept => self.entries.get(kept as usize - 1).map(|entry| entry.id),
        }
    }

    /// Whether this log matches a leader's up to `last`. Purged entries were committed, so they
    /// match.
    pub(super) fn has(&self, last: Option<LogId>) -> bool {
        length(last) < self.first() || self.end_of(length(last)) == last
    }

    /// The index of the first retained entry of this term or a later one.
    pub(super) fn start_of(&self, term: u64) -> u64 {
        self.first() + self.entries.partition_point(|entry| entry.id.term < term) as u64
    }

    /// Returns the entries `from..to`, stopping once they total `bytes`. None of them may be
    /// purged.
    pub(super) fn read(&self, from: u64, to: u64, bytes: usize) -> Vec<Entry> {
        let mut taken = 0;
        let wanted = self.entries.iter().skip((from - self.first()) as usize);
        let fits = |entry: &&Entry| {
            let has_room = taken < bytes;
            taken += entry.bytes();
            has_room && entry.id.index < to
        };
        wanted.take_while(fits).cloned().collect()
    }

    pub(super) fn push(&mut self, entry: Entry) {
        if let Payload::Membership(members) = &entry.payload
            && entry.id.index >= self.covered()
        {
            let (at, members) = (Some(entry.id), Arc::clone(members));
            self.configurations.push(Configuration { at, members });
        }
        self.bytes += entry.bytes();
        self.entries.push_back(entry);
    }

    pub(super) fn truncate(&mut self, from: u64) {
        while let Some(cut) = self.entries.pop_back_if(|entry| entry.id.index >= from) {
            self.bytes -= cut.bytes();
        }
        self.configurations.retain(|known| length(known.at) <= from);
    }

    pub(super) fn cover(&mut self, snapshot: SnapshotMeta) {
        let covered = length(snapshot.last_log_id);
        self.configurations
            .retain(|known| length(known.at) > covered);
        self.snapshot = snapshot;
    }

    pub(super) fn purge(&mut self, upto: LogId) {
        while let Some(cut) = self
            .entries
            .pop_front_if(|entry| entry.id.index <= upto.index)
        {
            self.bytes -= cut.bytes();
        }
        self.purged = Some(upto);
    }

    /// Returns writes that supersede all earlier writes of the log and restate it. They must reach
    /// the disk atomically.
    pub(crate) fn rewritten(&self) -> Vec<Write> {
        let purge = self.purged.map(Write::Purge).into_iter();
        let entries = self.entries.iter().cloned().map(Write::Entry);
        purge
            .chain([Write::Truncate(self.first())])
            .chain(entries)
            .collect()
    }
}
