//! Reads all segments of the log at startup.

use std::collections::BTreeMap;

use super::frame::{self, Found};
use super::segments::{GroupMeta, Segment, note, note_entries};
use super::{Record, RecordKind, WalError};

/// The state of the startup scan over all segments.
#[derive(Default)]
pub(super) struct Scan {
    pub(super) segments: Vec<Segment>,
    pub(super) records: Vec<Record>,
    pub(super) groups: BTreeMap<u32, GroupMeta>,
    pub(super) sequence: u64,
    pub(super) offset: u64,
    /// The end offset of the second-to-last segment.
    pub(super) before: u64,
    pub(super) torn: Option<usize>,
}

impl Scan {
    /// Reads the next segment.
    pub(super) fn segment(
        &mut self,
        number: u64,
        name: &str,
        bytes: &[u8],
        last: bool,
    ) -> Result<(), WalError> {
        let corrupt = |offset: usize, what| WalError::Corrupt {
            name: name.to_owned(),
            offset: offset as u64,
            what,
        };
        self.segments.push(Segment {
            number,
            highest: BTreeMap::new(),
        });
        let mut offset = 0;
        self.torn = None;
        loop {
            match frame::look(bytes, offset.min(bytes.len())) {
                Found::Blank => break,
                Found::Frame {
                    sequence,
                    body,
                    next,
                } => {
                    if sequence <= self.sequence {
                        return Err(corrupt(offset, "a frame out of sequence"));
                    }
                    let records = frame::records(body).ok_or_else(|| {
                        corrupt(offset, "a frame whose records do not match its length")
                    })?;
                    records
                        .iter()
                        .for_each(|record| note(&mut self.groups, record));
                    note_entries(&mut self.segments, &records);
                    self.records.extend(records);
                    self.sequence = sequence;
                    offset = next;
                }
                Found::Broken if !last => {
                    return Err(corrupt(offset, "a broken frame in an older segment"));
                }
                Found::Broken if frame::good_frame_after(bytes, offset, self.sequence) => {
                    return Err(corrupt(offset, "a broken frame before a good one"));
                }
                Found::Broken => {
                    self.torn = Some(bytes.len() - offset);
                    break;
                }
            }
        }
        self.before = std::mem::replace(&mut self.offset, offset as u64);
        Ok(())
    }

    /// Frees the entries that later records have truncated or purged.
    pub(super) fn forget_void(&mut self) {
        let mut void: BTreeMap<u32, u64> = BTreeMap::new();
        let mut kept: Vec<Record> = Vec::with_capacity(self.records.len());
        for record in std::mem::take(&mut self.records).into_iter().rev() {
            let group = record.group;
            match record.kind {
                RecordKind::Entry => {
                    let purge = self.groups.get(&group).and_then(|meta| meta.purge.as_ref());
                    let covered = purge.is_some_and(|purge| record.index <= purge.index);
                    let cut = void.get(&group).is_some_and(|from| record.index >= *from);
                    if covered || cut {
                        continue;
                    }
                }
                RecordKind::Truncate => {
                    let from = void.entry(group).or_insert(record.index);
                    *from = record.index.min(*from);
                }
                RecordKind::Purge | RecordKind::Vote | RecordKind::Committed => {}
            }
            kept.push(record);
        }
        kept.reverse();
        kept.shrink_to_fit();
        self.records = kept;
    }
}
