//! Runs one whole `fencepost test --app`: the setup, the serial runs, the plain races, and then the
//! cases that follow from them.
//!
//! The cases run one at a time, because each has the services' data and clocks to itself.

mod attempt;
mod command;
mod session;
mod subject;

pub use self::command::{CommandError, check_command};
pub(crate) use self::session::test;
