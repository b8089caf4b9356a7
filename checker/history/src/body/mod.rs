//! Typed contents of the events in a lock history, as docs/reference/history-format.md defines
//! them.
//!
//! [`Body::decode`] reads an event and [`Body::encode`] builds its value. Field names are spelled
//! only in this module. A field that is missing or has the wrong type is treated as absent.
//! Histories of other objects keep their untyped [`Value`](crate::Value)s.

mod claimants;
mod decode;
mod encode;
mod output_empty;
#[cfg(test)]
mod tests;
mod types;

pub use self::types::*;
