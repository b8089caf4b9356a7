//! Pairs each owner's acquires with its releases, to find the periods in which it held the lock
//! (its *holds*). The near-linear linearizability checkers for locks with owners work on these
//! holds. Below, the "ok" of a call is its successful response.
//!
//! An owner's grants and successful releases are sequential, so their order shows which release
//! ended which grant. The *core* of a hold is the part that is certain: from the ok of its acquire
//! to the invocation of its release. A hold can always shrink to its core, and no further. Calls of
//! unknown outcome are used only if the known ones need them:
//! - Two grants in a row need an unknown release between them, and the core ends at its invocation.
//!   The earliest such release allows the most orders.
//! - A release without a grant needs an earlier unknown acquire. This *ghost* hold can be
//!   arbitrarily short, and only has to lie in the release's interval.
//! - An unreleased grant ends at the invocation of an unknown release, or never if there is none.
//! - Any other unknown acquire is left out, because it would only use up capacity.
//!
//! If an unknown release was called before the ok of the grant that it ended, the core is empty.
//! Such a hold is a *point*: some instant of its acquire after the release was called.
//!
//! The calls of an owner may have several legal interpretations. An unknown acquire and an unknown
//! release could together split one of its holds in two. Such a hold is first treated as whole, and
//! then as split if another hold begins inside it. Other interpretations are not tried. If an
//! owner's successful calls overlap, their order is unknown, so that owner's holds are left out.
//!
//! [`decide`] accepts a result only if no other interpretation could change it. One legal order is
//! enough to pass, unless an owner was left out. A violation must rest on holds that are certain.
//! In all other cases, the general linearizability search (`search/`) decides.

use std::collections::VecDeque;

use hashbrown::HashSet;

use super::Fast;
use crate::models::lock_ops::{Answer, LockCall, LockOp};
use crate::ops::{NEVER, Timed};

/// A period in which an owner provably held the lock.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Hold {
    pub acquire: usize,
    /// The release that ends the hold, whose outcome may be unknown.
    pub release: Option<usize>,
    /// The hold's core runs from stamp `start` to stamp `end`. For a point, `end` is before
    /// `start`.
    pub start: u64,
    pub end: u64,
    /// Latest stamp to which the hold can last.
    pub latest: u64,
}

impl Hold {
    /// Reports that the owner's release `i` returned "not held" during this hold.
    pub(crate) fn denied(&self, i: usize) -> Fast {
        let mut ops = vec![self.acquire, i];
        ops.extend(self.release);
        let what = "a release returned `not held` while its owner held the lock";
        Fast::violated("denied-owner", what, ops)
    }
}

impl Hold {
    /// Whether the core is empty. The hold may then last a single instant, anywhere between `end`
    /// (the latest call that needs it) and `start` (the response to its acquire).
    pub(crate) fn is_point(&self) -> bool {
        self.end < self.start
    }
}

/// A grant of unknown outcome that a release proves. It happened at some instant between `from` and
/// `to`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Ghost {
    pub acquire: usize,
    pub release: usize,
    pub from: u64,
    pub to: u64,
}

#[derive(Default, Debug)]
pub(crate) struct Holds {
    pub holds: Vec<Hold>,
    pub ghosts: Vec<Ghost>,
    /// The "busy" acquires and "is held" reads. `free` has the "is free" reads.
    pub held: Vec<usize>,
    pub free: Vec<usize>,
    /// The releases that returned "not held".
    pub denied: Vec<usize>,
    /// The earliest call of an unknown acquire that no hold needed.
    pub spare: Option<u64>,
    /// The releases of holds that could be split in two. `unsure` has their owners.
    choices: Set<usize>,
    unsure: Set<u32>,
    /// The reason why some owners were left out, if any were.
    left_out: Option<&'static str>,
}

type Set<T> = HashSet<T, foldhash::fast::FixedState>;

const CUT: &str = "an unknown acquire and an unknown release could cut a hold in two";

impl Holds {
    /// Returns the verdict if it is true for every interpretation of the calls, and otherwise
    /// declines. A violation that rests on certain holds stands whatever other owners did. A pass,
    /// or the claim that nobody held the lock, depends on every owner.
    pub(crate) fn settle(&self, ops: &[Timed<LockOp>], verdict: Fast) -> Fast {
        let other = self.left_out.or((!self.unsure.is_empty()).then_some(CUT));
        match (verdict, other) {
            (Fast::Violated(f), Some(why)) => {
                let unsure = f
                    .ops
                    .iter()
                    .any(|&i| self.unsure.contains(&ops[i].op.owner));
                match unsure || f.class == "busy-while-free" {
                    true => Fast::Declined(why),
                    false => Fast::Violated(f),
                }
            }
            (Fast::Linearizable, _) => match self.left_out {
                Some(why) => Fast::Declined(why),
                None => Fast::Linearizable,
            },
            (verdict, _) => verdict,
        }
    }

