#![allow(clippy::unwrap_used)]
//! Setting Fencepost up outside its checkout: `init`, the CI jobs, and users other than root.

mod action;
#[path = "../common/mod.rs"]
mod common;
mod init;
mod namespaces;
mod runner;

/// Leases of concurrent runs starve on a small machine.
static TURN: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
