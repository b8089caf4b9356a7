//! Checks linearizability in near-linear time for a mutex whose grants carry fencing tokens. In the
//! *strict* model only a release ends a grant. With leases, a grant may also expire at any time.
//!
//! Tokens increase with each grant, so they fix a total order of the known grants. Operations can
//! be linearized in a given order iff none returned before one of its predecessors was called. One
//! pass checks that, by keeping the latest call time so far. The predecessors of a grant are:
//!
//! - In the strict model, all grants with lower tokens, and their releases. No grant may therefore
//!   follow an unreleased one.
//! - With leases, all grants with lower tokens, but only their successful releases. A release may
//!   return "not held" at any time, unless a later successful release shows that the same grant was
//!   still held.
//!
//! A *ghost* is a grant whose acquire has an unknown outcome, but whose successful release proves
//! that it was made (see `sessions`). It uses a token that no client saw, so it must lie in a *gap*
//! in the known tokens. The gap between neighbouring grants k and k+1 has fence(k+1) − fence(k) − 1
//! unused tokens. A ghost in that gap takes effect after everything up to grant k was called, and
//! before anything from grant k+1 on returned.
//!
//! Both time bounds increase with k, so the gaps that a ghost can use are consecutive. The gaps are
//! filled in order, and each gives its tokens to the ghosts whose last usable gap comes soonest.
//! This finds a token for every ghost if that is possible (Glover 1967). If it puts two ghosts in
//! an order that contradicts real time, they can be swapped, because both gaps then suit both
//! ghosts. A ghost takes the lowest token left, which allows the most orders.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::sessions::{self, Ghost, Hold, Holds, Rules};
use super::{Fast, Finding, cores};
use crate::models::lock_ops::{Answer, LockCall, LockOp};
use crate::ops::{NEVER, Timed};

fn fence(ops: &[Timed<LockOp>], h: &Hold) -> u64 {
    ops[h.acquire].op.fence.unwrap_or(0)
}

fn pair(ops: &[Timed<LockOp>], earlier: &Hold, later: &Hold, leased: bool) -> Fast {
    let (fa, fb) = (fence(ops, earlier), fence(ops, later));
    let mut at = vec![earlier.acquire, later.acquire];
    at.extend(earlier.release);
    if fa == fb {
        return Fast::violated(
            "same-fence",
            format!("token {fa} was given to two grants"),
            at,
        );
    }
    if ops[later.acquire].ret < ops[earlier.acquire].call {
        let what = format!(
            "token {fb} was granted before the grant with the lower token {fa} was requested"
        );
        return Fast::violated("inverted-pair", what, vec![earlier.acquire, later.acquire]);
    }
    at.extend(later.release);
    // A lease may expire at any time, so only the result of the release contradicts the grant.
    let what = if leased {
        format!(
            "the release of token {fa} reported that the lock was still held, although token {fb} had already been granted"
        )
    } else {
        format!("token {fb} was granted before the grant with token {fa} was released")
    };
    Fast::violated("overlapping-holds", what, at)
}

/// Checks that the holds can be linearized in token order. Returns, for each hold, the latest call
/// that must precede the next one.
fn in_order(ops: &[Timed<LockOp>], holds: &[Hold], leased: bool) -> Result<Vec<u64>, Fast> {
    let mut precede = Vec::with_capacity(holds.len());
    let (mut max, mut who) = (0, 0);
    for (k, h) in holds.iter().enumerate() {
        if k > 0 && fence(ops, &holds[k - 1]) == fence(ops, h) {
            return Err(pair(ops, &holds[k - 1], h, leased));
        }
        if k > 0 && ops[h.acquire].ret < max {
            return Err(pair(ops, &holds[who], h, leased));
        }
        // For a point as for any hold, this is the later call of its acquire and its release.
        let last = if leased && h.release.is_none() {
            ops[h.acquire].call
        } else {
            h.end
        };
        if k == 0 || last > max {
            (max, who) = (last, k);
        }
        precede.push(max);
    }
    Ok(precede)
}

