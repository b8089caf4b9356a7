//! The checks of a lock's history. Each is one file, and one line in [`CHECKS`] (`registry.rs`).
//!
//! `safety/` looks for what must never happen, and `liveness/` for what must eventually happen.
//! [`Lineup`] feeds a run's events to all of them, and [`crate::judge::Live`] does so during the
//! run. checker/safety.md and checker/liveness.md state the rule of each.

mod available;
mod check;
mod coverage;
mod cycle;
mod finding;
mod lineup;
mod liveness;
mod occurrences;
mod priority;
mod registry;
mod safety;
mod tally;

pub use self::check::{Answers, Check, Cx, Entry, New};
pub use self::coverage::applied;
pub(crate) use self::coverage::never_applied;
pub use self::cycle::shortest_cycle;
pub use self::finding::{Finding, Findings, plural, seconds, unknown};
pub use self::lineup::{Lineup, Results};
pub use self::priority::{rank, reproduced, told};
pub use self::registry::*;
pub use self::safety::linearizable::{is_modelled, pictured};
