//! Tracks the size of the write-ahead log, and which Raft groups prevent its old files (segments)
//! from being deleted.
//!
//! Segments are deleted oldest first. If a group still needs an entry in one, all later segments
//! stay too, however little that group writes. The group must then take a snapshot, or rewrite the
//! entries that it needs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};

/// How many segments the log may have beyond what the groups need. Above that, groups must release
/// the oldest ones.
pub(crate) const SPARE_SEGMENTS: u64 = 4;

#[derive(Debug, Default)]
struct Shape {
    first: u64,
    segments: u64,
    segment_bytes: u64,
    /// The oldest segment of which each group needs an entry.
    keeping: BTreeMap<u32, u64>,
    /// Bytes that each group needs.
    needed: BTreeMap<u32, u64>,
    /// Segments numbered below this should be deleted if possible.
    unwanted: u64,
}

impl Shape {
    fn allowed(&self) -> u64 {
        let needed: u64 = self.needed.values().sum();
        needed.div_ceil(self.segment_bytes.max(1)) + SPARE_SEGMENTS
    }
}

/// The log's size, updated by its writer and read by the groups. Clones share the same state.
#[derive(Debug, Default, Clone)]
pub struct LogSize {
    shape: Arc<Mutex<Shape>>,
    rewritten: Arc<AtomicU64>,
}

impl LogSize {
    fn shape(&self) -> MutexGuard<'_, Shape> {
        self.shape.lock()
    }

    pub(super) fn tell(
        &self,
        first: u64,
        segments: u64,
        segment_bytes: u64,
        keeping: BTreeMap<u32, u64>,
    ) {
        let mut shape = self.shape();
        (shape.first, shape.segments) = (first, segments);
        (shape.segment_bytes, shape.keeping) = (segment_bytes, keeping);
    }

    /// Records how many bytes of the log a group needs.
    pub fn need(&self, group: u32, bytes: u64) {
        self.shape().needed.insert(group, bytes);
    }

    /// Returns true if this group keeps an excess segment from being deleted. It is true for all
    /// such groups at once. If each waited until its segment was the oldest, the log would shrink
    /// by one group at a time.
    pub(crate) fn must_let_go(&self, group: u32) -> bool {
        let shape = self.shape();
        let end = shape.first + shape.segments;
        let stays = end.saturating_sub(shape.allowed()).max(shape.unwanted);
        let oldest = shape.keeping.get(&group);
        oldest.is_some_and(|oldest| *oldest < stays)
    }

    /// Requests the deletion of all segments before the current one.
    pub fn trim(&self) {
        let mut shape = self.shape();
        shape.unwanted = shape.first + shape.segments.saturating_sub(1);
    }

    /// Segments on the disk.
    pub fn segments(&self) -> u64 {
        self.shape().segments
    }

    /// The disk space that the segments use, in bytes.
    pub fn bytes(&self) -> u64 {
        let shape = self.shape();
        shape.segments * shape.segment_bytes
    }

    /// The number of segments above the current allowance.
    #[cfg(test)]
    pub(crate) fn excess(&self) -> u64 {
        let shape = self.shape();
        shape.segments.saturating_sub(shape.allowed())
    }

    /// The number of entries that were rewritten to free old segments.
    pub(crate) fn rewritten(&self) -> u64 {
        self.rewritten.load(Ordering::Relaxed)
    }

    pub(crate) fn add_rewritten(&self, entries: u64) {
        self.rewritten.fetch_add(entries, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_who_keep_one_of_too_many_must_let_it_go_and_no_other() {
        let size = LogSize::default();
        let tell = |segments| size.tell(3, segments, 100, [(7, 3), (8, 5)].into());
        tell(SPARE_SEGMENTS);
        assert!(!size.must_let_go(7));
        tell(SPARE_SEGMENTS + 1);
        assert!(size.must_let_go(7) && !size.must_let_go(8));
        tell(SPARE_SEGMENTS + 3);
        assert!(size.must_let_go(7) && size.must_let_go(8) && !size.must_let_go(9));
        tell(SPARE_SEGMENTS + 1);
        size.need(8, 101);
        assert!(!size.must_let_go(7), "another needs two more");
        tell(SPARE_SEGMENTS + 3);
        assert!(size.must_let_go(7) && !size.must_let_go(8));
    }

    #[test]
    fn on_demand_all_but_the_present_one_go() {
        let size = LogSize::default();
        size.tell(3, 2, 100, [(7, 3)].into());
        size.trim();
        assert!(size.must_let_go(7));
        size.tell(4, 1, 100, [(7, 4)].into());
        assert!(!size.must_let_go(7));
    }
}
