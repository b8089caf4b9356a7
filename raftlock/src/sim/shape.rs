//! Sets the parameters of a simulated run. The numbers of initial replicas, clients and locks are
//! fixed. The seed chooses the lock mode, the lock-delay and the number of Raft groups.

use std::time::Duration;

use fencepost_history::Mode;
use rand::RngExt;
use rand::rngs::SmallRng;

/// The initial number of replicas.
pub(super) const REPLICAS: u64 = 3;
/// The maximum number of replica machines.
pub(super) const MACHINES: u64 = 5;
pub(super) const CLIENTS: u64 = 4;
pub(super) const LOCKS: u64 = 2;
pub(super) const CLIENT_PORT: u16 = 70;
pub(super) const PEER_PORT: u16 = 71;

/// The lock settings of a run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shape {
    pub mode: Mode,
    pub permits: u64,
    pub lock_delay: Duration,
    /// The number of lock groups. All buckets start in the first.
    pub groups: u32,
}

impl Shape {
    pub(crate) fn draw(rng: &mut SmallRng) -> Self {
        Shape {
            mode: [
                Mode::Exclusive,
                Mode::Exclusive,
                Mode::Exclusive,
                Mode::Exclusive,
                Mode::Shared,
                Mode::Semaphore,
            ][rng.random_range(0..6)],
            permits: 2,
            lock_delay: Duration::from_millis([0, 0, 0, 300][rng.random_range(0..4)]),
            groups: [1, 2, 2, 3][rng.random_range(0..4)],
        }
    }
}
