//! The fault scheduler, which decides when the faults in a scenario's `[[faults]]` entries (its
//! *plans*) are installed and healed. The controller gives it the time and the run's events, and
//! performs the actions that it returns. It has no clock and no I/O, and its only randomness is the
//! run's seed.
//!
//! A controller's loop:
//!
//! ```text
//! let mut s = Scheduler::new(plans, seed, ttl)?;      // or Scheduler::replay(lines)
//! s.lacks_point(worker, "before-store-write");        // from each init reply
//! loop: actions = s.on_cue(&cue, now)                 // after each acknowledged operation
//!       actions = s.tick(now)                         // at s.next_tick() or every few ms
//!       for a in actions:
//!         Install(order) → nemesis.prepare, install → s.settled(&id, &targets, in place since, now)
//!         Heal{id}       → nemesis.heal(&id)           → s.healed(&id, now)
//!         Go{op, ..}     → send {"go":op} to that worker
//! before a write is sent: s.stop_at(worker, lock) → the request's `stop_at`
//! at the end of the load: s.end(now) gives the last Heal and Go actions
//! ```

mod action;
mod cue;
mod engine;
mod fire;
mod firing;
mod plan;
mod save;
mod serves;
mod span;
mod state;

pub use self::action::Action;
pub use self::cue::{Cue, CueKind};
pub use self::plan::{Choice, On, Piece, Plan, PlanError, Until};
pub use self::save::{Line, SaveError, read_lines};
pub use self::serves::Demand;
pub use self::span::{Span, SpanError};
pub use self::state::Scheduler;

#[cfg(test)]
mod tests;
