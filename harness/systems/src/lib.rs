//! The hosts that run processes, the lock services, and the scenario files that name both.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub)]

#[macro_use]
extern crate fencepost_secrets;

pub mod certificates;
pub mod heal;
pub mod host;
pub mod images;
pub mod outputs;
mod quantities;
pub mod quoting;
pub mod refusal;
pub mod scenario;
pub mod system;
