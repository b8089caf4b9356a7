//! Faults for processes and network namespaces, with receipts.
//!
//! The controller resolves a scenario's `[[faults]]` ([`schedule::Plan`]) with a pure
//! [`schedule::Scheduler`], hands its actions to a [`Nemesis`], and records the
//! [`Report`] of each in the history. A fault knows processes ([`Proc`]) and
//! capabilities ([`env`](mod@env)), never a lock service or a host.
//!
//! Adding a fault is one file in `faults/` and one line in [`registry`].

#![warn(unreachable_pub)]

pub mod env;
pub mod far;
mod fault;
mod faults;
pub mod layer;
pub mod mend;
mod net;
mod order;
mod process;
mod receipt;
pub mod registry;
pub mod release;
mod resolve;
mod runner;
pub mod schedule;
mod target;
#[cfg(test)]
mod testing;
pub mod vdso;

pub use self::env::Env;
pub use self::fault::{Fault, Handle, Installed};
pub use self::order::Order;
pub use self::process::{Members, Proc, ProcId, Stat};
pub use self::receipt::{Reason, Receipt};
pub use self::runner::{Nemesis, Report};
pub use self::target::{Target, Targets};
