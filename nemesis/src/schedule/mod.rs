//! The fault scheduler, which decides when the faults in a scenario's `[[faults]]` entries (its
//! *plans*) are installed and healed. The controller gives it the time and the run's events, and
//! performs the actions that it returns. It has no clock and no I/O, and its only randomness is the
//! run's seed.
//!
//! An event that can trigger or end a fault, such as a grant, is a *cue*. To hit an exact moment, a
//! plan can wait for a *point*: a named place in a worker's code, such as `before-store-write`. If
//! a request names a point in its `stop_at` field, the worker suspends the operation there until
//! the controller sends `go`.
//!
//! The controller uses the scheduler like this:
//!
//! ```text
//! at the start:          s = Scheduler::new(plans, seed, ttl), or Scheduler::replay(lines)
//! after a worker's init: s.lacks_point(worker, point), if the worker cannot stop there
//! before each write:     s.stop_at(worker, lock, now) gives the request's `stop_at`
//! for each cue:          actions = s.on_cue(&cue, now)
//! as time passes:        actions = s.tick(now), at s.next_tick() or every few ms
//! when the load ends:    actions = s.end(now), the last Heal and Go actions
//!
//! for each action:
//!   Install{order}: prepare and install the fault, then actions = s.settled(id, hit, since, now),
//!                   where `hit` is the affected processes and `since` is when it took effect
//!   Heal{id}:       heal the fault, then s.healed(id, now)
//!   Go{worker, op}: send {"go":op} to the worker, so that the suspended operation continues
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
