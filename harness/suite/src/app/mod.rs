//! The subject of `fencepost test --app`: a program that takes a lock, as it is.
//!
//! Fencepost knows nothing about the program's lock. It runs *copies* of the program, one after
//! another at first, and then at the same time and under faults. The *outcome* of a case is the
//! data in the [`services`] and the outside calls. It must match the outcome of a serial run.

pub(crate) mod cases;
mod driver;
pub(crate) mod findings;
pub(crate) mod schedule;
mod services;
