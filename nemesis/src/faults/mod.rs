//! One file a fault. The others: `cuts` belongs to `partition`, `shape` and `shown` to `packets`, `closer` to
//! `connection-close` and `dual_stack` to all three; `layered` to those named `disk_…`, `rolling` to those that change one
//! node after another, `administered` to those that ask a service to change itself; `elsewhere` is `pause` and `kill` by hooks.

mod administered;
pub mod bucket_move;
pub mod clock;
mod closer;
pub mod connection_close;
pub mod cuts;
pub mod disk;
pub mod disk_corrupt;
pub mod disk_error;
pub mod disk_lost_fsync;
pub mod disk_slow;
mod dual_stack;
pub mod elsewhere;
pub mod failover;
pub mod format_upgrade;
pub mod kill;
mod layered;
pub mod member_add;
pub mod member_replace;
pub mod node_downgrade;
pub mod node_upgrade;
pub mod packets;
pub mod partition;
pub mod pause;
mod rolling;
pub mod shape;
mod shown;
pub mod snapshot;
