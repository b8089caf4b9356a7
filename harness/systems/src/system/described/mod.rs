//! Lock services that are defined in TOML instead of Rust. The file states how to start the
//! servers, what the service promises, and which commands the faults use.

pub(super) mod check;
mod command;
mod compose;
mod containers;
mod definition;
pub(super) mod fill;
mod hooks;
mod params;
mod promises;
mod ready;
mod system;

pub use fencepost_workloads::protocol::Promises;

pub use self::compose::{Proposal, compose_files, find_compose, propose};
pub use self::definition::{Definition, Hooks, Node, Origin};
pub(super) use self::params::split as split_params;
pub use self::params::worker_line;
pub(super) use self::system::open;
