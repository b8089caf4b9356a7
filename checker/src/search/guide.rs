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
//! read observes then do not multiply the states.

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
}

/// A read of a part.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ahead {
    pub call: u64,
    pub ret: u64,
    pub slot: u32,
    pub class: u32,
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
/// The most writes before a read that are searched for resets. A read with more does not guide.
const LOOK: usize = 4096;

impl Guides {
    /// `touches` must be sorted by call. `resets` tells whether an operation of the first class can
    /// make a read of the second class possible.
    pub(crate) fn new(
        touches: impl Iterator<Item = Touch>,
        resets: &dyn Fn(u32, u32) -> bool,
    ) -> Guides {
        let mut parts: Vec<Vec<Touch>> = Vec::new();
        for t in touches {
            if parts.len() <= t.part as usize {
                parts.resize_with(t.part as usize + 1, Default::default);
            }
            parts[t.part as usize].push(t);
        }
        let parts: Vec<Vec<Read>> = parts.iter().map(|p| reads(p, resets)).collect();
        let ahead = |r: &Read| Ahead {
            call: r.it.call,
            ret: r.it.ret,
            slot: r.it.slot,
            class: r.it.class,
        };
        let ahead = parts
            .iter()
            .map(|p| p.iter().map(ahead).collect())
            .collect();
        Guides { parts, ahead }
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

fn reads(touches: &[Touch], resets: &dyn Fn(u32, u32) -> bool) -> Vec<Read> {
    // Only writes to the part can be resets.
    let writes: Vec<&Touch> = touches.iter().filter(|t| !t.read).collect();
    let mut all = Vec::new();
    for it in touches.iter().filter(|t| t.read && t.ret != NEVER) {
        let before = writes.partition_point(|w| w.call < it.ret);
        let (mut after, mut open) = (0, Vec::new());
        // Search backwards from the read. Resets that returned long ago no longer matter once it
        // can guide.
        for w in writes[..before]
            .iter()
            .rev()
            .take(LOOK)
            .filter(|w| resets(w.class, it.class))
        {
            after = after.max(if w.ret == NEVER { NEVER } else { w.call });
            open.push((w.slot, w.ret));
        }
        if before > LOOK {
            after = NEVER;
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
