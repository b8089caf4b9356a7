//! The built-in worker (`fencepost worker`), the lock clients that it runs, and the stores that
//! those locks protect. `docs/reference/worker-protocol.md` specifies how the worker talks to the
//! controller.
//!
//! The load is not generated here: the controller decides when each operation starts (crate
//! `fencepost`, `run/core`).

#![warn(unreachable_pub)]

pub mod locks;
pub mod protocol;
pub mod stores;
#[cfg(test)]
mod testing;
mod wire;
pub mod worker;

pub use self::wire::redis::RedisLink;
