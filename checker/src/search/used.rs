//! Tracks which operations of unknown outcome a candidate order in the linearizability search has
//! used. Each may take effect at most once, or never. Every distinct set of them is stored once and
//! gets a number, so that a candidate stays small and is cheap to compare.

use hashbrown::HashMap;
use smallvec::SmallVec;

/// A multiset as sorted (class, count) pairs. Set number 0 is the empty set.
type Set = SmallVec<(u32, u32), 3>;

pub(super) struct Used {
    by_set: HashMap<Set, u32, foldhash::fast::RandomState>,
    sets: Vec<Set>,
    totals: Vec<u32>,
    more: HashMap<(u32, u32), u32, foldhash::fast::RandomState>,
}

impl Used {
    pub(crate) fn new() -> Self {
        let empty = Set::new();
        Used {
            by_set: HashMap::from_iter([(empty.clone(), 0)]),
            sets: vec![empty],
            totals: vec![0],
            more: HashMap::default(),
        }
    }

    pub(crate) fn count(&self, set: u32, class: u32) -> u32 {
        self.sets[set as usize]
            .iter()
            .find(|e| e.0 == class)
            .map_or(0, |e| e.1)
    }

    /// Whether no optional operation has ever been used.
    pub(crate) fn is_trivial(&self) -> bool {
        self.sets.len() == 1
    }

    pub(crate) fn total(&self, set: u32) -> u32 {
        self.totals[set as usize]
    }

    /// Looks up the set that has one more operation of `class`, if it has been computed.
    pub(crate) fn look(&self, set: u32, class: u32) -> Option<u32> {
        self.more.get(&(set, class)).copied()
    }

    /// Returns the set that has one more operation of `class`.
    pub(crate) fn add(&mut self, set: u32, class: u32) -> u32 {
        if let Some(next) = self.look(set, class) {
            return next;
        }
        let mut next = self.sets[set as usize].clone();
        match next.binary_search_by_key(&class, |e| e.0) {
            Ok(i) => next[i].1 += 1,
            Err(i) => next.insert(i, (class, 1)),
        }
        next.shrink_to_fit();
        let fresh = self.sets.len() as u32;
        let number = *self.by_set.entry(next.clone()).or_insert(fresh);
        if number == fresh {
            self.sets.push(next);
            self.totals.push(self.totals[set as usize] + 1);
        }
        self.more.insert((set, class), number);
        number
    }

    /// Whether the multiset `a` is a subset of `b`.
    pub(crate) fn within(&self, a: u32, b: u32) -> bool {
        if a == b || a == 0 {
            return true;
        }
        if self.totals[a as usize] >= self.totals[b as usize] {
            return false;
        }
        let (a, b) = (&self.sets[a as usize], &self.sets[b as usize]);
        let mut rest = b.iter();
        a.iter().all(|x| rest.any(|y| y.0 == x.0 && y.1 >= x.1))
    }

    pub(crate) fn bytes(&self) -> u64 {
        let heap = |s: &Set| if s.spilled() { 8 * s.capacity() } else { 0 };
        let spilled = self.sets.last().map_or(0, heap);
        (self.sets.len() * 2 * (size_of::<Set>() + spilled + 8) + self.more.capacity() * 13) as u64
    }
}
