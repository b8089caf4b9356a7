//! Holds the parts of one Raft group that several tasks on a node use: the lock state machine, the
//! callers that are waiting for a response, and the event counters.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::hub::Hub;
use super::watch::Watch;
use crate::machine::Machine;

/// What the driver, the applier and readers share.
pub(crate) struct Shared {
    machine: Mutex<Machine>,
    hub: Mutex<Hub>,
    /// The counters and the event feed, for metrics and watchers.
    pub watch: Watch,
}

impl Shared {
    /// Wraps a recovered state machine.
    pub(crate) fn new(machine: Machine) -> Arc<Self> {
        Arc::new(Shared {
            machine: Mutex::new(machine),
            hub: Mutex::new(Hub::default()),
            watch: Watch::default(),
        })
    }

    /// Locks the state machine. Hold the guard briefly, and never across an await.
    pub(crate) fn machine(&self) -> MutexGuard<'_, Machine> {
        self.machine.lock()
    }

    /// Locks the registry of waiting callers. Never hold it together with the state machine.
    pub(crate) fn hub(&self) -> MutexGuard<'_, Hub> {
        self.hub.lock()
    }
}
