//! Indexes all grants by the names under which an operation can refer to them: the lock together
//! with the owner, the token or both.

use std::hash::{BuildHasher, Hasher};

use fencepost_history::Value;
use hashbrown::HashMap;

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
        let with_token = fence.and_then(|_| self.last(key, &Value::Null, fence));

        let last = id as u32;
        for (owner, fence) in [(owner, fence), (owner, None), (&Value::Null, fence)] {
            let name = self.0.entry(hash(key, owner, fence));
            name.or_insert(Bearers { first: last, last }).last = last;
        }
        with_token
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
