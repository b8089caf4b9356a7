//! Indexes all grants by the names under which an operation can refer to them: the lock together
//! with the owner, the token or both.

use std::hash::{BuildHasher, Hasher};
use std::mem::replace;

use fencepost_history::Value;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;

use super::grant::{GrantId, KeyId};

/// The first and the last grant that had a name. An id has 32 bits here, which is enough for any
/// history that fits in memory.
#[derive(Clone, Copy)]
struct Bearers {
    first: u32,
    last: u32,
}

#[derive(Default)]
pub struct Known(HashMap<u64, Bearers, foldhash::fast::FixedState>);

impl Known {
    /// Adds the names of a grant. Returns the previous grant with its token, if there is one.
    pub fn insert(
        &mut self,
        id: GrantId,
        key: KeyId,
        owner: &Value,
        fence: Option<u64>,
    ) -> Option<GrantId> {
        let with_token = self.add(hash(key, &Value::Null, fence), id);
        self.add(hash(key, owner, None), id);
        self.add(hash(key, owner, fence), id);
        fence.and(with_token)
    }

    /// Gives a name to a grant, and returns its previous bearer.
    fn add(&mut self, name: u64, id: GrantId) -> Option<GrantId> {
        let last = id as u32;
        match self.0.entry(name) {
            Entry::Occupied(known) => Some(replace(&mut known.into_mut().last, last).into()),
            Entry::Vacant(unknown) => {
                unknown.insert(Bearers { first: last, last });
                None
            }
        }
    }

    /// Whether an acquire has returned this grant.
    pub fn contains(&self, key: KeyId, owner: &Value, fence: Option<u64>) -> bool {
        self.0.contains_key(&hash(key, owner, fence))
    }

    /// The first grant with this name. Any operation under the name was sent after it had returned.
    pub(crate) fn first(&self, key: KeyId, owner: &Value, fence: Option<u64>) -> Option<GrantId> {
        Some(self.0.get(&hash(key, owner, fence))?.first.into())
    }

    pub(crate) fn last(&self, key: KeyId, owner: &Value, fence: Option<u64>) -> Option<GrantId> {
        Some(self.0.get(&hash(key, owner, fence))?.last.into())
    }
}

fn hash(key: KeyId, owner: &Value, fence: Option<u64>) -> u64 {
    let mut h = foldhash::quality::FixedState::default().build_hasher();
    h.write_u32(key);
    hash_value(owner, &mut h);
    h.write_u64(fence.map_or(u64::MAX, |f| f ^ 0x5bd1_e995));
    h.finish()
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
