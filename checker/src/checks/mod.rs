//! Lock-safety checks: one file each, and one line in [`CHECKS`] (`registry.rs`).
//!
//! All of them stream: [`Lineup`] takes a run's events one by one; [`crate::judge::Live`] does so
//! during the run. What each check means is in its file; the words are those of
//! docs/reference/outcomes.md and the design.

mod available;
mod barred;
mod check;
mod coverage;
mod crossing;
mod deadlock;
mod double_holder;
mod fair;
mod fence_monotonic;
mod finding;
mod freed_in_time;
mod herd;
mod lease_overrun;
mod linearizable;
mod lineup;
mod lost_early;
mod lost_update;
mod order;
mod owner_only;
mod pending;
mod reentrant;
mod refused;
mod registry;
mod servers;
mod serving;
mod stale_fence;
mod tally;
mod together;
mod told;
mod unheld_write;

pub use self::check::{Answers, Check, Cx, Entry, New};
pub use self::coverage::applied;
pub use self::finding::{Finding, Findings, plural, seconds, unknown};
pub use self::linearizable::{is_modelled, pictured};
pub use self::lineup::{Lineup, Results};
pub use self::order::shortest_cycle;
pub use self::registry::*;
pub use self::told::told;
