//! Linearizability and lock-safety checks over histories of concurrent operations.
//!
//! This example records a lock that is granted twice, and gets a violation:
//!
//! ```
//! use std::time::Instant;
//!
//! use fencepost_checker::LockRecorder;
//! use fencepost_checker::verdict::Verdict;
//!
//! let start = Instant::now();
//! let locks = LockRecorder::new(move || start.elapsed());
//!
//! // Record each request before it is sent, and each response after it is read.
//! let request = locks.acquire(0, "jobs", None);
//! let grant = request.granted(Some(1));
//! locks.release(&grant).released(Some(true));
//! locks.acquire(1, "jobs", None).granted(Some(2));
//! locks.check().assert_passed();
//!
//! // Worker 2 is granted the lock while worker 1 still holds it.
//! locks.acquire(2, "jobs", None).granted(Some(3));
//! let result = locks.check();
//! assert_eq!(result.checks["double-holder"].verdict, Verdict::Violated);
//! ```
//!
//! | to check | record with | then call |
//! |---|---|---|
//! | a lock | [`LockRecorder`] | [`LockRecorder::check`] |
//! | your own [`Model`] or [`NondeterministicModel`] | [`Recorder`] | [`check_model`] |
//! | events, against a built-in model | | [`check_events`] |
//! | a run folder, or its events | | [`judge::judge`], [`judge::judge_events`] |
//!
//! The crate's README is a guide with more examples.

#![warn(unreachable_pub)]

pub mod brute;
pub mod checks;
mod details;
mod display;
mod engine;
mod error;
pub mod exit;
pub mod explain;
mod fast;
pub mod fold;
pub mod generate;
#[cfg(test)]
mod growth_tests;
mod intake;
pub mod json_log;
pub mod judge;
pub mod kind;
mod leadership;
mod leases;
mod memory;
mod model;
pub mod models;
mod nondeterministic;
pub mod ops;
mod options;
pub mod packed;
mod pair;
mod read_ahead;
pub mod record;
mod report;
mod search;
pub mod store;
mod streamed;
pub mod tried;
mod upgrade;
pub mod verdict;
mod vocabulary;
mod work;

pub use self::engine::{check, check_events, check_history, check_model, check_records};
pub use self::error::CheckError;
pub use self::intake::{Intake, OwnerBy, Unjudged, Unread};
pub use self::kind::ModelKind;
pub use self::leases::{Leases, check_leases};
pub use self::model::Model;
pub use self::models::values::clip;
pub use self::nondeterministic::{NondeterministicModel, PowerSet};
pub use self::ops::{NEVER, Timed};
pub use self::options::{Engine, Options};
pub use self::record::{LockRecorder, Recorder};
pub use self::report::{KeyViolation, Outcome, Report, Spent};
pub use self::streamed::{Streamed, check_stream};
pub use self::vocabulary::{MODELS, ModelEntry};

/// The README's examples, run as tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
