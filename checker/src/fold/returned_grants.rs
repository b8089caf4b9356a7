//! Finds grants by the names under which an operation can refer to them: the lock together with the
//! owner, the token or both, or with the process that acquired it.
//!
//! Almost every question is about one of a lock's last grants. The grants are therefore only
//! logged, and a lock gets an index when the first question goes further back.

use std::cell::RefCell;
use std::hash::{BuildHasher, Hasher};

use fencepost_history::Value;
use hashbrown::HashMap;

use super::grant::{GrantId, KeyId};

/// How many of a lock's last grants are compared with a name before its index is used.
const RECENT: usize = 4;

/// An owner and a token, either of which may be missing.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Name {
    /// The hash of the owner, or 0 if there is none.
    owner: u64,
    /// The hash of the token, or 0 if there is none.
    fence: u64,
}

impl Name {
    fn new(owner: &Value, fence: Option<u64>) -> Name {
        let hashes = foldhash::quality::FixedState::default();
        let mut of_owner = hashes.build_hasher();
        hash_value(owner, &mut of_owner);

        Name {
            owner: if *owner == Value::Null {
                0
            } else {
                of_owner.finish()
            },
            fence: fence.map_or(0, |fence| hashes.hash_one(fence)),
        }
    }

    /// The name for an operation that gives neither an owner nor a token.
    fn of_process(process: u64) -> Name {
        Name {
            owner: u64::MAX,
            fence: process,
        }
    }

    fn hash(self, key: KeyId) -> u64 {
        foldhash::quality::FixedState::default().hash_one((key, self.owner, self.fence))
    }
}

/// One response to an acquire. An id or a position has 32 bits here, which is enough for any
/// history that fits in memory.
struct Entry {
    name: Name,
    process: u64,
    id: u32,
    /// The position of its lock's previous entry, or its own if it is the first.
    previous: u32,
}

impl Entry {
    /// The names to which its grant responds.
    fn names(&self) -> [Name; 4] {
        let Entry { name, process, .. } = *self;
        let (token, owner) = (Name { owner: 0, ..name }, Name { fence: 0, ..name });
        [name, token, owner, Name::of_process(process)]
    }
}

#[derive(Clone, Copy, Default)]
struct Lock {
    /// The position of its last entry.
    last: Option<u32>,
    highest_fence: Option<u64>,
}

/// The first and the last grant that had a name.
#[derive(Clone, Copy)]
struct Bearers {
    first: u32,
    last: u32,
}

#[derive(Default)]
struct Index {
    bearers: HashMap<u64, Bearers, foldhash::fast::FixedState>,
    /// The position of each lock's last entry that is in `bearers`.
    covered: HashMap<KeyId, u32>,
}

#[derive(Default)]
pub struct Known {
    log: Vec<Entry>,
    locks: Vec<Lock>,
    index: RefCell<Index>,
}

impl Known {
    /// Adds the names of a grant. Returns the previous grant with its token, if there is one.
    pub fn insert(
        &mut self,
        id: GrantId,
        key: KeyId,
        process: u64,
        owner: &Value,
        fence: Option<u64>,
    ) -> Option<GrantId> {
        let needed = self.locks.len().max(key as usize + 1);
        self.locks.resize(needed, Lock::default());

        let lock = self.locks[key as usize];
        let may_repeat = fence.is_some() && fence <= lock.highest_fence;
        let with_token = may_repeat.then(|| self.last(key, &Value::Null, fence));

        let position = self.log.len() as u32;
        self.log.push(Entry {
            name: Name::new(owner, fence),
            process,
            id: id as u32,
            previous: lock.last.unwrap_or(position),
        });
        self.locks[key as usize] = Lock {
            last: Some(position),
            highest_fence: lock.highest_fence.max(fence),
        };
        with_token.flatten()
    }

