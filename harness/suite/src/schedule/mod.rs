//! Schedules the cases of `fencepost test`: decides when each runs, in which worker processes, and
//! whether it must run again.
//!
//! [`discover`] learns the lock's features. The [`queue`] then runs as many cases at once as the
//! machine's [`capacity`] allows, while [`calibrate`] measures the lock's normal timing. The queue
//! grows during the test, because each request that an operation is seen to send gets cases of its
//! own. Each [`attempt`] at a case is saved as a [`folder`]. It is then appended to the
//! [ledger](super::findings::ledger), which decides whether the case runs again.
//!
//! A server case needs a cluster of its own, so [`servers`] schedules those. [`store`] schedules
//! the cases of a worker's own store.

mod attempt;
mod calibrate;
mod capacity;
mod context;
mod diagnose;
mod discover;
mod folder;
mod pool;
mod progress;
mod queue;
mod ranking;
mod recordings;
mod rivals;
mod seating;
mod servers;
mod session;
mod spare;
mod store;
mod waiting;

pub use self::folder::SURVEY;
pub(super) use self::servers::test as test_servers;
pub(super) use self::session::test;
