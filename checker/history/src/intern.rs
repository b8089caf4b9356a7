//! Interns the short strings that a history repeats on every line.

use std::hash::BuildHasher;
use std::sync::Arc;

const SLOTS: usize = 4096;
const LONGEST: usize = 64;
/// The most users of one copy of a string. A reader that runs ahead then no longer changes the
/// count of a copy that another thread is reading, which would slow both down.
const USERS: usize = 128;

/// A direct-mapped cache of strings. Its size is fixed, so a stream of unique owners does not grow
/// it. A collision costs only an allocation.
pub(crate) struct Interner {
    /// Each string with its hash, which spares a look at a string that is not the wanted one.
    slots: Vec<Option<(u64, Arc<str>)>>,
    hasher: foldhash::fast::FixedState,
}

impl Default for Interner {
    fn default() -> Self {
        Interner {
            slots: vec![None; SLOTS],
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
        match &mut self.slots[hash as usize % SLOTS] {
            Some((own, held))
                if *own == hash && **held == *s && Arc::strong_count(held) < USERS =>
            {
                held.clone()
            }
            slot => slot.insert((hash, Arc::from(s))).1.clone(),
        }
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