    /// Finds the holds that could be split and that contain a ghost or the start of another hold.
    /// Returns their releases.
    fn crossed(&self) -> Set<usize> {
        let holds = self.holds.iter().map(|h| (h.start, h.start));
        let ghosts = self.ghosts.iter().map(|g| (g.from, g.to));
        let mut all: Vec<(u64, u64)> = holds.chain(ghosts).collect();
        all.sort_unstable();
        // For each entry, find the earliest end among those that begin at or after it.
        for i in (1..all.len()).rev() {
            all[i - 1].1 = all[i - 1].1.min(all[i].1);
        }
        let inside = |h: &&Hold| {
            let next = all.partition_point(|s| s.0 <= h.start);
            all.get(next).is_some_and(|s| s.1 < h.end)
        };
        let chosen = |h: &Hold| h.release.filter(|r| self.choices.contains(r));
        let crossed = self.holds.iter().filter(inside);
        crossed.filter_map(chosen).collect()
    }
}

/// Pairs the calls into holds and passes them to `judge`, retrying with split holds if necessary.
pub(crate) fn decide(
    ops: &[Timed<LockOp>],
    rules: Rules,
    judge: impl Fn(&mut Holds) -> Fast,
) -> Fast {
    let mut cut = Set::default();
    for round in 0.. {
        let mut found = match read(ops, rules, &cut) {
            Ok(found) => found,
            Err(verdict) => return verdict,
        };
        let crossed = match found.choices.is_empty() || round == ROUNDS {
            true => Set::default(),
            false => found.crossed(),
        };
        let verdict = judge(&mut found);
        match found.settle(ops, verdict) {
            Fast::Declined(CUT) if !crossed.is_subset(&cut) => cut.extend(crossed),
            settled => return settled,
        }
    }
    Fast::Declined(CUT)
}

/// The number of further interpretations to try, each with more holds split.
const ROUNDS: u32 = 8;

/// The rules for pairing an owner's calls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// Whether leases can expire. A grant may then follow a grant, and a hold provably lasts only
    /// until a release that found it held.
    pub leased: bool,
    /// Whether each release names the token of its grant.
    pub by_fence: bool,
}

struct Walk<'a> {
    ops: &'a [Timed<LockOp>],
    rules: Rules,
    /// The releases whose holds are treated as split.
    cut: &'a Set<usize>,
    out: Holds,
    /// This owner's acquires of unknown outcome that no hold has used yet, in order of call.
    /// `releases` has the same for its releases.
    acquires: VecDeque<usize>,
    releases: VecDeque<usize>,
    open: Option<usize>,
    first_hold: usize,
}

type Step = Result<(), Fast>;

