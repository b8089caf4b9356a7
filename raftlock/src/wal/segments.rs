//! Tracks what the write-ahead log needs to know before it can delete one of its files (segments).
//!
//! All Raft groups of a node share the log. For each segment, this module notes every group's
//! highest entry index. The segment is needed until every group has discarded its entries up to
//! that index after a snapshot. Each group's latest vote, commit index and last discarded index are
//! tracked too, so that a new segment can begin with a copy of them.

use std::collections::BTreeMap;

use super::{Record, RecordKind};

/// A group's latest vote, commit and purge records, across all segments.
#[derive(Debug, Default, Clone)]
pub(super) struct GroupMeta {
    pub(super) vote: Option<Record>,
    pub(super) committed: Option<Record>,
    pub(super) purge: Option<Record>,
}

/// A segment, with each group's highest entry in it that has not been truncated.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) highest: BTreeMap<u32, u64>,
}

/// Updates a group's metadata from a vote, commit or purge record.
pub(super) fn note(groups: &mut BTreeMap<u32, GroupMeta>, record: &Record) {
    let meta = groups.entry(record.group).or_default();
    match record.kind {
        RecordKind::Vote => meta.vote = Some(record.clone()),
        RecordKind::Committed => meta.committed = Some(record.clone()),
        RecordKind::Purge => meta.purge = Some(record.clone()),
        RecordKind::Entry | RecordKind::Truncate => {}
    }
}

/// Records new entries in the last segment, and applies truncations to all segments.
pub(super) fn note_entries(segments: &mut [Segment], records: &[Record]) {
    for record in records {
        let group = record.group;
        match record.kind {
            RecordKind::Entry => {
                let Some(segment) = segments.last_mut() else {
                    return;
                };
                let entry = segment.highest.entry(group).or_default();
                *entry = record.index.max(*entry);
            }
            RecordKind::Truncate => {
                for segment in segments.iter_mut() {
                    match (record.index.checked_sub(1), segment.highest.get_mut(&group)) {
                        (Some(last), Some(highest)) => *highest = last.min(*highest),
                        (None, _) => drop(segment.highest.remove(&group)),
                        (_, None) => {}
                    }
                }
            }
            RecordKind::Vote | RecordKind::Committed | RecordKind::Purge => {}
        }
    }
}
