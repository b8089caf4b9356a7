//! Lock-safety checks: one file each, and one line in [`CHECKS`] (`registry.rs`).
//!
//! All of them stream: [`Lineup`] takes a run's events one by one; [`crate::judge::Live`] does so
//! during the run. What each check means is in its file; the words are those of
//! docs/reference/outcomes.md and the design.

mod available;
mod check;
mod coverage;
mod cycle;
mod finding;
mod lineup;
mod liveness;
mod priority;
mod registry;
mod safety;
mod tally;

pub use self::check::{Answers, Check, Cx, Entry, New};
pub use self::coverage::applied;
pub use self::cycle::shortest_cycle;
pub use self::finding::{Finding, Findings, plural, seconds, unknown};
pub use self::lineup::{Lineup, Results};
pub use self::priority::told;
pub use self::registry::*;
pub use self::safety::linearizable::{is_modelled, pictured};
use self::safety::{
    double_holder, fence_monotonic, lease_overrun, linearizable, lost_update, owner_only,
    reentrant, stale_fence, unheld_write,
};
