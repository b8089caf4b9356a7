//! Reads the store's log (`store.jsonl`) to find late writes, and whether the store accepted them.
//! A write is late if the store had already accepted a higher fencing token. A user's store has no
//! log, so the history shows its late writes.

use std::collections::HashMap;
use std::path::Path;

use fencepost_checker::fold::{KeyId, Op, Seen, What, value_hash};
use fencepost_checker::store::{ChangeId, LogEnd, StoreOp, read_store};
use fencepost_history::{Event, EventType, F, Refusal};

/// The most late writes that are kept individually. All are counted.
const MAX: usize = 100_000;

/// A write whose fencing token is lower than one that the store had already accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Late {
    pub accepted: bool,
    /// The highest token that the store had accepted by then.
    pub highest: u64,
}

#[derive(Debug, Default)]
pub struct Store {
    pub log: LogEnd,
    /// The numbers of late operations that the store accepted and rejected.
    pub accepted: u64,
    pub refused: u64,
    /// How many of the rejected operations were writes.
    pub(crate) refused_writes: u64,
    late: HashMap<ChangeId, Late>,
    has_log: bool,
    /// Without a log, the highest token of each lock and the event that first acknowledged it.
    acknowledged: HashMap<KeyId, (u64, u64)>,
}

impl Store {
    /// # Errors
    /// If the log exists but cannot be read.
    pub fn read(folder: &Path) -> std::io::Result<Store> {
        let mut store = Store::default();
        store.log = read_store(folder, |op| store.push(op))?;
        Ok(store)
    }

    /// Adds the next line of the log.
    pub fn push(&mut self, op: &StoreOp) {
        self.has_log = true;
        if let Some(highest) = op
            .highest
            .filter(|_| op.fence.is_some() && op.fence < op.highest)
        {
            let accepted = op.accepted;
            self.add(op.change(), Late { accepted, highest });
        }
    }

    /// Adds the next event of the history, which matters only if there is no log.
    pub fn push_event(&mut self, event: &Event, seen: &Seen) {
        let What::Done(op, kind) = &seen.what else {
            return;
        };
        let is_needed = !self.has_log && matches!(op.f, F::Read | F::Write);
        let Some(fence) = op.fence.filter(|_| is_needed) else {
            return;
        };

        let accepted = *kind == EventType::Ok;
        let (highest, since) = self.acknowledged.get(&op.key).copied().unwrap_or_default();
        if accepted && fence > highest {
            self.acknowledged.insert(op.key, (fence, event.index));
        }

        // A write that was sent earlier may also have been accepted earlier.
        let is_late = event.says(Refusal::StaleFence) || (accepted && since < op.act.index);
        if is_late && fence < highest {
            self.add((op.f, value_hash(&op.value)), Late { accepted, highest });
        }
    }

    fn add(&mut self, change: ChangeId, late: Late) {
        let is_write = change.0.changes();
        self.accepted += u64::from(late.accepted);
        self.refused += u64::from(!late.accepted);
        self.refused_writes += u64::from(!late.accepted && is_write);

        // Only writes are kept, because a value that several clients may read identifies no
        // operation.
        if is_write && self.late.len() < MAX {
            self.late.insert(change, late);
        }
    }

    /// The store's result for this write, if the write was late.
    pub fn late(&self, op: &Op) -> Option<Late> {
        if self.late.is_empty() {
            return None;
        }
        self.late.get(&(op.f, value_hash(&op.value))).copied()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_late_read_is_counted_and_names_no_value() {
        let folder = tempfile::tempdir().unwrap();
        let line = |seq: u64, op: &str, fence: u64, accepted: bool| {
            format!(
                r#"{{"seq":{seq},"time":{seq},"op":"{op}","key":"L","fence":{fence},"owner":"a","value":null,"accepted":{accepted},"highest":2}}"#
            )
        };
        let log = [
            line(1, "write", 2, true),
            line(2, "read", 1, false),
            line(3, "write", 1, false),
        ];
        let path = folder.path().join("store.jsonl");
        std::fs::write(&path, log[..2].join("\n") + "\n").unwrap();
        let store = Store::read(folder.path()).unwrap();
        assert_eq!((store.refused, store.late.len()), (1, 0));
        std::fs::write(&path, log.join("\n") + "\n").unwrap();
        let store = Store::read(folder.path()).unwrap();
        assert_eq!((store.refused, store.late.len()), (2, 1));
    }
}
