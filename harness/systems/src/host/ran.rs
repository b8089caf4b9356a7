//! The exit status and output of a helper command that a host has run, such as a readiness check.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The maximum number of output bytes that are captured.
pub(super) const OUTPUT: u64 = 1 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ran {
    pub ok: bool,
    /// Describes the exit status, the signal or the timeout.
    pub how: String,
    /// Standard output and standard error, interleaved, up to one megabyte.
    pub output: String,
}

pub(super) fn late(within: Duration) -> String {
    format!("still running after {within:?}, and killed")
}
