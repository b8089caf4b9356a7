//! Tests a lock client, by disturbing each of its requests and by running fixed orders of
//! operations and faults.

pub(crate) mod cases;
pub(crate) mod driver;
pub(crate) mod findings;
pub(crate) mod schedule;
