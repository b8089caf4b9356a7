//! The names of the processes that a run starts, such as `node:0` and `worker:1`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Identifies a process of the run, as histories and schedules do: `node:0`, `worker:1` or
/// `witness`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UnitId {
    Node(usize),
    Worker(usize),
    Witness,
}

impl fmt::Display for UnitId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(i) => write!(f, "node:{i}"),
            Self::Worker(i) => write!(f, "worker:{i}"),
            Self::Witness => write!(f, "witness"),
        }
    }
}

impl UnitId {
    /// The name without a colon, for files and interfaces: `node-0`.
    #[must_use]
    pub fn file_name(self) -> String {
        self.to_string().replace(':', "-")
    }
}
