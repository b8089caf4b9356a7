//! Raftlock: a lock service, replicated with Raft, with sessions, FIFO waiters and fencing tokens.
//!
//! A client opens a *session*, which is a lease that it keeps alive, and holds locks under it. The
//! locks are divided among one or more *Raft groups*, each with its own log and leader. Every node
//! has a replica of every group.
//!
//! [`machine`] is a pure state machine. The other modules feed it log entries, and deliver its
//! outputs to clients.

#![warn(unreachable_pub)]

pub mod args;
pub mod backup;
pub mod buckets;
mod chance;
pub mod config;
mod consensus;
mod flaw;
pub mod format;
mod group;
mod host;
mod http;
mod logging;
pub mod machine;
mod members;
mod meter;
mod mover;
mod raft;
mod serve;
#[cfg(test)]
mod sim;
mod transport;
pub mod wal;

pub use self::args::ServeArgs;
pub use self::config::Config;
pub use self::logging::{LogFormat, log_to_stderr};
pub use self::serve::{Handle, ServeError, run_until_signal, serve};