/// Gives each ghost (a grant of unknown outcome) an unused token in a gap between the holds'
/// tokens. Gap k lies before hold k, and the last gap lies after all holds.
fn place(ops: &[Timed<LockOp>], holds: &[Hold], precede: &[u64], ghosts: &[Ghost]) -> Fast {
    let n = holds.len();
    // A ghost in gap k must take effect before any acquire from k on has returned.
    let mut until = vec![u64::MAX; n + 1];
    for k in (0..n).rev() {
        until[k] = until[k + 1].min(ops[holds[k].acquire].ret);
    }
    let mut waiting: Vec<(usize, usize, usize)> = Vec::with_capacity(ghosts.len());
    for (g, ghost) in ghosts.iter().enumerate() {
        let first = until.partition_point(|&u| u <= ghost.from);
        let last = precede.partition_point(|&p| p < ghost.to);
        if first > last {
            return cores::no_room(holds, ghost);
        }
        waiting.push((first, last, g));
    }
    waiting.sort_unstable();
    let mut heap: BinaryHeap<Reverse<(usize, usize)>> = BinaryHeap::new();
    let (mut next, mut k) = (0, 0);
    loop {
        if heap.is_empty() {
            match waiting.get(next) {
                None => return Fast::Linearizable,
                Some(w) => k = k.max(w.0),
            }
        }
        while next < waiting.len() && waiting[next].0 <= k {
            heap.push(Reverse((waiting[next].1, next)));
            next += 1;
        }
        let mut room = match (k.checked_sub(1), holds.get(k)) {
            (None, None) => u64::MAX,
            // The last gap ends at the largest 64-bit token.
            (Some(b), None) => u64::MAX - fence(ops, &holds[b]),
            (None, Some(h)) => fence(ops, h),
            (Some(b), Some(h)) => fence(ops, h) - fence(ops, &holds[b]) - 1,
        };
        while room > 0 && heap.pop().is_some() {
            room -= 1;
        }
        if let Some(&Reverse((last, _))) = heap.peek()
            && last <= k
        {
            return crowded(holds, ghosts, &waiting, last);
        }
        k += 1;
    }
}

/// Reports that the gaps up to `last` have fewer unused tokens than the ghosts that must lie in
/// them.
fn crowded(
    holds: &[Hold],
    ghosts: &[Ghost],
    waiting: &[(usize, usize, usize)],
    last: usize,
) -> Fast {
    let inside = || waiting.iter().filter(|w| w.1 <= last);
    let first = inside().map(|w| w.0).min().unwrap_or(0);
    let mut at: Vec<usize> = inside()
        .flat_map(|w| [ghosts[w.2].acquire, ghosts[w.2].release])
        .collect();
    for h in &holds[first.saturating_sub(1)..holds.len().min(last + 1)] {
        at.push(h.acquire);
        at.extend(h.release);
    }
    let what = "releases prove unknown grants for which the grants around them leave no fence";
    Fast::violated("ghost-without-fence", what, at)
}

/// Whether all releases name a token (true) or none does (false). A mix returns `None`, and needs
/// the search.
fn by_fence(ops: &[Timed<LockOp>]) -> Option<bool> {
    let mut releases = ops
        .iter()
        .filter(|o| o.op.call == LockCall::Release)
        .map(|o| o.op.fence.is_some());
    let first = releases.next().unwrap_or(false);
    releases.all(|f| f == first).then_some(first)
}

/// Sorts the holds by token and decides. The re-entrant checker also uses this for its outermost
/// holds.
pub(crate) fn finish(ops: &[Timed<LockOp>], found: &mut Holds, leased: bool) -> Fast {
    found
        .holds
        .sort_unstable_by_key(|h| (fence(ops, h), h.start));
    let precede = match in_order(ops, &found.holds, leased) {
        Ok(p) => p,
        Err(verdict) => return verdict,
    };
    let placed = place(ops, &found.holds, &precede, &found.ghosts);
    if placed != Fast::Linearizable || leased {
        return placed;
    }
    if !found.free.is_empty() {
        return Fast::Declined("`free` answers of a fenced lock need the search");
    }
    cores::busy(ops, found)
}

/// Checks a history with renewals. A successful renewal needs its hold's lease, so it lies between
/// that grant and the next. It therefore counts towards the latest call that must precede the next
/// grant.
fn renewed(ops: &[Timed<LockOp>]) -> Fast {
    let renew = |o: &Timed<LockOp>| o.op.call == LockCall::Renew;
    let at: Vec<usize> = (0..ops.len())
        .filter(|&i| ops[i].op.call != LockCall::Renew)
        .collect();
    let plain: Vec<Timed<LockOp>> = at.iter().map(|&i| ops[i].clone()).collect();
    match check(&plain, true) {
        Fast::Linearizable => {}
        Fast::Violated(f) => {
            return Fast::Violated(Finding {
                ops: f.ops.iter().map(|&i| at[i]).collect(),
                ..f
            });
        }
        declined => return declined,
    }
    if ops.iter().any(|o| renew(o) && o.op.answer == Answer::No) {
        return Fast::Declined("renewals that were refused need the search");
    }
    if plain.iter().any(|o| o.is_optional()) {
        return Fast::Declined("renewals beside unknown outcomes need the search");
    }
    renewals(ops)
}

