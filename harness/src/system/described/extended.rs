//! Reads a table into a released struct, which cannot get another field, and into a second struct
//! for the keys that were added later. Unlike `#[serde(flatten)]`, it keeps the position of an
//! error and still refuses unknown keys.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// The values of the keys that a released struct does not read.
pub(super) trait Extension: Default {
    const KEYS: &'static [&'static str];

    /// Reads the next value of `table`, which belongs to one of [`Self::KEYS`].
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, table: &mut A) -> Result<(), A::Error>;
}

#[derive(Default)]
pub(super) struct Extended<T, E>(pub T, pub E);

impl<'de, T: Deserialize<'de>, E: Extension> Deserialize<'de> for Extended<T, E> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_map(TableVisitor(PhantomData))
    }
}

struct TableVisitor<T, E>(PhantomData<(T, E)>);

impl<'de, T: Deserialize<'de>, E: Extension> Visitor<'de> for TableVisitor<T, E> {
    type Value = Extended<T, E>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table")
    }

    fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<Self::Value, A::Error> {
        let extension = E::default();
        let mut filter = Filter { table, extension };
        let base = T::deserialize(MapAccessDeserializer::new(&mut filter))?;
        Ok(Extended(base, filter.extension))
    }
}

/// A table without the keys of its extension.
struct Filter<A, E> {
    table: A,
    extension: E,
}

impl<'de, A: MapAccess<'de>, E: Extension> MapAccess<'de> for Filter<A, E> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        match self.table.next_key_seed(KeySeed(seed, E::KEYS))? {
            None => Ok(None),
            Some(Key::OfBase(key)) => Ok(Some(key)),
            Some(Key::OfExtension(key, unused_seed)) => {
                self.extension.read(&key, &mut self.table)?;
                self.next_key_seed(unused_seed)
            }
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.table.next_value_seed(seed)
    }
}

enum Key<V, K> {
    OfBase(V),
    OfExtension(String, K),
}

struct KeySeed<K>(K, &'static [&'static str]);

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for KeySeed<K> {
    type Value = Key<K::Value, K>;

    fn deserialize<D: Deserializer<'de>>(self, d: D) -> Result<Self::Value, D::Error> {
        let (KeySeed(seed, of_extension), key) = (self, String::deserialize(d)?);
        if of_extension.contains(&key.as_str()) {
            return Ok(Key::OfExtension(key, seed));
        }
        seed.deserialize(key.into_deserializer()).map(Key::OfBase)
    }
}
