//! The place in the source code of the client under test that sent a request: its call stack and
//! the surrounding lines. `fencepost test` shows it with a finding, as in
//! `sent from shop/locks.py:41 in release`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// One call on a worker's stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frame {
    pub file: String,
    pub line: u32,
    pub function: String,
    /// `file` is relative to the folder in which the test ran.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_project: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Source {
    /// The call that sent the request, and then its callers.
    pub frames: Vec<Frame>,
    /// The lines around the first frame, each with its number, if its file could be read.
    pub lines: Vec<(u32, String)>,
}

/// What is known about a call that never returned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Hang {
    /// The code in which the call is stuck. It has no frames if the worker did not report them.
    #[schemars(with = "serde_json::Value")]
    pub source: Source,
    /// True if the call is looping. The first frame is then one line of its loop.
    pub is_loop: bool,
    /// True if an acquire kept waiting after a release, although no request had failed.
    pub missed_release: bool,
}

impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{} in {}", self.file, self.line, self.function)
    }
}
