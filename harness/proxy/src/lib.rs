//! The proxy that records and disturbs a lock client's requests.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub, clippy::print_stdout, clippy::print_stderr)]

pub mod proxy;

use fencepost_secrets::passwords;
use fencepost_systems::{certificates, host};
