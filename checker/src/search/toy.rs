//! Small models and histories for the unit tests of the linearizability search.

use super::bounds::Bounds;
use super::config::Config;
use super::expand::Expander;
use super::plan::{Plan, Step};
use super::states::{Named, Tables};
use super::successors::Around;
use crate::model::Model;
use crate::models::kv::{Kv, KvCall, KvOp};
use crate::ops::{NEVER, Timed};

pub(super) const UNBOUNDED: Bounds = Bounds {
    deadline: None,
    memory: u64::MAX,
    max_states: u64::MAX,
    parallel: false,
};

pub(super) struct Number;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Op {
    Add(u32),
    Cas(u32, u32),
    Read(u32),
    Write(u32),
}

impl Model for Number {
    type Op = Op;
    type State = u32;

    fn initial(&self) -> u32 {
        0
    }

    fn step(&self, &state: &u32, op: &Op) -> Option<u32> {
        match *op {
            Op::Add(n) => Some(state + n),
            Op::Cas(old, new) => (state == old).then_some(new),
            Op::Read(n) => (state == n).then_some(n),
            Op::Write(n) => Some(n),
        }
    }

    fn is_read(&self, op: &Op) -> bool {
        matches!(op, Op::Read(_))
    }

    fn overwrites(&self, op: &Op) -> bool {
        matches!(op, Op::Write(_))
    }
}

/// A configuration in this state, with nothing done or used.
pub(super) fn at(state: u32) -> Config<1> {
    Config {
        done: [0],
        free: [0],
        state,
        used: 0,
        quiet: false,
    }
}

fn timed<O: Clone>(call: u64, ret: u64, op: &O) -> Timed<O> {
    Timed {
        call,
        ret,
        process: call,
        op: op.clone(),
    }
}

/// Builds a sequential history, with stamps 0 and 1, then 2 and 3, and so on.
pub(super) fn in_turn(ops: &[Op]) -> Vec<Timed<Op>> {
    ops.iter()
        .zip(0..)
        .map(|(op, i)| timed(2 * i, 2 * i + 1, op))
        .collect()
}

/// Builds a history in which all operations are called before the first returns. Slots and classes
/// are numbered in the given order.
pub(super) fn at_once<O: Clone>(known: &[O], optional: &[O]) -> Vec<Timed<O>> {
    let all = (known.len() + optional.len()) as u64;
    let ret = |i: u64| {
        if i < known.len() as u64 {
            all + i
        } else {
            NEVER
        }
    };
    known
        .iter()
        .chain(optional)
        .zip(0..)
        .map(|(op, i)| timed(i, ret(i), op))
        .collect()
}

fn first_return<M: Model, R>(
    model: &M,
    ops: &[Timed<M::Op>],
    states: impl IntoIterator<Item = M::State>,
    test: impl FnOnce(&mut Expander, &Around<1>) -> R,
) -> R {
    let plan = Plan::new(model, ops);
    let mut named = Named::new(model, ops, &plan.classes);
    for state in states {
        named.intern(state);
    }
    let mut around = Around::<1>::new(&plan);
    for (&step, &stamp) in plan.steps.iter().zip(&plan.stamps) {
        around.advance(stamp);
        match step {
            Step::Call { slot, class } => around.add(slot, class),
            Step::Offer { class } => around.offer(class),
            Step::Return { .. } => break,
        }
    }
    let mut work = Expander {
        tables: Tables::new(&mut named, plan.classes.len()),
        bounds: UNBOUNDED,
        explored: 0,
        peak: 0,
    };
    test(&mut work, &around)
}

/// Runs `test` while these operations are pending. Each state below 100 has itself as its number.
pub(super) fn pending<R>(
    known: &[Op],
    optional: &[Op],
    test: impl FnOnce(&mut Expander, &Around<1>) -> R,
) -> R {
    first_return(&Number, &at_once(known, optional), 0..100, test)
}

/// Runs `test` while appends of "a" and "b" and a read are pending. State 0 is the empty string.
pub(super) fn appending<R>(read: &str, test: impl FnOnce(&mut Expander, &Around<1>) -> R) -> R {
    let model = Kv {
        initial: "".into(),
        single: true,
    };
    let ops = [
        (KvCall::Append, "a"),
        (KvCall::Append, "b"),
        (KvCall::Get, read),
    ];
    let ops = ops.map(|(call, text)| KvOp {
        key: 0,
        call,
        text: Some(text.into()),
    });
    first_return(&model, &at_once(&ops, &[]), [model.initial()], test)
}
