//! The one model of a result that `fencepost run` and `fencepost test` share.
//!
//! A result is a list of cases ([`Results`]), and a run is a single case. A case can have
//! *violations* ([`Failure`]) and *gaps*. [`Results::findings`] groups the violations that show one
//! bug, which matters only for display. [`known`] accepts each violation and each gap by itself.
//!
//! Nothing here draws a report, or needs a clock, a process or a network. This crate is internal
//! to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub)]

pub mod advice;
pub mod app;
pub mod causes;
mod crash_points;
mod error;
mod evidence;
mod failure;
mod faults;
pub mod file;
pub mod fingerprint;
pub mod gaps;
mod grouping;
pub mod incident;
pub mod json;
pub mod kind;
pub mod known;
mod noise;
mod open;
mod outcome;
mod results;
pub mod run;
mod same_bug;
mod source;
mod upgrade;

pub use self::crash_points::{CrashPoint, Reached};
pub use self::error::ReportError;
pub use self::evidence::{
    EVIDENCE_FILE, Evidence, Gap, GapCause, GapKind, Link, Proof, ProofKind, Step, Tally, Trigger,
};
pub use self::failure::{
    ALL_FAULTS, CLIENT_CRASH, Failure, MANY_CALLS, SERVICE, STALE_RESPONSE, STORE, STRAY_REQUESTS,
    ServerCause, name_servers,
};
pub use self::faults::{FaultNames, UnknownFault};
pub use self::kind::Kind;
pub use self::noise::{ClockStep, Delay, Noise};
pub use self::outcome::no_longer_occurs;
pub use self::results::{
    CaseResult, CaseStatus, FINDINGS_FILE, Known, Paths, RESULTS_FILE, RUN, Recorded, Repeats,
    Results, RunSummary, ServerSummary,
};
pub use self::same_bug::Key;
pub use self::source::{Frame, Hang, Source};
