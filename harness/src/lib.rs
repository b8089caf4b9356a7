//! The library behind the `fencepost` command. It starts a lock service and its clients, injects
//! faults, records a history and passes it to the checker. ARCHITECTURE.md describes its modules.

#![warn(unreachable_pub)]

#[macro_use]
mod out;

pub mod batch;
mod certificates;
pub mod cli;
mod doctor;
pub mod heal;
pub mod host;
mod hunt;
pub mod images;
mod outputs;
mod passwords;
mod proxy;
mod quantities;
mod quoting;
mod record;
mod refusal;
mod run;
mod scenario;
mod selftest;
mod serve;
mod suite;
pub mod system;
mod testbed;
mod worker;
