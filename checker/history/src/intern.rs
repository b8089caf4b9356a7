//! Interns the short strings that a history repeats on every line.

use std::hash::BuildHasher;
use std::sync::Arc;

/// The cache starts small, because clearing all its slots would take longer than a short history.
const FIRST_SLOTS: usize = 256;
const SLOTS: usize = 4096;
const LONGEST: usize = 64;
/// The most users of one copy of a string. A reader that runs ahead then no longer changes the
/// count of a copy that another thread is reading, which would slow both down.
const USERS: usize = 128;

/// A direct-mapped cache of strings. Its size is bounded, so a stream of unique owners does not
/// grow it. A collision costs only an allocation.
pub(crate) struct Interner {
    /// Each string with its hash, which spares a look at a string that is not the wanted one.
    slots: Vec<Option<(u64, Arc<str>)>>,
    hasher: foldhash::fast::FixedState,
    misses: usize,
}

impl Default for Interner {
    fn default() -> Self {
        Interner {
            slots: vec![None; FIRST_SLOTS],
            misses: 0,
            hasher: foldhash::fast::FixedState::default(),
        }
    }
}

impl Interner {
    #[inline]
    pub(crate) fn get(&mut self, s: &str) -> Arc<str> {
        if s.len() > LONGEST {
            return Arc::from(s);
        }
        let hash = self.hasher.hash_one(s);
        match &self.slots[self.position(hash)] {
            Some((own, held))
                if *own == hash && **held == *s && Arc::strong_count(held) < USERS =>
            {
                held.clone()
            }
            _ => self.insert(hash, s),
        }
    }

    fn insert(&mut self, hash: u64, s: &str) -> Arc<str> {
        self.misses += 1;
        if self.misses == 4 * FIRST_SLOTS {
            self.slots = vec![None; SLOTS];
        }

        let position = self.position(hash);
        self.slots[position].insert((hash, Arc::from(s))).1.clone()
    }

    /// The number of slots is a power of two.
    #[inline]
    fn position(&self, hash: u64) -> usize {
        hash as usize & (self.slots.len() - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_and_stays_right_under_collisions() {
        let mut i = Interner::default();
        assert!(Arc::ptr_eq(&i.get("acquire"), &i.get("acquire")));
        for n in 0..20_000 {
            let s = n.to_string();
            assert_eq!(&*i.get(&s), s);
        }
        assert_eq!(i.slots.len(), SLOTS);
    }
}
