//! The integration tests of the checker.
#![allow(clippy::unwrap_used)]

mod as_text;
mod by_hand;
mod corpus;
mod faults;
mod judge;
mod library;
mod limits;
mod lock_checks;
mod mangled;
mod store;
mod tokenless;
