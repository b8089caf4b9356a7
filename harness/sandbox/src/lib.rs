//! Runs an unchanged program as if on a machine of its own, and lets its time pass on demand.
//!
//! A [`Machine`] has its own network, host name and temporary folder. A [`Program`] on it is
//! traced, so every process that it starts gets the shifted clocks, and none outlives the
//! controller. The kernel shows when all its threads sleep, and until when. [`Program::advance`]
//! moves its clocks, and ends the waits that are then overdue. That works below the language's
//! runtime, so it also reaches Go and statically linked programs.
//!
//! The isolation guards against mistakes, such as a forgotten `.env`. It does not confine a
//! malicious program.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub, clippy::print_stdout, clippy::print_stderr)]

mod clocks;
mod connections;
mod error;
mod machine;
mod mounts;
mod program;
mod resolver;
#[cfg(test)]
mod tests;
mod threads;
mod tracer;
mod waits;

pub use self::clocks::Offsets;
pub use self::connections::Destination;
pub use self::error::SandboxError;
pub use self::machine::{Machine, Site};
pub use self::program::{Activity, Exit, Launch, Program, Timer};
pub use self::threads::are_asleep;
pub use self::waits::has_monotonic_deadline;
