//! Defines the cases of `fencepost test --servers`, which look for bugs in a lock service.
//!
//! A case keeps locks in every state, applies a short [`ServerList`] of [`ServerStep`]s such as
//! `isolate.leader+outlast+heal`, and then audits the locks. The [`plan`] generates the lists from
//! what the [`Servers`] offer.

mod fault;
mod list;
mod moment;
pub(in crate::suite) mod plan;
pub(in crate::suite) mod search;
mod service;
mod step;
#[cfg(test)]
mod tests;

pub(in crate::suite) use self::fault::{Capability, ServerFault};
pub(in crate::suite) use self::list::{ServerAction, ServerList, Timing};
pub(in crate::suite) use self::moment::{Moment, Phase, crash_points, is_structural, rescaled};
pub(in crate::suite) use self::service::{FREED_FACTOR, Routing, Servers};
pub(in crate::suite) use self::step::{FAILOVER, Role, ServerStep};
