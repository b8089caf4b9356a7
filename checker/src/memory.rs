//! Estimates how much memory a nearly full hash table will allocate when it next grows. The checker
//! uses this while it reads a large history, to stop before it exceeds its memory limit. This
//! module also limits the spare capacity of lists.

use std::hash::{BuildHasher, Hash};

use hashbrown::HashMap;

/// How many operations ahead the memory estimate looks.
pub(crate) const SOON: usize = 1 << 16;

/// The bytes that a table will allocate if it is about to grow, and otherwise 0.
pub(crate) fn growth<K: Eq + Hash, V, S: BuildHasher>(table: &HashMap<K, V, S>) -> u64 {
    match table.capacity() - table.len() < SOON {
        true => 2 * table.allocation_size() as u64,
        false => 0,
    }
}

/// Appends to a list that exists once for each key. Doubling its capacity would waste a third of
/// the memory of a history with many keys.
pub(crate) fn push_sparingly<T>(list: &mut Vec<T>, item: T) {
    if list.len() == list.capacity() {
        list.reserve_exact(list.len() / 8 + 2);
    }
    list.push(item);
}
