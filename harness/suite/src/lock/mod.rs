//! Describes the lock under test, and what its clients can do with it. Every subject uses these
//! terms. Nothing here runs a process or reads a clock.
//!
//! A [`Lock`] has the lock's features and timing, and an [`Actor`] names one of a case's clients. A
//! [`List`] is a series of client moves, such as `A.acquire+B.wait`. The [`Model`] decides which
//! moves are possible, and turns them into [`Action`]s.

mod action;
mod actor;
mod description;
mod list;
mod model;
mod operation;

pub(crate) use self::action::{
    Action, Errors, INTERVENTION, Name, Passage, Race, Reach, Target, Terms, Trap,
};
pub(crate) use self::actor::Actor;
pub use self::description::NO_SYSTEM;
pub(crate) use self::description::{
    LONG_LEASE, Lock, Need, PERMITS, REALISTIC_LEASE, SLACK, WATCHED_LEASES,
};
pub(crate) use self::list::{List, Move, PLAYERS, Verb};
pub(crate) use self::model::Model;
pub(crate) use self::operation::Operation;
