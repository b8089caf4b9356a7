//! The events of a run that can trigger or end a fault, such as a grant or a worker's exit. The
//! controller reports each one to the fault scheduler as a `Cue`.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An event that can trigger a fault. Except for `acquire`, `queued`, `point`, `lost` and `exit`,
/// each means that the controller has read the operation's `ok` response.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum CueKind {
    /// An acquire is about to be sent.
    Acquire,
    /// A worker waits in the service's queue.
    Queued,
    /// An acquire succeeded.
    Grant,
    Renew,
    Read,
    /// A write or an `add` succeeded.
    Write,
    Release,
    /// A worker learned that its lease is gone.
    Lost,
    /// A worker has suspended an operation at a named point, as the schedule requested.
    Point,
    /// A worker's process ended.
    Exit,
}

/// An event of the run, as reported to the fault scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cue {
    pub kind: CueKind,
    pub worker: u32,
    pub lock: Option<Arc<str>>,
    pub owner: Option<Arc<str>>,
    /// For a `point` event, the point's name and the id of the suspended operation.
    pub point: Option<(Arc<str>, u64)>,
}

impl Cue {
    pub fn new(kind: CueKind, worker: u32, lock: Option<Arc<str>>) -> Self {
        Cue {
            kind,
            worker,
            lock,
            owner: None,
            point: None,
        }
    }

    #[must_use]
    pub fn owner(mut self, owner: Option<Arc<str>>) -> Self {
        self.owner = owner;
        self
    }

    /// `op` is the id of the request that waits for `go`.
    #[must_use]
    pub fn at_point(mut self, name: impl Into<Arc<str>>, op: u64) -> Self {
        self.point = Some((name.into(), op));
        self
    }
}
