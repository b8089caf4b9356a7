//! The faults that a scenario can inject, one in each file. These files hold supporting code:
//! - `cuts` computes which links `partition` cuts.
//! - `shape` decides what `packets` does to each packet, and `shown` verifies the effect.
//! - `closer` decides which connections `connection-close` closes.
//! - `dual_stack` applies those three network faults to both IPv4 and IPv6.
//! - `layered` gives the `disk_…` faults access to a node's disk.
//! - `rolling` changes one node after another, as in an upgrade.
//! - `administered` asks a service to reconfigure itself.
//! - `elsewhere` pauses and kills external servers with commands that the user provides.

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
pub(crate) mod family;
pub(crate) mod format_upgrade;
pub(crate) mod kill;
mod layered;
pub(crate) mod member_add;
pub(crate) mod member_replace;
pub(crate) mod misplaced_data;
pub(crate) mod node_downgrade;
pub(crate) mod node_upgrade;
pub(crate) mod packets;
pub(crate) mod partition;
pub(crate) mod pause;
mod rolling;
pub(crate) mod shape;
mod shown;
pub(crate) mod snapshot;
