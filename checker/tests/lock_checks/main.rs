//! The lock-safety checks, clause by clause, and over random histories.
#![allow(clippy::unwrap_used)]

mod asking;
mod available;
mod calm;
mod connections;
mod coverage;
mod double_holder;
mod fence_monotonic;
mod findings;
mod fold;
mod freed_in_time;
mod fuzz;
mod holders;
mod instants;
mod intervals;
mod kleppmann;
mod leaks;
mod lease_overrun;
mod linearizable;
mod live;
mod liveness;
mod lost_early;
mod lost_update;
mod never_flagged;
mod others;
mod owner_only;
mod owners;
mod refusals;
mod script;
mod servers;
mod serving;
mod simulation;
mod stale_fence;
mod tried;
mod waiters;
