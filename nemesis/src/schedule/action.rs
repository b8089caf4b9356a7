//! The actions that the fault scheduler asks the controller to perform: install a fault, heal one,
//! or let a worker continue an operation that was suspended to wait for a fault.

use serde::{Deserialize, Serialize};

use crate::order::Order;

/// What the controller has to do now.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase", deny_unknown_fields)]
pub enum Action {
    Install {
        order: Order,
    },
    Heal {
        id: String,
        why: String,
    },
    /// Sends `{"go":op}` to this worker, to resume an operation that waits at a named point in its
    /// code.
    Go {
        worker: u32,
        op: u64,
    },
}
