//! Checks linearizability in near-linear time for a fenced register, which rejects a write whose
//! fencing token ("fence") is lower than one that it has accepted. Written values must be distinct.
//!
//! The argument extends the one for a plain register in `zones`, and uses its terms. A *cluster* is
//! a write together with the reads of its value. For a cluster u, f_u is the earliest return and
//! s_u the latest call among its operations.
//!
//! Accepted fences never fall, so a legal order has the initial value's cluster first, and then the
//! other clusters by the fence of their write. Such an order exists if two conditions hold:
//! - The clusters of each fence can be ordered among themselves, as for a plain register.
//! - No cluster u must follow a cluster v of a higher fence, which it must if f_v < s_u. A running
//!   maximum of s over the lower fences finds such a pair.
//!
//! A write that was rejected with fence t proves that a higher fence was accepted before the write
//! returned. It proves nothing else, because the highest fence never falls. Let E(T) be the
//! earliest instant at which fence T can be the highest. It is the later of these two:
//! - The greatest s among the clusters of all lower fences.
//! - The earliest call of a write whose cluster can come first among those of fence T. A cluster c
//!   can come first if no other cluster v of that fence has f_v < s_c.
//!
//! The rejection is legal if and only if some fence T > t has E(T) before the rejected write's
//! return. Starting T as early as E(T) delays nothing, because all lower fences must have finished
//! by then. A write of unknown outcome that nobody read may serve as the first write of its fence.
//! Otherwise such a write is left out.

use std::collections::BTreeMap;

use super::Fast;
use super::zones::{self, Cluster, Clusters};
use crate::models::register::{RegCall, RegOp, Took};
use crate::ops::Timed;

/// Clusters grouped by token, in order. The key `None` is the initial value.
type ByFence<'a> = BTreeMap<Option<u64>, Vec<&'a Cluster>>;

fn across(groups: &ByFence) -> Result<(), Fast> {
    let mut latest: Option<&Cluster> = None;
    for group in groups.values() {
        if let Some(u) = latest
            && let Some(v) = group.iter().find(|v| v.first < u.last)
        {
            let mut ops = u.witness();
            ops.extend(v.witness());
            let what = format!(
                "fence {} was accepted after the higher fence {}",
                u.fence, v.fence
            );
            return Err(Fast::violated("stale-fence-accepted", what, ops));
        }
        let top = group.iter().copied().max_by_key(|c| c.last);
        if top.map_or(0, |c| c.last) > latest.map_or(0, |c| c.last) {
            latest = top;
        }
    }
    Ok(())
}

/// Returns (token, stamp) pairs sorted by token. The stamp is the earliest at which that token or a
/// higher one can have been the highest, which is the minimum of E over those tokens.
fn earliest(ops: &[Timed<RegOp>], groups: &ByFence, unread: &[usize]) -> Vec<(u64, u64)> {
    let mut optional: BTreeMap<u64, u64> = BTreeMap::new();
    for &w in unread {
        let call = ops[w].call + 1;
        let least = optional.entry(ops[w].op.fence).or_insert(call);
        *least = call.min(*least);
    }
    let mut fences: Vec<u64> = groups
        .keys()
        .copied()
        .flatten()
        .chain(optional.keys().copied())
        .collect();
    fences.sort_unstable();
    fences.dedup();
    let mut lower = groups
        .get(&None)
        .into_iter()
        .flatten()
        .map(|c| c.last)
        .max()
        .unwrap_or(0);
    let mut out = Vec::with_capacity(fences.len());
    for fence in fences {
        let group = groups.get(&Some(fence)).map_or(&[][..], |g| g.as_slice());
        let mut firsts: Vec<u64> = group.iter().map(|c| c.first).collect();
        firsts.sort_unstable();
        let mut start = u64::MAX;
        for c in group {
            let others = if firsts[0] == c.first {
                firsts.get(1)
            } else {
                firsts.first()
            };
            if others.is_none_or(|&f| c.last <= f)
                && let Some(w) = c.write
            {
                start = start.min(ops[w].call + 1);
            }
        }
        if let Some(&call) = optional.get(&fence)
            && firsts.first().is_none_or(|&f| call <= f)
        {
            start = start.min(call);
        }
        out.push((fence, start.max(lower)));
        lower = group.iter().map(|c| c.last).fold(lower, u64::max);
    }
    for i in (1..out.len()).rev() {
        out[i - 1].1 = out[i - 1].1.min(out[i].1);
    }
    out
}

/// Fails if a write was rejected before any higher token can have been accepted.
fn rejections(ops: &[Timed<RegOp>], groups: &ByFence, earliest: &[(u64, u64)]) -> Result<(), Fast> {
    for (i, o) in ops
        .iter()
        .enumerate()
        .filter(|(_, o)| o.op.took == Took::No)
    {
        let above = earliest.partition_point(|e| e.0 <= o.op.fence);
        if earliest.get(above).is_some_and(|e| e.1 < o.ret + 1) {
            continue;
        }
        let mut at = vec![i];
        // Cite the operations that keep the next higher token from being accepted in time.
        let higher = groups
            .range((
                std::ops::Bound::Excluded(Some(o.op.fence)),
                std::ops::Bound::Unbounded,
            ))
            .next();
        at.extend(
            higher
                .into_iter()
                .flat_map(|(_, g)| g.iter().take(3))
                .flat_map(|c| c.witness()),
        );
        let lower = groups
            .range(..=Some(o.op.fence))
            .flat_map(|(_, g)| g)
            .max_by_key(|c| c.last);
        at.extend(lower.into_iter().flat_map(|c| c.witness()));
        let what = format!(
            "a write with fence {} was rejected before any higher fence can have been accepted",
            o.op.fence
        );
        return Err(Fast::violated("false-rejection", what, at));
    }
    Ok(())
}

fn decide(ops: &[Timed<RegOp>], clusters: &Clusters) -> Result<(), Fast> {
    let mut groups: ByFence = BTreeMap::new();
    for c in &clusters.read_or_known {
        groups.entry(c.write.map(|_| c.fence)).or_default().push(c);
    }
    for group in groups.values() {
        zones::ordered(group.iter().copied())?;
    }
    across(&groups)?;
    if ops.iter().any(|o| o.op.took == Took::No) {
        rejections(ops, &groups, &earliest(ops, &groups, &clusters.unread))?;
    }
    Ok(())
}

pub(crate) fn check(ops: &[Timed<RegOp>], initial: u32, raise: bool) -> Fast {
    if raise && ops.iter().any(|o| o.op.call == RegCall::Read) {
        return Fast::Declined("reads that raise the fence need the search");
    }
    match zones::clusters(ops, initial).and_then(|c| decide(ops, &c)) {
        Ok(()) => Fast::Linearizable,
        Err(verdict) => zones::with_cycle(verdict, ops, initial),
    }
}
