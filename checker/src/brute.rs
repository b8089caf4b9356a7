//! A brute-force linearizability checker that tries every order of the operations, as an oracle for
//! tests. It is practical for about a dozen operations.
//!
//! It shares no code with the real checkers in `fast/` and `search/`. Tests compare their verdicts
//! with its verdict, and use it to confirm that a counterexample is illegal on its own.

use std::collections::HashSet;
use std::hash::Hash;

use crate::{Model, Timed};

/// The interval of an operation. `ret` is `None` if its outcome is unknown.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub call: u64,
    pub ret: Option<u64>,
}

/// Returns every state in which a legal order of the operations can end. An order respects real
/// time, and contains all operations that returned and any subset of the others. With `first`, the
/// search stops at the first such state.
///
/// `steps` returns the states after the operation with a given number, or none if it is impossible.
/// There may be at most 64 operations.
///
/// The algorithm is that of Wing and Gong (1993): repeatedly pick an operation that no unpicked one
/// precedes.
pub fn ends<S: Clone + Eq + Hash, N: IntoIterator<Item = S>>(
    spans: &[Span],
    starts: &[S],
    first: bool,
    steps: impl Fn(&S, usize) -> N,
) -> Vec<S> {
    assert!(spans.len() <= 64, "the oracle takes at most 64 operations");
    let known = |i: &usize| spans[*i].ret.is_some();
    let all: u64 = (0..spans.len()).filter(known).map(|i| 1 << i).sum();
    let mut todo: Vec<(u64, S)> = starts.iter().map(|s| (0, s.clone())).collect();
    let mut seen: HashSet<(u64, S)> = todo.iter().cloned().collect();
    let mut found = Vec::new();
    while let Some((done, state)) = todo.pop() {
        if done & all == all {
            found.push(state.clone());
            if first {
                return found;
            }
        }
        let left = |i: &usize| done >> i & 1 == 0;
        let returns = (0..spans.len()).filter(left).filter_map(|i| spans[i].ret);
        let before = returns.min().unwrap_or(u64::MAX);
        for i in (0..spans.len()).filter(left) {
            if spans[i].call > before {
                continue;
            }
            for next in steps(&state, i) {
                let at = (done | 1 << i, next);
                if seen.insert(at.clone()) {
                    todo.push(at);
                }
            }
        }
    }
    found
}

/// Whether the operations have a legal order from at least one of `starts`.
pub fn linearizable<M: Model>(model: &M, ops: &[Timed<M::Op>], starts: &[M::State]) -> bool {
    let span = |o: &Timed<M::Op>| Span {
        call: o.call,
        ret: (!o.is_optional()).then_some(o.ret),
    };
    let spans: Vec<Span> = ops.iter().map(span).collect();
    !ends(&spans, starts, true, |s, i| model.step(s, &ops[i].op)).is_empty()
}
