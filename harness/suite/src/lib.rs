//! The driver of `fencepost test`.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub)]

#[macro_use]
extern crate fencepost_secrets;

pub mod suite;

use fencepost_proxy::proxy;
use fencepost_secrets::passwords;
use fencepost_systems::{host, images, refusal, scenario, system};
use fencepost_testbed::{record, testbed, worker};
