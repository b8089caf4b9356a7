//! Keeps secrets and terminal control codes out of what is printed or saved.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub)]

#[macro_use]
pub mod out;
pub mod passwords;
