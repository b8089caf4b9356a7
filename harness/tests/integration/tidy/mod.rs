//! Helpers that parse Rust source for the tests in `architecture.rs`. They find the imports between
//! files.

mod imports;
pub mod modules;
