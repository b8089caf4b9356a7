//! Defines the content of one Raft log entry: a batch of lock and session operations. A batch also
//! identifies the node that proposed it, so that this node can reply to the callers.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::machine::Op;

/// The content of one log entry.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Batch {
    /// The node that proposed it.
    pub origin: u64,
    /// A random number drawn when that node started, so that a batch from before a restart is not
    /// mistaken for a new one.
    pub boot: u64,
    /// The proposer's sequence number for the batch.
    pub sequence: u64,
    /// The proposer's wall clock in milliseconds since the Unix epoch. It is used only for
    /// display.
    pub at_ms: u64,
    pub ops: Vec<Op>,
}

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "batch {} of node {} with {} operations",
            self.sequence,
            self.origin,
            self.ops.len()
        )
    }
}
