//! Tracks which values a read of one lock's register may return, for `lost-update`.
//!
//! The controller cannot read a user's store at the end of a run, so every read of a holder serves
//! as a final read. If it is sent after a write was acknowledged, it must return the value of that
//! write, or of one that may have taken effect later.

use hashbrown::HashSet;

use crate::fold::Stamp;

#[derive(Default)]
pub(super) struct ReadableValues {
    /// The hash of each acknowledged value that no write has provably replaced, and the index of
    /// its acknowledgement.
    acknowledged: Vec<(u64, u64)>,
    /// The hashes of all values that were sent and not acknowledged. Such a write can take effect
    /// at any time, and `rejected-write` reports one that should not have.
    unacknowledged: HashSet<u64>,
}

impl ReadableValues {
    pub(super) fn send(&mut self, value: u64) {
        self.unacknowledged.insert(value);
    }

    pub(super) fn acknowledge(&mut self, value: u64, invoke: Stamp, done: Stamp) {
        self.unacknowledged.remove(&value);
        self.acknowledged.retain(|(_, at)| *at > invoke.index);
        self.acknowledged.push((value, done.index));
    }

    /// Whether a read that was invoked after the last acknowledgement may return `value`.
    pub(super) fn contains(&self, value: u64) -> bool {
        self.acknowledged.iter().any(|(own, _)| *own == value)
            || self.unacknowledged.contains(&value)
    }
}
