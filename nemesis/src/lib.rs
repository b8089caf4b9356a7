//! Injects faults, such as pauses, partitions and clock skew, into a run's nodes and workers, and
//! returns evidence that each took effect. "Nemesis" is Jepsen's name for this component.
//!
//! The controller feeds a scenario's `[[faults]]` ([`schedule::Plan`]) to a
//! [`schedule::Scheduler`], which decides when to install and heal each fault. A [`Nemesis`]
//! carries out those decisions, and the controller records each [`Report`] in the history. A fault
//! works with processes ([`Proc`]) and capability traits ([`env`](mod@env)), and never with a
//! particular lock service or host.
//!
//! To add a fault, add a file in `faults/` and a line in [`registry`].

#![warn(unreachable_pub)]

pub mod env;
pub mod far;
mod fault;
pub mod fault_params;
mod faults;
pub mod fuse_disk;
pub mod mend;
mod net;
mod order;
pub mod presets;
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
mod tree;
pub mod vdso;

pub use self::env::Env;
pub use self::fault::{Fault, Handle, Installed};
pub use self::faults::family::Family;
pub use self::faults::misplaced_data::check_place_of_data;
pub use self::order::Order;
pub use self::process::{Members, Proc, ProcId, Stat, tree};
pub use self::receipt::{Reason, Receipt};
pub use self::runner::{Nemesis, Report};
pub use self::target::{Target, Targets};
pub use self::tree::IDLE_PROGRAM;
