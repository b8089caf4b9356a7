//! The exit status and output of a helper command that a host has run, such as a readiness check.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// What is read of an output.
pub(super) const OUTPUT: u64 = 1 << 20;

/// A command that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ran {
    pub ok: bool,
    /// Its exit status or signal in words, or that it took too long.
    pub how: String,
    /// Standard output and error as they came, a megabyte at most.
    pub output: String,
}

pub(super) fn late(within: Duration) -> String {
    format!("still running after {within:?}, and killed")
}
