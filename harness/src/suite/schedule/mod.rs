//! Which case runs when, in which processes, and what is repeated.
//!
//! [`discover`] learns what the lock offers, and [`calibrate`] measures its normal timing. The
//! [`queue`] then runs as many cases at once as the [`capacity`] allows. A case can reveal
//! requests, and with them further cases. Each [`attempt`] leaves a [`folder`], and [`confirm`]
//! decides which failures must recur alone before they count.

mod attempt;
mod calibrate;
mod capacity;
mod confirm;
mod context;
mod diagnose;
mod discover;
mod folder;
mod pool;
mod progress;
mod queue;
mod recordings;
mod rivals;
mod seating;
mod session;
mod spare;
mod waiting;

pub(super) use self::session::test;
