//! The integration tests of the history readers.
#![allow(clippy::unwrap_used)]

mod formats;
mod jsonl;
mod store;
