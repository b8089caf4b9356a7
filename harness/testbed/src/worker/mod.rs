//! The controller's side of a worker: its command line, its pipes and the protocol on them.

pub(crate) mod check;
pub(crate) mod command_lock;
mod error;
pub(crate) mod launch;
mod link;
pub(crate) mod promises;
mod session;
#[cfg(test)]
mod session_tests;
pub(crate) mod source;
pub(crate) mod stack;

pub(crate) use self::error::WorkerError;
pub(crate) use self::link::{Link, Reading};
pub(crate) use self::session::{Asked, Heard, Session};
