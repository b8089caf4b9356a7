//! The driver of `fencepost run`, and the load of `fencepost bench`.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub)]

#[macro_use]
extern crate fencepost_secrets;

pub mod bench;
pub mod run;

use fencepost_secrets::passwords;
use fencepost_systems::{host, images, quoting, scenario, system};
use fencepost_testbed::{record, testbed, worker};
