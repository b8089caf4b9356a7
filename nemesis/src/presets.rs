//! The faults that Rust code injects directly, as `fencepost test` does. A scenario names its
//! faults and their parameters instead, and the [registry](crate::registry) builds them.

pub use crate::fault::Preset;
pub use crate::faults::clock::{jump_both_clocks, jump_wall_clock};
pub use crate::faults::disk_corrupt::flip_bits;
pub use crate::faults::disk_lost_fsync::lose_unsynced_writes;
pub use crate::faults::disk_slow::delay_syncs;
pub use crate::faults::failover::fail_over;
pub use crate::faults::kill::{kill, kill_after_grace};
pub use crate::faults::member_replace::replace_member;
pub use crate::faults::packets::delay_packets_to_servers;
pub use crate::faults::partition::{isolate, split_in_halves};
pub use crate::faults::pause::pause;
