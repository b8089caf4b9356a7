//! Defines the cases of a lock client, each of which is a list of `Action`s. Nothing here runs
//! a process or reads a clock.
//!
//! There are three kinds of [`Case`]:
//!
//! - A `List` of client steps, such as `A.acquire+B.wait`, which is generated or given by a user.
//! - Hand-written [`sequences`] of actions.
//! - One lock `Operation`, whose requests are hit by faults called [`disturbances`], or which runs
//!   during a [`partition`].
//!
//! Every case closes with the same actions, called its [`ending`], which test that the lock still
//! works. The [`plan`] derives the cases from what a lock promises and from the requests that it
//! sends.

mod case;
pub(crate) mod catalog;
mod describe;
mod disturbances;
pub(crate) mod ending;
pub(crate) mod generate;
mod opening;
mod partition;
mod path;
pub(crate) mod plan;
mod polling;
mod sequences;

pub(crate) use self::case::Case;
pub(crate) use self::path::Path;
pub(crate) use self::sequences::Lease;
