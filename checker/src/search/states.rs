//! Caches a model's transitions for the linearizability search. States are numbered, and the
//! model's step function runs once for each state and distinct operation. Only [`Named`] is generic
//! over the model, so the search itself is compiled only once.

use std::hash::BuildHasher;

use hashbrown::{HashMap, HashTable};

use super::plan::Class;
use super::used::Used;
use crate::model::Model;
use crate::ops::Timed;

/// Special state numbers. `NO` is an illegal transition, and `MISSING` is one not computed yet.
pub(crate) const NO: u32 = u32::MAX;
pub(crate) const MISSING: u32 = u32::MAX - 1;
/// With more classes than this, transitions are stored in a hash map instead of a dense table.
const TABLE: usize = 512;

type Hash = foldhash::fast::RandomState;

/// A model's states, identified by number.
pub(super) trait Space: Sync {
    /// State after an operation of a class, or [`NO`].
    fn step(&mut self, state: u32, class: u32) -> u32;
    /// Like `step` for many transitions. New states are numbered in the given order.
    fn steps(&mut self, wanted: &[(u32, u32)]) -> Vec<u32>;
    /// Whether the state rules out a read until the next reset (see `Model::part`).
    fn precludes(&self, state: u32, class: u32) -> bool;
    /// See `Model::fade`. Returns the same state if the model has no placeholder.
    fn fade(&mut self, state: u32, part: u32) -> u32;
    /// The approximate memory in use, in bytes.
    fn bytes(&self) -> u64;
}

pub(super) struct Named<'a, M: Model> {
    model: &'a M,
    ops: &'a [Timed<M::Op>],
    classes: &'a [Class],
    /// Hash and number of each state.
    by_state: HashTable<(u64, u32)>,
    hasher: Hash,
    states: Vec<M::State>,
    heap: u64,
}

impl<'a, M: Model> Named<'a, M> {
    pub(crate) fn new(model: &'a M, ops: &'a [Timed<M::Op>], classes: &'a [Class]) -> Self {
        Named {
            model,
            ops,
            classes,
            by_state: HashTable::new(),
            hasher: Hash::default(),
            states: Vec::new(),
            heap: 0,
        }
    }

    pub(crate) fn get(&self, state: u32) -> &M::State {
        &self.states[state as usize]
    }

    pub(crate) fn intern(&mut self, state: M::State) -> u32 {
        let hash = self.hasher.hash_one(&state);
        let same = |&(_, i): &(u64, u32)| self.states[i as usize] == state;
        if let Some(&(_, i)) = self.by_state.find(hash, same) {
            return i;
        }
        let i = self.states.len() as u32;
        self.heap += self.model.heap(&state) as u64;
        self.by_state.insert_unique(hash, (hash, i), |e| e.0);
        self.states.push(state);
        i
    }

    fn op(&self, class: u32) -> &'a M::Op {
        &self.ops[self.classes[class as usize].op as usize].op
    }
}

impl<M: Model> Space for Named<'_, M> {
    fn step(&mut self, state: u32, class: u32) -> u32 {
        let next = self
            .model
            .step(&self.states[state as usize], self.op(class));
        next.map_or(NO, |n| self.intern(n))
    }

    fn steps(&mut self, wanted: &[(u32, u32)]) -> Vec<u32> {
        wanted.iter().map(|&(s, c)| self.step(s, c)).collect()
    }

    fn precludes(&self, state: u32, class: u32) -> bool {
        self.model
            .precludes(&self.states[state as usize], self.op(class))
    }

    fn fade(&mut self, state: u32, part: u32) -> u32 {
        let faded = self.model.fade(&self.states[state as usize], part);
        faded.map_or(state, |f| self.intern(f))
    }

    fn bytes(&self) -> u64 {
        self.heap + (self.states.len() * (size_of::<M::State>() + 32)) as u64
    }
}

/// The caches of transitions and of sets of used operations.
pub(super) struct Tables<'a> {
    pub space: &'a mut dyn Space,
    classes: usize,
    /// One row per state, with an entry for each class. A single vector can be freed at once, even
    /// with a million states.
    rows: Vec<u32>,
    hashed: HashMap<(u32, u32), u32, Hash>,
    pub used: Used,
}

impl<'a> Tables<'a> {
    pub(crate) fn new(space: &'a mut dyn Space, classes: usize) -> Self {
        Tables {
            space,
            classes,
            rows: Vec::new(),
            hashed: HashMap::default(),
            used: Used::new(),
        }
    }

    /// Looks up a transition. Returns a state, [`NO`] or [`MISSING`].
    pub(crate) fn look(&self, state: u32, class: u32) -> u32 {
        match self.classes <= TABLE {
            true => self
                .rows
                .get(state as usize * self.classes + class as usize)
                .copied()
                .unwrap_or(MISSING),
            false => self.hashed.get(&(state, class)).copied().unwrap_or(MISSING),
        }
    }

    pub(crate) fn remember(&mut self, state: u32, class: u32, next: u32) {
        if self.classes > TABLE {
            self.hashed.insert((state, class), next);
            return;
        }
        let row = state as usize * self.classes;
        if self.rows.len() <= row {
            self.rows.resize(row + self.classes, MISSING);
        }
        self.rows[row + class as usize] = next;
    }

    pub(crate) fn step(&mut self, state: u32, class: u32) -> u32 {
        match self.look(state, class) {
            MISSING => {
                let next = self.space.step(state, class);
                self.remember(state, class, next);
                next
            }
            next => next,
        }
    }

    /// Computes and caches these transitions.
    pub(crate) fn fill(&mut self, wanted: &[(u32, u32)]) {
        let next = self.space.steps(wanted);
        for (&(state, class), next) in wanted.iter().zip(next) {
            self.remember(state, class, next);
        }
    }

    /// The approximate memory in use, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let tables = self.rows.len() * 4 + self.hashed.capacity() * 13;
        self.space.bytes() + tables as u64 + self.used.bytes()
    }
}
