//! One file a fault. The others: `cuts` belongs to `partition`, `shape` and `shown` to `packets`,
//! `closer` to `connection-close` and `dual_stack` to all three; `layered` to those named `disk_…`,
//! `rolling` to those that change one node after another, `administered` to those that ask a
//! service to change itself; `elsewhere` is `pause` and `kill` by hooks.

mod administered;
pub(crate) mod bucket_move;
pub(crate) mod clock;
mod closer;
pub(crate) mod connection_close;
pub(crate) mod cuts;
pub(crate) mod disk;
pub(crate) mod disk_corrupt;
pub(crate) mod disk_error;
pub(crate) mod disk_lost_fsync;
pub(crate) mod disk_slow;
mod dual_stack;
pub(crate) mod elsewhere;
pub(crate) mod failover;
pub(crate) mod format_upgrade;
pub(crate) mod kill;
mod layered;
pub(crate) mod member_add;
pub(crate) mod member_replace;
pub(crate) mod node_downgrade;
pub(crate) mod node_upgrade;
pub(crate) mod packets;
pub(crate) mod partition;
pub(crate) mod pause;
mod rolling;
pub(crate) mod shape;
mod shown;
pub(crate) mod snapshot;
