//! The controller's side of a worker: its command line, its pipes and the protocol on them.

pub mod check;
pub mod command_lock;
mod error;
pub mod launch;
mod link;
mod negative_token;
mod session;
#[cfg(test)]
mod session_tests;
pub mod source;
pub mod stack;

pub use self::error::WorkerError;
pub use self::link::{Link, Reading};
pub use self::session::{Asked, Heard, Session};
