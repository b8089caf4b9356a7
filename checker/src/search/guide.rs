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

#[derive(Clone, Debug)]
struct Read {
    it: Touch,
    /// The stamp at which the last reset was called. The read guides the search after it.
    after: u64,
    /// The slot and return stamp of each reset that may still be pending after `after`.
    resets: Vec<(u32, u64)>,
}

/// The reads of each part, sorted by return.
#[derive(Debug, Default)]
pub(super) struct Guides {
    parts: Vec<Vec<Read>>,
    /// The same reads, without the data on resets.
    pub ahead: Vec<Vec<Ahead>>,
    /// The call of each overwriting operation, and the earliest return of it or a later one.
    overwrites: Vec<(u64, u64)>,
}

/// A read of a part.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ahead {
    pub call: u64,
    pub ret: u64,
    pub slot: u32,
    pub class: u32,
    /// The earliest call of this read and of those that return after it.
    pub earliest_call: u64,
}

/// An upcoming read that prunes the states which make it impossible. It does not prune if it has
/// already taken effect, or if one of its resets still can.
#[derive(Clone, Debug)]
pub(super) struct Guide {
    pub class: u32,
    pub op: u32,
    /// The read's slot, if it is already pending.
    pub slot: Option<u32>,
    /// Slots of pending resets.
    pub resets: Vec<u32>,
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
        Guides {
            ahead: parts.iter().map(|reads| ahead(reads)).collect(),
            parts,
            overwrites,
        }
    }

    /// The stamp by which every state of the stamp `now` has certainly been overwritten.
    pub(crate) fn horizon(&self, now: u64) -> u64 {
        let next = self.overwrites.partition_point(|(call, _)| *call <= now);
        self.overwrites.get(next).map_or(NEVER, |(_, ret)| *ret)
    }

    /// Returns the guides of each part at the stamp `now`.
    pub(crate) fn at(&self, now: u64) -> Vec<Vec<Guide>> {
        let guide = |r: &Read| Guide {
            class: r.it.class,
            op: r.it.op,
            slot: (r.it.call < now).then_some(r.it.slot),
            resets: r
                .resets
                .iter()
                .filter(|x| x.1 >= now)
                .map(|x| x.0)
                .collect(),
        };
        let guides = |reads: &Vec<Read>| {
            let next = reads.partition_point(|r| r.it.ret < now);
            let coming = reads[next..].iter().take(DEEP).filter(|r| r.after < now);
            coming.map(guide).collect()
        };
        self.parts.iter().map(guides).collect()
    }
}

fn ahead(reads: &[Read]) -> Vec<Ahead> {
    let mut earliest_call = NEVER;
    let mut all = Vec::from_iter(reads.iter().rev().map(|Read { it, .. }| {
        earliest_call = earliest_call.min(it.call);
        Ahead {
            call: it.call,
            ret: it.ret,
            slot: it.slot,
            class: it.class,
            earliest_call,
        }
    }));
    all.reverse();
    all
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
        let (mut after, mut open) = (0, Vec::new());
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
        });
    }
    all.sort_unstable_by_key(|r| r.it.ret);
    all
}
