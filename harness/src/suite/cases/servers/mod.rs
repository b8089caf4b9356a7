//! Defines the cases of `fencepost test --servers`, which look for bugs in a lock service.
//!
//! A case keeps locks in every state, applies a short [`ServerList`] of [`ServerStep`]s such as
//! `isolate.leader+outlast+heal`, and then audits the locks. The [`plan`] generates the lists from
//! what the [`Servers`] offer.

mod list;
pub(in crate::suite) mod plan;
mod service;
mod step;
#[cfg(test)]
mod tests;

pub(in crate::suite) use self::list::{ServerAction, ServerList};
pub(in crate::suite) use self::service::{FREED_FACTOR, Routing, Servers};
pub(in crate::suite) use self::step::{CLOCK_JUMP, FAILOVER, Role, ServerFault, ServerStep};
