//! Supports linearizability checks of objects in which one operation can lead to several states,
//! such as a counter that may lose an increment. `PowerSet` turns such a model into an ordinary
//! `Model` by tracking the set of all possible states.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::hash::Hash;

use crate::model::Model;

/// A specification in which an operation may lead to several states. Wrap it in [`PowerSet`] to
/// check a history against it.
///
/// ```
/// use fencepost_checker::{NondeterministicModel, Options, PowerSet, Timed, check};
///
/// /// A counter that may lose an increment.
/// struct Lossy;
///
/// #[derive(Clone, Debug, PartialEq, Eq, Hash)]
/// enum Op { Add, Read(u32) }
///
/// impl NondeterministicModel for Lossy {
///     type Op = Op;
///     type State = u32;
///     fn initial(&self) -> Vec<u32> { vec![0] }
///     fn step(&self, &count: &u32, op: &Op) -> Vec<u32> {
///         match op {
///             Op::Add => vec![count, count + 1],
///             Op::Read(read) if *read == count => vec![count],
///             Op::Read(_) => vec![],
///         }
///     }
/// }
///
/// let op = |call, ret, op| Timed { call, ret, process: 0, op };
/// let history = [op(0, 1, Op::Add), op(2, 3, Op::Read(0))];
/// check(&history, &PowerSet::new(Lossy), &Options::default()).assert_linearizable();
/// ```
pub trait NondeterministicModel: Sync {
    /// An operation together with its result.
    type Op: Clone + Debug + Eq + Hash + Sync;
    type State: Clone + Debug + Ord + Hash + Send + Sync;

    /// Every state in which the object may start.
    fn initial(&self) -> Vec<Self::State>;

    /// Every state to which `op` may lead. It is empty if the result of `op` is impossible.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Vec<Self::State>;

    /// See [`Model::partition`].
    fn partition(&self, _op: &Self::Op) -> Option<String> {
        None
    }

    /// See [`Model::heap`].
    fn heap(&self, _state: &Self::State) -> usize {
        0
    }
}

/// Makes a [`Model`] of a [`NondeterministicModel`]. Its state is the set of all possible states.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PowerSet<M>(M);

impl<M: NondeterministicModel> PowerSet<M> {
    pub fn new(model: M) -> Self {
        PowerSet(model)
    }
}

impl<M: NondeterministicModel> Model for PowerSet<M> {
    type Op = M::Op;
    type State = BTreeSet<M::State>;

    fn initial(&self) -> Self::State {
        self.0.initial().into_iter().collect()
    }

    fn step(&self, states: &Self::State, op: &M::Op) -> Option<Self::State> {
        let next: Self::State = states.iter().flat_map(|s| self.0.step(s, op)).collect();
        (!next.is_empty()).then_some(next)
    }

    fn partition(&self, op: &M::Op) -> Option<String> {
        self.0.partition(op)
    }

    fn heap(&self, states: &Self::State) -> usize {
        // A B-tree's nodes have 11 slots, and are about half full.
        let slots = (2 * states.len()).max(11);
        let outside: usize = states.iter().map(|state| self.0.heap(state)).sum();
        slots * size_of::<M::State>() + outside
    }
}
