//! The library behind the `fencepost` command. It starts a lock service and its clients, injects
//! faults, records a history and passes it to the checker. ARCHITECTURE.md describes its modules.

#![warn(unreachable_pub)]

#[macro_use]
extern crate fencepost_secrets;

pub mod batch;
pub mod cli;
mod doctor;
mod hunt;
mod selftest;
mod serve;
