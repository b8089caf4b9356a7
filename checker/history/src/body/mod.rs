//! What an event of a lock's history carries, as types: docs/reference/history-format.md in code.
//!
//! [`Body::decode`] reads an event and [`Body::encode`] makes its value; the words live here and
//! nowhere else. What is absent, or is not what it should be, is read as not said. Histories of
//! other objects keep their [`Value`](crate::Value)s.

mod decode;
mod encode;
mod output_empty;
#[cfg(test)]
mod tests;
mod types;

pub use self::types::*;