impl Walk<'_> {
    fn take(list: &mut VecDeque<usize>, ops: &[Timed<LockOp>], before: u64) -> Option<usize> {
        let first = *list.front()?;
        (ops[first].call < before).then(|| list.pop_front())?
    }

    fn close(&mut self, acquire: usize, release: Option<usize>) -> Step {
        let Timed {
            call, ret: start, ..
        } = self.ops[acquire];
        let (end, latest) = match release {
            Some(r) => (self.ops[r].call.max(call), self.ops[r].ret),
            None if self.rules.leased => (start, NEVER),
            None => (NEVER, NEVER),
        };
        self.out.holds.push(Hold {
            acquire,
            release,
            start,
            end,
            latest,
        });
        Ok(())
    }

    fn structural(&mut self, i: usize) -> Step {
        if self.ops[i].op.call == LockCall::Acquire {
            self.granted(i)
        } else {
            self.released(i)
        }
    }

    fn granted(&mut self, i: usize) -> Step {
        if let Some(before) = self.open.replace(i) {
            if self.rules.leased {
                return self.close(before, None);
            }
            let Some(r) = Self::take(&mut self.releases, self.ops, self.ops[i].ret) else {
                let what = "one owner was granted the lock twice with no release between";
                return Err(Fast::violated("granted-twice", what, vec![before, i]));
            };
            return self.close(before, Some(r));
        }
        Ok(())
    }

    fn released(&mut self, i: usize) -> Step {
        let ret = self.ops[i].ret;
        let pending =
            |list: &VecDeque<usize>| list.front().is_some_and(|&u| self.ops[u].call < ret);
        if let Some(acquire) = self.open {
            if pending(&self.acquires) && (self.rules.leased || pending(&self.releases)) {
                self.out.unsure.insert(self.ops[i].op.owner);
                self.out.choices.insert(i);
                if self.cut.contains(&i) {
                    self.open = None;
                    let end = match self.rules.leased {
                        true => None,
                        false => self.releases.pop_front(),
                    };
                    self.close(acquire, end)?;
                    return self.ghost(i);
                }
            }
            self.open = None;
            return self.close(acquire, Some(i));
        }
        let weight = |&&u: &&usize| {
            self.ops[u].call < ret && self.ops[u].op.weight != self.ops[self.acquires[0]].op.weight
        };
        if self.acquires.iter().find(weight).is_some() {
            return Err(Fast::Declined(
                "unknown acquires of different weight could explain one release",
            ));
        }
        self.ghost(i)
    }

    /// Records a ghost for a release that no known grant explains.
    fn ghost(&mut self, i: usize) -> Step {
        let ret = self.ops[i].ret;
        match Self::take(&mut self.acquires, self.ops, ret) {
            Some(u) => {
                let from = self.ops[u].call.max(self.ops[i].call);
                self.out.ghosts.push(Ghost {
                    acquire: u,
                    release: i,
                    from,
                    to: ret,
                });
                Ok(())
            }
            None => {
                let what =
                    "a release found the lock held by an owner to whom it cannot have been granted";
                Err(Fast::violated("release-without-grant", what, vec![i]))
            }
        }
    }

    fn end(&mut self) -> Step {
        if let Some(acquire) = self.open.take() {
            let release = match self.rules.leased {
                true => None,
                false => self.releases.pop_front(),
            };
            self.close(acquire, release)?;
        }
        let spare = self.acquires.front().map(|&u| self.ops[u].call);
        self.out.spare = [self.out.spare, spare].into_iter().flatten().min();
        Ok(())
    }

    /// Checks that no "not held" release lies entirely inside one of the owner's cores.
    fn denied(&mut self, denied: &[usize]) -> Step {
        let holds = &self.out.holds[self.first_hold..];
        for &i in denied {
            let o = &self.ops[i];
            let at = holds.partition_point(|h| h.start < o.call);
            if at == 0 {
                continue;
            }
            let h = holds[at - 1];
            if o.ret < h.end && !(self.rules.leased && h.release.is_none()) {
                return Err(h.denied(i));
            }
        }
        self.out.denied.extend_from_slice(denied);
        Ok(())
    }

    fn owner(&mut self, calls: &[usize]) -> Step {
        self.open = None;
        self.first_hold = self.out.holds.len();
        self.acquires.clear();
        self.releases.clear();
        let mut denied = Vec::new();
        for &i in calls {
            let o = &self.ops[i];
            match (o.op.call, o.op.answer) {
                (LockCall::Acquire, Answer::Unknown) => self.acquires.push_back(i),
                (LockCall::Release, Answer::Unknown) => self.releases.push_back(i),
                _ => {}
            }
        }
        let mut last_ret = 0;
        for &i in calls
            .iter()
            .filter(|&&i| self.ops[i].op.answer == Answer::Yes)
        {
            if self.ops[i].call < last_ret {
                return Err(Fast::Declined("calls of one owner overlap"));
            }
            last_ret = self.ops[i].ret;
        }
        for &i in calls {
            let o = &self.ops[i];
            match (o.op.call, o.op.answer) {
                (LockCall::Acquire, Answer::No) => self.out.held.push(i),
                (LockCall::Release, Answer::No) => denied.push(i),
                (LockCall::Acquire | LockCall::Release, Answer::Yes) => self.structural(i)?,
                _ => {}
            }
        }
        self.end()?;
        self.denied(&denied)
    }
}

/// The key by which calls are grouped: the owner, and the token if releases name one.
fn identity(o: &LockOp, by_fence: bool) -> (u32, Option<u64>) {
    (o.owner, if by_fence { o.fence } else { None })
}

/// The positions of the acquires and releases, sorted by identity and then by call.
fn grouped(ops: &[Timed<LockOp>], by_fence: bool) -> Vec<usize> {
    let mut order: Vec<usize> = (0..ops.len())
        .filter(|&i| ops[i].op.call != LockCall::Held)
        .collect();
    order.sort_by_key(|&i| identity(&ops[i].op, by_fence));
    order
}

/// Pairs the calls of every owner. `Err` holds a violation, or the reason for declining.
fn read(ops: &[Timed<LockOp>], rules: Rules, cut: &Set<usize>) -> Result<Holds, Fast> {
    let order = grouped(ops, rules.by_fence);
    let mut walk = Walk {
        ops,
        rules,
        cut,
        out: Holds::default(),
        acquires: VecDeque::new(),
        releases: VecDeque::new(),
        open: None,
        first_hold: 0,
    };
    for calls in order.chunk_by(|&a, &b| {
        identity(&ops[a].op, rules.by_fence) == identity(&ops[b].op, rules.by_fence)
    }) {
        let (holds, ghosts) = (walk.out.holds.len(), walk.out.ghosts.len());
        let why = match walk.owner(calls) {
            Ok(()) => continue,
            Err(Fast::Declined(why)) => why,
            Err(_) if walk.out.unsure.contains(&ops[calls[0]].op.owner) => CUT,
            Err(verdict) => return Err(verdict),
        };
        walk.out.left_out = walk.out.left_out.or(Some(why));
        walk.out.holds.truncate(holds);
        walk.out.ghosts.truncate(ghosts);
    }
    for (i, o) in ops.iter().enumerate() {
        match (o.op.call, o.op.answer) {
            (LockCall::Held, Answer::Yes) => walk.out.held.push(i),
            (LockCall::Held, Answer::No) => walk.out.free.push(i),
            _ => {}
        }
    }
    Ok(walk.out)
}
