//! Tests a worker's own store, by letting a new holder overtake the old one at each request of a
//! read or a write.

mod cases;
mod driver;
pub(crate) mod findings;
pub(crate) mod schedule;
