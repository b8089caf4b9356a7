//! Helpers that the tests of several crates share.

pub mod needs;
mod scale;
pub mod servers;

pub use fencepost_checker::brute;
pub use fencepost_checker::generate::*;

pub use self::scale::{cases, proptest_cases};
