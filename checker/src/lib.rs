//! Linearizability and lock-safety checks over histories of concurrent operations.
//!
//! [`check_events`] judges a history of events by one of the built-in models;
//! [`check`] judges operations by any [`Model`].

#![warn(unreachable_pub)]

pub mod checks;
mod details;
mod engine;
mod error;
pub mod exit;
pub mod explain;
mod fast;
pub mod fold;
mod intake;
pub mod judge;
pub mod kind;
mod memory;
mod model;
pub mod models;
pub mod ops;
mod options;
mod pair;
mod report;
mod search;
pub mod store;
// Unit tests use a part of it.
#[cfg(test)]
#[allow(dead_code, unreachable_pub)]
#[path = "../testkit/src/lib.rs"]
mod testkit;
pub mod tried;
pub mod verdict;
mod vocabulary;

/// The test kit names this crate so.
#[cfg(test)]
extern crate self as fencepost_checker;

pub use self::engine::{check, check_events, check_history, check_records};
pub use self::error::CheckError;
pub use self::intake::{Intake, OwnerBy, Unjudged};
pub use self::kind::ModelKind;
pub use self::model::Model;
pub use self::models::values::clip;
pub use self::ops::{NEVER, Timed};
pub use self::options::{Engine, Options};
pub use self::report::{KeyViolation, Outcome, Report, Spent};
pub use self::vocabulary::{MODELS, ModelEntry};

/// The README's example, run as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
