//! Tests a lock service for `fencepost test --servers`, by keeping locks in every state through
//! faults of its servers.

pub(crate) mod cases;
mod driver;
pub(crate) mod findings;
pub(crate) mod schedule;
