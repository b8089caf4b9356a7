//! Locates the point at which a history stops being linearizable, for the report of a violation. It
//! runs one of the near-linear checkers on prefixes of the history to find the longest legal one.
//!
//! Each prefix ends at the return of an operation, and the operations that are still pending there
//! get an unknown outcome. Linearizability is prefix-closed (Guerraoui & Ruppert 2014), so
//! bisection finds the first return whose prefix is illegal.
//!
//! To get a first guess, the search runs on only the operations that the checker cited for the
//! violation. That guess is usually right, and then only two prefixes of the full history are
//! checked.

use super::{Fast, Finding};
use crate::models::collections::QueueOp;
use crate::models::lock_ops::{Answer, LockCall, LockOp};
use crate::models::register::{RegCall, RegOp, Took};
use crate::ops::{NEVER, Timed};

/// An operation that can be reverted to its state before the response.
pub(crate) trait Pending: Clone {
    /// Returns the operation with an unknown outcome, or `None` if no other operation can depend on
    /// its effect.
    fn pending(&self) -> Option<Self>;
}

impl Pending for RegOp {
    fn pending(&self) -> Option<Self> {
        let took = Took::Unknown;
        (self.call != RegCall::Read && self.took != Took::No).then_some(RegOp { took, ..*self })
    }
}

impl Pending for LockOp {
    fn pending(&self) -> Option<Self> {
        let fence = match (self.call, self.answer) {
            (LockCall::Held | LockCall::Renew, _) | (_, Answer::No) => return None,
            (LockCall::Acquire, _) => None,
            (LockCall::Release, _) => self.fence,
        };
        Some(LockOp {
            fence,
            answer: Answer::Unknown,
            ..*self
        })
    }
}

impl Pending for QueueOp {
    fn pending(&self) -> Option<Self> {
        match self {
            QueueOp::Enqueue(_) => Some(self.clone()),
            QueueOp::Dequeue(None) => None,
            QueueOp::Dequeue(Some(_)) | QueueOp::DequeueUnknown => Some(QueueOp::DequeueUnknown),
        }
    }
}

/// A near-linear checker.
pub(crate) trait NearLinear<O>: Sync {
    fn check(&self, ops: &[Timed<O>]) -> Fast;

    /// Finds the first return that no order explains, in a history for which the checker reported
    /// `found`. Returns `None` if the checker declines a prefix, or if `go_on` returns false.
    fn stuck(&self, ops: &[Timed<O>], found: &Finding, go_on: &dyn Fn() -> bool) -> Option<u64>;
}

impl<O: Pending, F: Fn(&[Timed<O>]) -> Fast + Sync> NearLinear<O> for F {
    fn check(&self, ops: &[Timed<O>]) -> Fast {
        self(ops)
    }

    fn stuck(&self, ops: &[Timed<O>], found: &Finding, go_on: &dyn Fn() -> bool) -> Option<u64> {
        let mut at = found.ops.clone();
        at.sort_unstable();
        at.dedup();
        let evidence: Vec<_> = at.into_iter().map(|i| ops[i].clone()).collect();
        let guess = first_violated(self, &evidence, NEVER, go_on);
        first_violated(self, ops, guess.unwrap_or(NEVER), go_on)
    }
}

/// The history as it stood just after `stamp`.
pub(super) fn cut<O: Pending>(ops: &[Timed<O>], stamp: u64) -> Vec<Timed<O>> {
    let as_then = |o: &Timed<O>| match o.ret <= stamp {
        true => Some(o.clone()),
        false => o.op.pending().map(|op| Timed {
            ret: NEVER,
            op,
            ..*o
        }),
    };
    let called = ops.partition_point(|o| o.call <= stamp);
    let mut cut = Vec::with_capacity(called);
    cut.extend(ops[..called].iter().filter_map(as_then));
    cut
}

/// Finds the first illegal prefix of a violated history, which must be sorted by call. It steps
/// away from `guess` in doubling strides until it passes the answer, and then bisects.
fn first_violated<O: Pending>(
    checker: &dyn NearLinear<O>,
    ops: &[Timed<O>],
    guess: u64,
    go_on: &dyn Fn() -> bool,
) -> Option<u64> {
    let mut returns: Vec<u64> = ops.iter().map(|o| o.ret).filter(|&r| r != NEVER).collect();
    returns.sort_unstable();
    // The prefixes before `good` are linearizable, and the one at `bad` is not.
    let (mut good, mut bad) = (0, returns.len().checked_sub(1)?);
    let guessed = returns.partition_point(|&r| r < guess);
    let (mut at, mut step) = (guessed.min(bad.saturating_sub(1)), 1_usize);
    while good < bad {
        if !(good..bad).contains(&at) {
            at = good.midpoint(bad);
        }
        match go_on().then(|| checker.check(&cut(ops, returns[at])))? {
            Fast::Linearizable => (good, at) = (at + 1, at.saturating_add(step)),
            Fast::Violated(_) => (bad, at) = (at, at.checked_sub(step).unwrap_or(usize::MAX)),
            Fast::Declined(_) => return None,
        }
        step = step.saturating_mul(2);
    }
    Some(returns[bad])
}
