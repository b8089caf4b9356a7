//! Defines the cases of `fencepost test --servers`, which look for bugs in a lock service.
//!
//! A case keeps locks in every state, applies a short [`ServerList`] of [`ServerStep`]s such as
//! `isolate.leader+outlast+heal`, and then audits the locks. The [`plan`] generates the lists from
//! what the [`Servers`] offer, and [`chain`] joins them.

pub(crate) mod chain;
mod choices;
mod fault;
mod list;
mod moment;
pub(crate) mod plan;
pub(crate) mod search;
mod service;
mod step;
#[cfg(test)]
mod tests;
mod tries;
pub(super) mod walk;

pub(crate) use self::choices::{Choices, Parts, Peers};
pub(crate) use self::fault::{Capability, ServerFault};
pub(crate) use self::list::{ServerAction, ServerList, Timing};
pub(crate) use self::moment::{Moment, Phase, Points, crash_points, is_structural, rescaled};
pub(crate) use self::service::{FREED_FACTOR, Lack, Routing, Servers};
pub(crate) use self::step::{Role, ServerStep};
