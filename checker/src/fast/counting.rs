//! Checks linearizability in near-linear time for a mutex or semaphore without owners, whose state
//! is only the number of permits taken. It lets each operation take effect as late as possible, and
//! the rest of this comment shows why no other order needs to be tried.
//!
//! A *schedule* gives each operation an instant between its call and its return, so the return is
//! the operation's deadline. Let a(t) and r(t) count the acquires and releases that have taken
//! effect by time t. Only these counts matter, because operations of one kind are interchangeable.
//! A history is linearizable if and only if some schedule keeps 0 ≤ a − r ≤ permits at all times.
//!
//! The pointwise minimum of the counts of two valid schedules is valid too. So if any schedule is
//! valid, there is a latest one, in which an operation takes effect only when a return forces it.
//! The checker builds that schedule:
//!
//! - When an operation returns, it takes effect unless it already has.
//! - That is impossible for an acquire of a full lock or a release of a free one. Every schedule
//!   then needs one more operation of the other kind first. The checker takes the pending one with
//!   the earliest deadline. No other choice is better, because they differ only in their deadlines.
//! - If no such operation is pending, no schedule is valid, and the history is not linearizable.
//!
//! An operation with an unknown outcome has no deadline. It is taken last, and only if needed.
//!
//! A "busy" response to an acquire and a response to "held?" are reads of the state. With one
//! permit, a pending read is satisfied as soon as the state is the one that it saw. If the read
//! returns before that, it forces one acquire or release. With more permits, a read does not
//! determine how many operations it forces, so the general checker in `search/` decides instead.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Fast, Finding};
use crate::models::lock_ops::{Answer, LockCall, LockOp};
use crate::ops::{NEVER, Timed};

type Pending = BinaryHeap<Reverse<(u64, usize)>>;

struct Sweep<'a> {
    ops: &'a [Timed<LockOp>],
    permits: u32,
    taken: u32,
    acquires: Pending,
    releases: Pending,
    done: Vec<bool>,
    /// The unsatisfied pending reads that wait for a full lock. `free` has those that wait for a
    /// free one.
    full: Vec<usize>,
    free: Vec<usize>,
}

impl Sweep<'_> {
    fn see(&mut self) {
        let waiting = if self.taken == self.permits {
            &mut self.full
        } else {
            &mut self.free
        };
        for i in waiting.drain(..) {
            self.done[i] = true;
        }
    }

    fn apply(&mut self, i: usize) {
        self.done[i] = true;
        match self.ops[i].op.call {
            LockCall::Acquire => self.taken += 1,
            _ => self.taken -= 1,
        }
        self.see();
    }

    /// Linearizes the pending operation of one kind that is due first.
    fn force(&mut self, acquire: bool) -> bool {
        let heap = if acquire {
            &mut self.acquires
        } else {
            &mut self.releases
        };
        while let Some(Reverse((_, i))) = heap.pop() {
            if !self.done[i] {
                self.apply(i);
                return true;
            }
        }
        false
    }

    fn call(&mut self, i: usize) {
        let o = &self.ops[i];
        match (o.op.call, o.op.answer) {
            (LockCall::Acquire, Answer::No) | (LockCall::Held, Answer::Yes) => {
                self.full.push(i);
                if self.taken == self.permits {
                    self.see();
                }
            }
            (LockCall::Held, _) => {
                self.free.push(i);
                if self.taken != self.permits {
                    self.see();
                }
            }
            (LockCall::Acquire, _) => self.acquires.push(Reverse((o.ret, i))),
            (LockCall::Release, _) => self.releases.push(Reverse((o.ret, i))),
            // Renewals matter only for leased locks, which use the fenced checker.
            (LockCall::Renew, _) => self.done[i] = true,
        }
    }

    /// Handles the return of operation `i`. Returns false if it cannot have taken effect by then.
    fn ret(&mut self, i: usize) -> bool {
        if self.done[i] {
            return true;
        }
        let o = &self.ops[i].op;
        let (acquire, read) = (
            o.call == LockCall::Acquire,
            o.call == LockCall::Held || o.answer == Answer::No,
        );
        if read {
            let want_full = self.taken != self.permits;
            return self.force(want_full);
        }
        let blocked = if acquire {
            self.taken == self.permits
        } else {
            self.taken == 0
        };
        if blocked && !self.force(!acquire) {
            return false;
        }
        if !self.done[i] {
            self.apply(i);
        }
        true
    }
}

/// Reports that the sweep got stuck at operation `i`, citing all operations called before its
/// return.
fn stuck(ops: &[Timed<LockOp>], i: usize) -> Finding {
    let at = ops[i].ret;
    let what = match (ops[i].op.call, ops[i].op.answer) {
        (LockCall::Acquire, Answer::Yes) => {
            "an acquire was granted, but no release can have made room for it"
        }
        (LockCall::Release, _) => "a release succeeded, but no acquire can have come before it",
        (LockCall::Held, Answer::No) => "the lock was seen free, but no release can have freed it",
        _ => "the lock was seen held, but no acquire can have taken it",
    };
    Finding {
        class: "blocked-operation",
        summary: what.to_string(),
        ops: (0..ops.len()).filter(|&j| ops[j].call < at).collect(),
        cycle: Vec::new(),
    }
}

pub(crate) fn check(ops: &[Timed<LockOp>], permits: u32) -> Fast {
    let read = |o: &Timed<LockOp>| o.op.call == LockCall::Held || o.op.answer == Answer::No;
    if permits > 1 && ops.iter().any(read) {
        return Fast::Declined("busy and held answers of a semaphore need the search");
    }
    let mut returns: Vec<(u64, u32)> = ops
        .iter()
        .enumerate()
        .filter(|(_, o)| o.ret != NEVER)
        .map(|(i, o)| (o.ret, i as u32))
        .collect();
    if !returns.is_sorted() {
        returns.sort_unstable();
    }
    let mut sweep = Sweep {
        ops,
        permits,
        taken: 0,
        acquires: Pending::new(),
        releases: Pending::new(),
        done: vec![false; ops.len()],
        full: Vec::new(),
        free: Vec::new(),
    };
    let mut next = 0;
    for (at, i) in returns {
        while next < ops.len() && ops[next].call < at {
            sweep.call(next);
            next += 1;
        }
        if !sweep.ret(i as usize) {
            return Fast::Violated(stuck(ops, i as usize));
        }
    }
    Fast::Linearizable
}
