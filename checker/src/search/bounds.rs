//! The limits on the time, memory and explored states of the linearizability search, and the
//! reasons for which it can stop without a verdict.

use std::time::{Duration, Instant};

use crate::options::Options;

/// The assumed speed of freeing memory, in bytes per nanosecond.
const FREED: u64 = 4;

/// Bounds of one search.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub deadline: Option<Instant>,
    pub memory: u64,
    pub max_states: u64,
    pub parallel: bool,
}

impl Bounds {
    pub(crate) fn new(options: &Options, started: Instant) -> Self {
        Bounds {
            deadline: options
                .limit
                .map(|l| started + l.saturating_sub(Duration::from_millis(60).min(l / 10))),
            memory: options.memory,
            max_states: options.max_states.unwrap_or(u64::MAX),
            parallel: options.parallel,
        }
    }

    /// Whether the time is up.
    pub(crate) fn late(&self) -> bool {
        self.deadline.is_some_and(|d| Instant::now() >= d)
    }

    /// Whether the time would be up after freeing this many bytes.
    pub(crate) fn late_to_free(&self, bytes: u64) -> bool {
        let freeing = Duration::from_nanos(bytes / FREED);
        self.deadline.is_some_and(|d| Instant::now() + freeing >= d)
    }
}

/// Why a search stopped short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    Time,
    Memory,
    States,
    /// More operations of known outcome are pending at once than there are slots.
    Concurrency,
}
