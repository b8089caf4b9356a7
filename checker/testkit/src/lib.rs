//! Helpers that the tests of several crates share.

pub mod needs;
pub mod servers;

pub use fencepost_checker::brute;
pub use fencepost_checker::generate::*;
