//! Schedules the cases of a lock client: decides when each runs, in which worker processes, and
//! whether it must run again.
//!
//! [`discover`] learns the lock's features. The [`subject`] then lets as many cases run at once as
//! the machine's capacity allows, while [`calibrate`] measures the lock's normal timing. The queue
//! grows during the test, because each request that an operation is seen to send gets cases of its
//! own. Each [`attempt`] at a case is saved as a folder. It is then appended to the
//! [ledger](crate::engine::ledger), which decides whether the case runs again.

mod attempt;
mod calibrate;
mod context;
mod diagnose;
pub(crate) mod discover;
mod pool;
mod recordings;
mod reproduce;
pub(crate) mod rivals;
mod scheduled;
mod search;
mod seating;
mod session;
mod settings;
mod spare;
mod subject;

pub(crate) use self::context::Context;
pub(crate) use self::session::{survey_lock, test_lock};
pub(crate) use self::spare::SpareServers;
