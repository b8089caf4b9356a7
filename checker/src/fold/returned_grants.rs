//! Finds grants by the names under which an operation can refer to them: the lock together with the
//! owner, the token or both, or with the process that acquired it.
//!
//! Almost every question is about one of a lock's last grants. The grants are therefore only
//! listed. A long list gets an index for a kind of name when the first question goes further back.

use std::cell::RefCell;
use std::hash::{BuildHasher, Hasher};

use fencepost_history::Value;
use hashbrown::HashMap;

use super::grant::{GrantId, KeyId};
use crate::memory::push_sparingly;

/// A list of up to this many grants is searched, which takes about a microsecond.
const SHORT: usize = 1024;
/// How many of the last grants of a longer list are searched before its index is used.
const RECENT: usize = 16;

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

    fn kind(self) -> Kind {
        match (self.owner, self.fence) {
            (u64::MAX, _) => Kind::Process,
            (0, _) => Kind::Token,
            (_, 0) => Kind::Owner,
            _ => Kind::Both,
        }
    }

    fn hash(self, key: KeyId) -> u64 {
        foldhash::quality::FixedState::default().hash_one((key, self.owner, self.fence))
    }
}

/// What a name consists of.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Kind {
    Process,
    Token,
    Owner,
    Both,
}

/// One response to an acquire. An id has 32 bits here, which is enough for any history that fits in
/// memory.
struct Entry {
    name: Name,
    process: u64,
    id: u32,
}

impl Entry {
    /// The names to which its grant responds.
    fn names(&self) -> [Name; 4] {
        let Entry { name, process, .. } = *self;
        let (token, owner) = (Name { owner: 0, ..name }, Name { fence: 0, ..name });
        [name, token, owner, Name::of_process(process)]
    }
}

#[derive(Default)]
struct Lock {
    entries: Vec<Entry>,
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
    /// How many of a lock's entries have their names of a kind in `bearers`.
    covered: HashMap<(KeyId, Kind), usize>,
}

#[derive(Default)]
pub struct Known {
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
        self.locks.resize_with(needed, Lock::default);

        let may_repeat = fence.is_some() && fence <= self.locks[key as usize].highest_fence;
        let with_token = may_repeat.then(|| self.last(key, &Value::Null, fence));

        let lock = &mut self.locks[key as usize];
        let entry = Entry {
            name: Name::new(owner, fence),
            process,
            id: id as u32,
        };
        push_sparingly(&mut lock.entries, entry);
        lock.highest_fence = lock.highest_fence.max(fence);
        with_token.flatten()
    }

    /// Whether an acquire has returned this grant.
    pub fn contains(&self, key: KeyId, owner: &Value, fence: Option<u64>) -> bool {
        self.last(key, owner, fence).is_some()
    }

    /// The first grant with this name. Any operation under the name was sent after it had returned.
    pub(crate) fn first(&self, key: KeyId, owner: &Value, fence: Option<u64>) -> Option<GrantId> {
        let (entries, name) = (self.entries(key), Name::new(owner, fence));
        if entries.len() <= SHORT {
            return find(entries.iter(), name);
        }
        Some(self.bearers(key, name)?.first.into())
    }

    pub(crate) fn last(&self, key: KeyId, owner: &Value, fence: Option<u64>) -> Option<GrantId> {
        self.last_named(key, Name::new(owner, fence))
    }

    /// The last grant of a lock to this process.
    pub(crate) fn last_of_process(&self, key: KeyId, process: u64) -> Option<GrantId> {
        self.last_named(key, Name::of_process(process))
    }

    fn last_named(&self, key: KeyId, name: Name) -> Option<GrantId> {
        let latest_first = self.entries(key).iter().rev();
        if latest_first.len() <= SHORT {
            return find(latest_first, name);
        }
        find(latest_first.take(RECENT), name).or_else(|| Some(self.bearers(key, name)?.last.into()))
    }

    fn entries(&self, key: KeyId) -> &[Entry] {
        let lock = self.locks.get(key as usize);
        lock.map_or(&[], |lock| &lock.entries)
    }

    /// Brings the index of a lock up to date for this kind of name, and looks the name up in it.
    fn bearers(&self, key: KeyId, name: Name) -> Option<Bearers> {
        let (entries, kind) = (self.entries(key), name.kind());
        let mut index = self.index.borrow_mut();
        let covered = index.covered.insert((key, kind), entries.len());

        for entry in &entries[covered.unwrap_or(0)..] {
            let (first, last) = (entry.id, entry.id);
            for own in entry.names().into_iter().filter(|own| own.kind() == kind) {
                let bearers = index.bearers.entry(own.hash(key));
                bearers.or_insert(Bearers { first, last }).last = last;
            }
        }
        index.bearers.get(&name.hash(key)).copied()
    }
}

fn find<'a>(mut entries: impl Iterator<Item = &'a Entry>, name: Name) -> Option<GrantId> {
    let entry = entries.find(|entry| entry.names().contains(&name))?;
    Some(entry.id.into())
}

/// Hashes a value. Anything but an integer or a string is hashed as its JSON text, after a byte
/// that no string contains, so that values of different types do not collide.
pub(crate) fn hash_value(v: &Value, h: &mut impl Hasher) {
    match v {
        Value::Null => h.write(b"\xffnull"),
        Value::Int(i) => h.write_i128(*i),
        Value::Str(s) => h.write(s.as_bytes()),
        other => {
            let mut text = vec![0xff];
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
        let period = 10 * SHORT as u64;
        let owner = |id: u64| Value::Int((id % 10).into());
        let mut known = Known::default();

        // The questions come between the grants, so the index has to catch up each time.
        for id in 0..2 * period {
            let (key, token) = ((id % 2) as KeyId, Some(id % period));
            let twin = known.insert(id, key, id % 80, &owner(id), token);

            assert_eq!(twin, id.checked_sub(period));
            assert_eq!(known.last(key, &owner(id), None), Some(id));
            assert_eq!(known.first(key, &owner(id), None), Some(id % 10));
            assert_eq!(known.first(key, &owner(id), token), Some(id % period));
            let earlier = id.checked_sub(78);
            assert_eq!(known.last_of_process(key, (id + 2) % 80), earlier);
            assert!(!known.contains(1 - key, &owner(id), token));
        }
    }

    #[test]
    fn values_of_different_types_have_different_hashes() {
        let texts = r#"null 0 "" "null" "0" false "false" 0.5 "0.5" [] "[]""#;
        let hash =
            |text| fencepost_history::json::parse_value(text).map(|value| value_hash(&value));

        let hashes = std::collections::BTreeSet::from_iter(texts.split(' ').map(hash));

        assert_eq!(hashes.len(), texts.split(' ').count());
    }
}
