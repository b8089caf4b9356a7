//! Defines the cases of `fencepost test`, each of which is a list of [`Action`]s. Nothing here runs
//! a process or reads a clock.
//!
//! There are three kinds of [`Case`]:
//!
//! - A [`List`] of client steps, such as `A.acquire+B.wait`, which is generated or given by a user.
//! - Hand-written [`sequences`] of actions.
//! - One lock [`Operation`], whose requests are hit by faults called [`disturbances`].
//!
//! Every case closes with the same actions, called its [`ending`], which test that the lock still
//! works. The [`plan`] derives the cases from what a lock promises and from the requests that it
//! sends.
//!
//! The cases of `fencepost test --servers` are in [`servers`], and those of a worker's own store in
//! [`store`].

mod action;
mod actor;
mod case;
mod catalog;
mod describe;
mod disturbances;
pub(super) mod ending;
mod generate;
mod list;
mod lock;
mod model;
mod opening;
mod operation;
pub(super) mod plan;
mod polling;
pub(crate) mod selection;
mod sequences;
pub(super) mod servers;
pub(super) mod store;
pub(super) mod walk;

pub(super) use self::action::{
    Action, INTERVENTION, Name, Passage, Race, Reach, Target, Terms, Trap,
};
pub(super) use self::actor::Actor;
pub(super) use self::case::Case;
pub(super) use self::list::{List, Move, Verb};
pub use self::lock::NO_SYSTEM;
pub(super) use self::lock::{
    LONG_LEASE, Lock, Need, PERMITS, REALISTIC_LEASE, SLACK, WATCHED_LEASES,
};
pub(super) use self::operation::Operation;
pub(super) use self::sequences::{Lease, Waiver};
pub(super) use self::servers::{
    FAILOVER, FREED_FACTOR, Role, Routing, ServerAction, ServerFault, ServerList, ServerStep,
    Servers,
};
