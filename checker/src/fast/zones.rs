//! Checks linearizability in near-linear time for a read/write register whose written values are
//! distinct, so that each read identifies its write. The method (Gibbons & Korach 1997) gives each
//! value an interval of time, its *zone*, and looks for zones that conflict.
//!
//! A *cluster* is a write together with the reads of its value. In any legal order, the operations
//! of a cluster are contiguous. Let f be the earliest return in a cluster, and s its latest call.
//! If f_u < s_v, an operation of cluster u returned before one of cluster v was called, so u must
//! come before v. The history is therefore not linearizable if:
//!
//! - two different clusters must each come before the other (f_u < s_v and f_v < s_u),
//! - a read returned before its write was called, or
//! - a read saw a value that nobody wrote.
//!
//! A cluster's zone is the interval between f and s. It is a *forward* zone if f < s, and a
//! *backward* zone otherwise. Two clusters must each come before the other exactly if their forward
//! zones overlap, or if the backward zone of one lies inside the forward zone of the other.
//!
//! If the history has none of these violations, a legal order exists. Each backward zone has an
//! instant that no forward zone covers, so put its whole cluster at that instant. Spread each other
//! cluster over its forward zone. Within a cluster, put the write first, then the reads in the
//! order of their calls. This order respects real time, because every operation was in progress at
//! its cluster's instant, or during part of its cluster's forward zone.
//!
//! The initial value is a cluster whose write returned before everything else. A write with an
//! unknown outcome is left out if nobody read its value. Otherwise it counts as returning at
//! infinity, so that only its reads determine f.

use hashbrown::{HashMap, HashSet};

use super::{Fast, Finding};
use crate::explain::cycle::shortest;
use crate::models::register::{RegCall, RegOp, Took};
use crate::ops::Timed;

/// One value's write and reads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cluster {
    pub value: u32,
    /// `None` for the initial value.
    pub write: Option<usize>,
    pub fence: u64,
    /// The cluster's earliest return. `first_op` is the operation that has it.
    pub first: u64,
    pub first_op: Option<usize>,
    /// The cluster's latest call. `last_op` is the operation that has it.
    pub last: u64,
    pub last_op: Option<usize>,
}

impl Cluster {
    /// The operations that bound the cluster's zone, and its write.
    pub(crate) fn witness(&self) -> Vec<usize> {
        let mut ops: Vec<usize> = [self.write, self.first_op, self.last_op]
            .into_iter()
            .flatten()
            .collect();
        ops.sort_unstable();
        ops.dedup();
        ops
    }
}

/// Clusters of a history, and the unknown writes that nobody read.
pub(crate) struct Clusters {
    pub read_or_known: Vec<Cluster>,
    pub unread: Vec<usize>,
}

/// Shifts a stamp up by one, so that 0 can stand for the time before the history.
fn up(stamp: u64) -> u64 {
    stamp.saturating_add(1)
}

/// Finds a read of a value that nothing writes. No order can explain it, whatever else happened.
pub(crate) fn unwritten(ops: &[Timed<RegOp>], initial: u32) -> Option<Fast> {
    let mut there: HashSet<u32, foldhash::fast::RandomState> = HashSet::default();
    there.insert(initial);
    for o in ops {
        match (o.op.call, o.op.took) {
            (RegCall::Write, Took::Yes | Took::Unknown) => there.insert(o.op.a),
            (RegCall::Cas, Took::Yes | Took::Unknown) => there.insert(o.op.b),
            _ => continue,
        };
    }
    let read = |o: &Timed<RegOp>| {
        o.op.call == RegCall::Read && o.op.took == Took::Yes && !there.contains(&o.op.a)
    };
    let i = ops.iter().position(read)?;
    let what = "a read of a value that nothing wrote";
    Some(Fast::violated("unwritten-value", what, vec![i]))
}

type ByValue = HashMap<u32, Cluster, foldhash::fast::RandomState>;

