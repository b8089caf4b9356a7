//! Stores that a lock guards: one file each, and one line in [`STORES`].
//!
//! A fenced store accepts an operation iff its fence is at least the highest
//! accepted before for that key; an accepted write, add or (unless told not)
//! read raises it. An operation without a fence cannot be checked and is
//! accepted.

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

/// The store of this name.
///
/// # Errors
/// An unknown name; the message lists the known ones.
pub fn find(name: &str) -> Result<&'static StoreKind, ConfError> {
    STORES.iter().find(|k| k.name == name).ok_or_else(|| {
        let known: Vec<&str> = STORES.iter().map(|k| k.name).collect();
        ConfError(format!("no store \"{name}\"; known: {}", known.join(", ")))
    })
}
