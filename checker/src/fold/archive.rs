//! Keeps the grants that are no longer recent, in a compact form. A client can use a grant at any
//! time after it has ended, so none is ever dropped.

use std::sync::Arc;

use super::grant::{Grant, GrantId};

/// The size of one block of encoded grants, in bytes. Blocks are never copied as the archive grows.
const BLOCK: usize = 1 << 16;

#[derive(Default)]
pub(super) struct Archive {
    blocks: Vec<Vec<u8>>,
    /// Where each grant begins, by its id.
    places: Vec<Option<Place>>,
}

#[derive(Clone, Copy)]
struct Place {
    block: u32,
    offset: u16,
}

impl Archive {
    /// Stores a grant. Returns whether it could be encoded.
    pub(super) fn insert(&mut self, grant: &Grant) -> bool {
        let open = self.blocks.pop_if(|block| block.len() < BLOCK);
        let mut block = open.unwrap_or_else(|| Vec::with_capacity(BLOCK + BLOCK / 64));
        let place = Place {
            block: self.blocks.len() as u32,
            offset: block.len() as u16,
        };
        let is_stored = postcard::to_io(grant, &mut block).is_ok();
        self.blocks.push(block);

        let position = grant.id as usize;
        if self.places.len() <= position {
            self.places.resize(position + 1, None);
        }
        self.places[position] = is_stored.then_some(place);
        is_stored
    }

    pub(super) fn contains(&self, id: GrantId) -> bool {
        matches!(self.places.get(id as usize), Some(Some(_)))
    }

    /// The grant as it was stored. `names` has the name of each lock.
    pub(super) fn get(&self, id: GrantId, names: &[Arc<str>]) -> Option<Grant> {
        let place = (*self.places.get(id as usize)?)?;
        let bytes = &self.blocks[place.block as usize][usize::from(place.offset)..];

        let mut grant: Grant = postcard::from_bytes(bytes).ok()?;
        grant.name = names[grant.key as usize].clone();
        Some(grant)
    }
}

/// Encodes an owner as its JSON text.
pub(super) mod owner {
    use fencepost_history::{Value, json};
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(in crate::fold) fn serialize<S: Serializer>(
        owner: &Value,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let mut text = Vec::new();
        json::write_value(&mut text, owner);
        to.serialize_bytes(&text)
    }

    pub(in crate::fold) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Value, D::Error> {
        json::parse_value(<&str>::deserialize(from)?).map_err(de::Error::custom)
    }
}