/// Creates a cluster for each written value and for the initial one.
fn writes(ops: &[Timed<RegOp>], initial: u32) -> Result<ByValue, Fast> {
    // A compare-and-set also writes. Ignoring it would make its value appear to come from nowhere.
    if ops.iter().any(|o| o.op.call == RegCall::Cas) {
        return Err(Fast::Declined("compare-and-set needs the search"));
    }
    let mut by_value: ByValue =
        HashMap::with_capacity_and_hasher(ops.len() / 2, Default::default());
    let start = Cluster {
        value: initial,
        write: None,
        fence: 0,
        first: 0,
        first_op: None,
        last: 0,
        last_op: None,
    };
    by_value.insert(initial, start);
    for (i, o) in ops
        .iter()
        .enumerate()
        .filter(|(_, o)| o.op.call == RegCall::Write && o.op.took != Took::No)
    {
        let c = Cluster {
            value: o.op.a,
            write: Some(i),
            fence: o.op.fence,
            first: up(o.ret),
            first_op: Some(i),
            last: up(o.call),
            last_op: Some(i),
        };
        if by_value.insert(o.op.a, c).is_some() {
            return Err(Fast::Declined("a value is written twice"));
        }
    }
    Ok(by_value)
}

/// Groups the operations by value. Fails if a value is written twice, or if a read is illegal by
/// itself.
pub(crate) fn clusters(ops: &[Timed<RegOp>], initial: u32) -> Result<Clusters, Fast> {
    let mut by_value = writes(ops, initial)?;
    let mut read = vec![false; ops.len()];
    for (i, o) in ops.iter().enumerate() {
        if (o.op.call, o.op.took) != (RegCall::Read, Took::Yes) {
            continue;
        }
        let Some(c) = by_value.get_mut(&o.op.a) else {
            return Err(Fast::violated(
                "read-from-nowhere",
                "a read returned a value that nobody had written",
                vec![i],
            ));
        };
        if let Some(w) = c.write {
            if o.ret < ops[w].call {
                let what = "a read returned a value before its write was called";
                return Err(Fast::violated("read-before-write", what, vec![i, w]));
            }
            read[w] = true;
        }
        if up(o.ret) < c.first {
            (c.first, c.first_op) = (up(o.ret), Some(i));
        }
        if up(o.call) > c.last {
            (c.last, c.last_op) = (up(o.call), Some(i));
        }
    }
    let mut unread = Vec::new();
    let mut kept: Vec<Cluster> = Vec::with_capacity(by_value.len());
    for (_, c) in by_value {
        match c.write {
            Some(w) if ops[w].is_optional() && !read[w] => unread.push(w),
            _ => kept.push(c),
        }
    }
    kept.sort_unstable_by_key(|c| (c.first, c.last, c.value));
    unread.sort_unstable();
    Ok(Clusters {
        read_or_known: kept,
        unread,
    })
}

/// Reports two clusters of which each must come before the other.
fn cycle(u: &Cluster, v: &Cluster) -> Fast {
    let mut ops = u.witness();
    ops.extend(v.witness());
    Fast::violated(
        "zone-cycle",
        "two values must each have been written after the other",
        ops,
    )
}

/// Checks that the clusters can be ordered. They must be sorted by `first`.
pub(crate) fn ordered<'a>(sorted: impl Iterator<Item = &'a Cluster> + Clone) -> Result<(), Fast> {
    let mut forward: Vec<&Cluster> = Vec::new();
    for c in sorted.clone().filter(|c| c.first < c.last) {
        if let Some(before) = forward.last()
            && c.first < before.last
        {
            return Err(cycle(before, c));
        }
        forward.push(c);
    }
    for c in sorted.filter(|c| c.first >= c.last) {
        let at = forward.partition_point(|f| f.first < c.last);
        if at > 0 && c.first < forward[at - 1].last {
            return Err(cycle(forward[at - 1], c));
        }
    }
    Ok(())
}

pub(crate) fn check(ops: &[Timed<RegOp>], initial: u32) -> Fast {
    match clusters(ops, initial).and_then(|c| ordered(c.read_or_known.iter())) {
        Ok(()) => Fast::Linearizable,
        Err(verdict) => with_cycle(verdict, ops, initial),
    }
}

/// If the violation is an ordering cycle, adds the shortest such cycle to its evidence.
pub(crate) fn with_cycle(verdict: Fast, ops: &[Timed<RegOp>], initial: u32) -> Fast {
    match verdict {
        Fast::Violated(f) if f.class == "zone-cycle" => {
            let cycle = shortest(ops, &f.ops, initial);
            Fast::Violated(Finding { cycle, ..f })
        }
        other => other,
    }
}
