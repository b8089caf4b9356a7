//! Speeds up the linearizability search by dropping states that cannot lead to the result of a
//! later read. For example, if a string can only be appended to and a later read returns "ab", the
//! state "b" is a dead end.
//!
//! This works for parts of a state that only grow (see `Model::part`). The exception is a *reset*:
//! an operation that can make a read's result reachable again, such as one that overwrites the
//! string. A state is not a dead end while a reset can still take effect before the read.
//!
//! A read is therefore used to drop states (it *guides* the search) only from the call of the last
//! such reset until its own return. Even then, it applies only to candidate orders in which all of
//! those resets have taken effect. This reduces the k! orders of k pending appends to the few that
//! match the next read.
//!
//! States that rule out every remaining read are equivalent, so they are merged. Appends that no
//! read observes then do not multiply the states. A read does not count if an overwriting
//! operation certainly comes between the state and it.

use std::ops::Range;

use smallvec::SmallVec;

use crate::ops::NEVER;

/// An operation that reads or writes one part of the state.
#[derive(Clone, Copy, Debug)]
pub(super) struct Touch {
    pub part: u32,
    pub call: u64,
    pub ret: u64,
    pub slot: u32,
    pub class: u32,
    pub read: bool,
    /// Whether it overwrites the whole state.
    pub blind: bool,
    pub op: u32,
}

/// A read of a part.
#[derive(Clone, Debug)]
pub(super) struct Read {
    pub it: Touch,
    /// The stamp at which the last reset was called. The read guides the search after it.
    after: u64,
    /// The slot and return stamp of each reset that may still be pending after `after`.
    resets: SmallVec<(u32, u64), 1>,
    /// The earliest call of this read and of those that return after it.
    earliest_call: u64,
}

impl Read {
    /// Its slot, if it has been called by `now`.
    pub(super) fn slot_at(&self, now: u64) -> Option<u32> {
        (self.it.call < now).then_some(self.it.slot)
    }

    /// The slots of its resets that are pending at `now`.
    pub(super) fn resets_at(&self, now: u64) -> impl Iterator<Item = u32> {
        let pending = self.resets.iter().filter(move |(_, ret)| *ret >= now);
        pending.map(|(slot, _)| *slot)
    }
}

#[derive(Debug, Default)]
pub(super) struct Guides {
    /// The reads of each part, sorted by return.
    parts: Vec<Vec<Read>>,
    /// The call of each overwriting operation, and the earliest return of it or a later one.
    overwrites: Vec<(u64, u64)>,
}

/// A position in the lists of [`Guides`], which moves forward with the search.
#[derive(Clone, Debug, Default)]
pub(super) struct Cursor {
    pub now: u64,
    /// The first overwriting operation that is called after `now`.
    overwrite: usize,
    /// For each part, the reads that have not returned and may observe a present state.
    reads: Vec<Range<usize>>,
}

/// The number of upcoming reads consulted per part. One is not enough, because it may be done
/// already.
pub(crate) const DEEP: usize = 6;
/// The most writes before a read that are searched for resets. A read that needs more does not
/// guide.
const LOOK: usize = 4096;

impl Guides {
    /// `touches` must be sorted by call. `resets` tells whether an operation of the first class can
    /// make a read of the second class possible.
    pub(crate) fn new(
        touches: impl Iterator<Item = Touch>,
        resets: &dyn Fn(u32, u32) -> bool,
    ) -> Guides {
        let mut parts: Vec<Vec<Touch>> = Vec::new();
        let mut overwrites = Vec::new();
        for t in touches {
            if t.blind {
                overwrites.push((t.call, t.ret));
            }
            if parts.len() <= t.part as usize {
                parts.resize_with(t.part as usize + 1, Default::default);
            }
            parts[t.part as usize].push(t);
        }
        let parts: Vec<Vec<Read>> = parts.iter().map(|p| reads(p, resets)).collect();

        let mut earliest_return = NEVER;
        for (_, ret) in overwrites.iter_mut().rev() {
            earliest_return = earliest_return.min(*ret);
            *ret = earliest_return;
        }
        Guides { parts, overwrites }
    }

    pub(crate) fn parts(&self) -> Range<u32> {
        0..self.parts.len() as u32
    }

    /// Moves `cursor` forward to the stamp `now`.
    pub(crate) fn advance(&self, cursor: &mut Cursor, now: u64) {
        cursor.now = now;
        cursor.overwrite = skip(&self.overwrites, cursor.overwrite, |(call, _)| *call <= now);

        // By this stamp, every present state has certainly been overwritten.
        let next = self.overwrites.get(cursor.overwrite);
        let horizon = next.map_or(NEVER, |(_, ret)| *ret);

        cursor.reads.resize(self.parts.len(), 0..0);
        for (reads, range) in self.parts.iter().zip(&mut cursor.reads) {
            let start = skip(reads, range.start, |read| read.it.ret < now);
            let end = skip(reads, range.end, |read| read.earliest_call <= horizon);
            *range = start..end.max(start);
        }
    }

    /// The reads of a part that may observe a present state.
    pub(crate) fn observing(&self, cursor: &Cursor, part: u32) -> &[Read] {
        &self.parts[part as usize][cursor.reads[part as usize].clone()]
    }

    /// The upcoming reads of a part that prune the states which make them impossible. A read does
    /// not prune if it has already taken effect, or if one of its resets still can.
    pub(crate) fn guiding(&self, cursor: &Cursor, part: u32) -> impl Iterator<Item = &Read> {
        let (next, now) = (cursor.reads[part as usize].start, cursor.now);
        let coming = self.parts[part as usize][next..].iter().take(DEEP);
        coming.filter(move |read| read.after < now)
    }
}

/// The first position at or after `from` whose item is not past.
fn skip<T>(items: &[T], from: usize, is_past: impl Fn(&T) -> bool) -> usize {
    from + items[from..]
        .iter()
        .take_while(|item| is_past(item))
        .count()
}

fn reads(touches: &[Touch], resets: &dyn Fn(u32, u32) -> bool) -> Vec<Read> {
    // Only writes to the part can be resets. Each has the latest return of it or an earlier one.
    let mut latest_return = 0;
    let writes = Vec::from_iter(touches.iter().filter(|t| !t.read).map(|write| {
        latest_return = latest_return.max(write.ret);
        (write, latest_return)
    }));

    let mut all = Vec::new();
    for it in touches.iter().filter(|t| t.read && t.ret != NEVER) {
        let before = writes.partition_point(|(write, _)| write.call < it.ret);
        let (mut after, mut open) = (0, SmallVec::new());
        // Search backwards from the read. Resets that returned before it can guide do not matter.
        for (count, (write, latest_return)) in writes[..before].iter().rev().enumerate() {
            if *latest_return < after || after == NEVER {
                break;
            }
            if count == LOOK {
                after = NEVER;
            } else if resets(write.class, it.class) {
                after = after.max(if write.ret == NEVER {
                    NEVER
                } else {
                    write.call
                });
                open.push((write.slot, write.ret));
            }
        }
        all.push(Read {
            it: *it,
            after,
            resets: open,
            earliest_call: it.call,
        });
    }
    all.sort_unstable_by_key(|r| r.it.ret);

    let mut earliest_call = NEVER;
    for read in all.iter_mut().rev() {
        earliest_call = earliest_call.min(read.it.call);
        read.earliest_call = earliest_call;
    }
    all
}
