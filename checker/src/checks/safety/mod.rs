//! Safety checks: something happened that a lock must never allow.
//!
//! Each public module is one check. The private modules hold detectors that several checks share.

pub(super) mod double_holder;
pub(super) mod fence_monotonic;
pub(super) mod holder_rejected;
mod lease_limit;
pub(super) mod lease_overrun;
pub(super) mod linearizable;
pub(super) mod lost_update;
mod overlapping_grants;
pub(super) mod owner_only;
mod pending;
mod readable_values;
pub(super) mod reentrant;
pub(super) mod rejected_write;
pub(super) mod revoked_early;
pub(super) mod stale_fence;
mod stale_operations;
mod store_order;
pub(super) mod unheld_write;
mod unreturned_grants;
