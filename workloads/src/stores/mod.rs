//! The stores that a lock protects. Each has one file, and one line in [`STORES`].
//!
//! A fenced store remembers the highest fencing token for each key, and rejects an operation with a
//! lower token. When it accepts a write or an addition to a set, that operation's token becomes the
//! highest. By default, so does the token of a read. An operation without a token cannot be
//! checked, and is accepted.

mod etcd;
mod none;
mod postgres;
mod redis;
pub mod store;
mod text;
pub mod witness;

use self::store::StoreKind;
use crate::locks::client::ConfError;

/// Every store by name.
pub const STORES: &[StoreKind] = &[
    witness::KIND,
    redis::KIND,
    postgres::KIND,
    etcd::KIND,
    none::KIND,
];

/// Looks up a store by name.
///
/// # Errors
/// Fails if the name is unknown. The message lists the known ones.
pub fn find(name: &str) -> Result<&'static StoreKind, ConfError> {
    STORES.iter().find(|k| k.name == name).ok_or_else(|| {
        let known: Vec<&str> = STORES.iter().map(|k| k.name).collect();
        ConfError(format!("no store \"{name}\"; known: {}", known.join(", ")))
    })
}