    /// Whether an acquire has returned this grant.
    pub fn contains(&self, key: KeyId, owner: &Value, fence: Option<u64>) -> bool {
        self.last(key, owner, fence).is_some()
    }

    /// The first grant with this name. Any operation under the name was sent after it had returned.
    pub(crate) fn first(&self, key: KeyId, owner: &Value, fence: Option<u64>) -> Option<GrantId> {
        Some(self.bearers(key, Name::new(owner, fence))?.first.into())
    }

    pub(crate) fn last(&self, key: KeyId, owner: &Value, fence: Option<u64>) -> Option<GrantId> {
        self.last_named(key, Name::new(owner, fence))
    }

    /// The last grant of a lock to this process.
    pub(crate) fn last_of_process(&self, key: KeyId, process: u64) -> Option<GrantId> {
        self.last_named(key, Name::of_process(process))
    }

    fn last_named(&self, key: KeyId, name: Name) -> Option<GrantId> {
        let mut recent = self.latest_first(key).take(RECENT).map(|(_, entry)| entry);
        let id = match recent.find(|entry| entry.names().contains(&name)) {
            Some(entry) => entry.id,
            None => self.bearers(key, name)?.last,
        };
        Some(id.into())
    }

    /// The entries of a lock with their positions.
    fn latest_first(&self, key: KeyId) -> impl Iterator<Item = (u32, &Entry)> {
        let last = self.locks.get(key as usize).and_then(|lock| lock.last);
        let previous = |at: &u32| Some(self.log[*at as usize].previous).filter(|own| own != at);
        std::iter::successors(last, previous).map(|at| (at, &self.log[at as usize]))
    }

    /// Brings the index of a lock up to date, and looks a name up in it.
    fn bearers(&self, key: KeyId, name: Name) -> Option<Bearers> {
        let mut index = self.index.borrow_mut();
        let covered = index.covered.get(&key).copied();
        let missing = Vec::from_iter(
            self.latest_first(key)
                .take_while(|(at, _)| Some(*at) != covered),
        );

        for (position, entry) in missing.into_iter().rev() {
            let (first, last) = (entry.id, entry.id);
            for own in entry.names() {
                let bearers = index.bearers.entry(own.hash(key));
                bearers.or_insert(Bearers { first, last }).last = last;
            }
            index.covered.insert(key, position);
        }
        index.bearers.get(&name.hash(key)).copied()
    }
}

/// Hashes a value. Lists and maps are hashed as their JSON text.
pub(crate) fn hash_value(v: &Value, h: &mut impl Hasher) {
    match v {
        Value::Null => h.write_u8(0),
        Value::Int(i) => h.write_i128(*i),
        Value::Str(s) => h.write(s.as_bytes()),
        other => {
            let mut text = Vec::new();
            fencepost_history::json::write_value(&mut text, other);
            h.write(&text);
        }
    }
}

/// The hash of a value, as computed by `hash_value`.
pub fn value_hash(v: &Value) -> u64 {
    let mut h = foldhash::fast::FixedState::default().build_hasher();
    hash_value(v, &mut h);
    h.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_and_recent_grants_are_found_by_each_of_their_names() {
        let owner = |id: u64| Value::Int((id % 10).into());
        let mut known = Known::default();

        // The questions come between the grants, so the index has to catch up each time.
        for id in 0..100 {
            let key = (id % 2) as KeyId;
            let twin = known.insert(id, key, id % 8, &owner(id), Some(id % 40));

            assert_eq!(twin, id.checked_sub(40));
            assert_eq!(known.last(key, &owner(id), None), Some(id));
            assert_eq!(known.first(key, &owner(id), None), Some(id % 10));
            assert_eq!(known.first(key, &owner(id), Some(id % 40)), Some(id % 40));
            let earlier = id.checked_sub(6);
            assert_eq!(known.last_of_process(key, (id + 2) % 8), earlier);
            assert!(!known.contains(1 - key, &owner(id), Some(id % 40)));
        }
    }
}