/// Checks the renewals, given that the rest is linearizable and every outcome is known. Each
/// release was then called after its grant returned, so it is late enough if that grant is.
fn renewals(ops: &[Timed<LockOp>]) -> Fast {
    // Each grant as (token, position, call stamp), sorted by token.
    let mut holds: Vec<(u64, usize, u64)> = Vec::new();
    for (i, o) in ops.iter().enumerate() {
        if let (LockCall::Acquire, Answer::Yes, Some(f)) = (o.op.call, o.op.answer, o.op.fence) {
            holds.push((f, i, o.call));
        }
    }
    holds.sort_unstable();
    let find = |f: u64| holds.binary_search_by_key(&f, |h| h.0).ok();
    let mut needs: Vec<(u64, usize)> = holds.iter().map(|h| (h.2, h.1)).collect();
    let mut until = vec![(NEVER, 0); holds.len()];
    for (i, o) in ops.iter().enumerate() {
        if o.op.call != LockCall::Release || o.op.answer != Answer::Yes {
            continue;
        }
        let Some(k) = o.op.fence.and_then(find) else {
            return Fast::Declined("releases that name no fence beside renewals need the search");
        };
        until[k] = until[k].min((o.ret, i));
        needs[k] = needs[k].max((o.call, i));
    }
    let mut granted: Vec<(usize, usize)> = Vec::new();
    for (i, o) in ops.iter().enumerate() {
        if o.op.call != LockCall::Renew {
            continue;
        }
        let k = o.op.fence.and_then(find);
        match (o.op.answer, k) {
            (Answer::Yes, Some(k)) if ops[holds[k].1].op.owner == o.op.owner => {
                needs[k] = needs[k].max((o.call, i));
                granted.push((k, i));
            }
            _ => return Fast::Declined("renewals of leases that nobody was seen to be granted"),
        }
    }
    let (mut max, mut who) = (0, 0);
    let mut precede = Vec::with_capacity(holds.len());
    for (k, h) in holds.iter().enumerate() {
        if ops[h.1].ret < max {
            return outlived(ops, who, h.1);
        }
        if h.2 > max {
            (max, who) = (h.2, h.1);
        }
        precede.push((max, who));
        if needs[k].0 > max {
            (max, who) = needs[k];
        }
    }
    for (k, i) in granted {
        let (before, first) = precede[k];
        if ops[i].ret < before {
            return outlived(ops, first, i);
        }
        if ops[i].call > until[k].0 {
            return outlived(ops, i, until[k].1);
        }
    }
    denials(ops, |f| find(f).map(|k| needs[k].0))
}

/// Checks the releases that returned "not held", which means that the lease had expired. That is
/// consistent if the release can follow the last call that needs the lease with its token.
fn denials(ops: &[Timed<LockOp>], needed: impl Fn(u64) -> Option<u64>) -> Fast {
    let denied = |o: &&Timed<LockOp>| (o.op.call, o.op.answer) == (LockCall::Release, Answer::No);
    let early = |o: &Timed<LockOp>| o.op.fence.is_none_or(|f| Some(o.ret) < needed(f));
    match ops.iter().filter(denied).any(early) {
        true => Fast::Declined("`not held` answers before renewals need the search"),
        false => Fast::Linearizable,
    }
}

fn outlived(ops: &[Timed<LockOp>], needed: usize, other: usize) -> Fast {
    let what = match ops[needed].op.call {
        LockCall::Renew => "a renewal succeeded after its hold was over",
        _ => "a renewal succeeded that its hold does not explain",
    };
    Fast::violated("renewed-after-its-end", what, vec![needed, other])
}

pub(crate) fn check(ops: &[Timed<LockOp>], leased: bool) -> Fast {
    if ops.iter().any(|o| o.op.call == LockCall::Renew) {
        return renewed(ops);
    }
    let Some(by_fence) = by_fence(ops) else {
        return Fast::Declined("some releases name a fence and some do not");
    };
    let rules = Rules { leased, by_fence };
    match sessions::decide(ops, rules, |found| finish(ops, found, leased)) {
        Fast::Violated(f)
            if by_fence && f.class == "release-without-grant" && may_be_ghost(ops, &f.ops) =>
        {
            Fast::Declined("a release names a fence that only an unknown acquire can have got")
        }
        verdict => verdict,
    }
}

/// Whether an unknown acquire of the same owner may explain a release.
fn may_be_ghost(ops: &[Timed<LockOp>], at: &[usize]) -> bool {
    at.iter().any(|&i| {
        let unknown =
            |o: &Timed<LockOp>| o.op.call == LockCall::Acquire && o.op.answer == Answer::Unknown;
        ops.iter()
            .any(|o| unknown(o) && o.op.owner == ops[i].op.owner)
    })
}
