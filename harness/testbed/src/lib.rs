//! What both drivers share: the servers, the conversation with a worker, and the run folder.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub, clippy::print_stdout, clippy::print_stderr)]

pub mod record;
pub mod testbed;
pub mod worker;

use fencepost_secrets::passwords;
use fencepost_systems::{heal, host, images, outputs, scenario, system};
