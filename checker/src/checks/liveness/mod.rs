//! Liveness checks: the lock can be acquired when it should be, and operations return.

pub(super) mod deadlock;
pub(super) mod fair;
mod fault_free;
pub(super) mod freed_in_time;
pub(super) mod herd;
mod losses;
pub(super) mod lost_early;
mod refusals;
mod retransmissions;
pub(super) mod returns_in_time;
pub(super) mod servers;
pub(super) mod serving;
pub(super) mod usable;
mod vacancy;
