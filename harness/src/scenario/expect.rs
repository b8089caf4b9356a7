//! What has to come out, as scenarios say it.

use std::collections::BTreeMap;

use fencepost_history::Expected;
use serde::{Deserialize, Deserializer};

/// `[expect]`, where `double-holder.limit = "violated"` is TOML's nested table.
pub(crate) fn expect<'de, D: Deserializer<'de>>(
    d: D,
) -> Result<BTreeMap<String, Expected>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Entry {
        Flat(Expected),
        Nested(BTreeMap<String, Expected>),
    }
    let mut flat = BTreeMap::new();
    for (name, entry) in BTreeMap::<String, toml::Value>::deserialize(d)? {
        let entry: Entry = entry.try_into().map_err(|_| {
            serde::de::Error::custom(format!(
                "`expect.{name}` must be \"holds\", \"violated\", \"any\" or \"not-violated\""
            ))
        })?;
        match entry {
            Entry::Flat(e) => drop(flat.insert(name, e)),
            Entry::Nested(inner) => {
                flat.extend(inner.into_iter().map(|(k, e)| (format!("{name}.{k}"), e)))
            }
        }
    }
    Ok(flat)
}
