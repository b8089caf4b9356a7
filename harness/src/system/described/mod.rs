//! A lock service of which no line is written here: a table says how its servers are started, what
//! it promises and which commands do what faults need.

pub(super) mod check;
mod command;
mod definition;
pub(super) mod fill;
mod hooks;
mod promises;
mod ready;
mod system;

pub use fencepost_workloads::protocol::Promises;

pub use self::definition::Definition;
pub(super) use self::system::open;
