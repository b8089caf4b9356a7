//! Derives the result of each test case from its saved folder: whether it passed and, for a
//! failure, the cause, the likely fix and the client's source line. It adds what needs the proxy or
//! a case's name to the model of `fencepost_findings`. Nothing here needs a running worker or
//! server.
//!
//! Each attempt at a case is processed in this order:
//!
//! - `verdict` runs the checker on the attempt's folder.
//! - `violations` separates the checker's results into distinct failures.
//! - `diagnosis` and `fixes` explain the failure of a client case, and `server_failure` describes
//!   that of a server case.
//! - `store_failure` does all of that for a case of the worker's own store.
//! - `excuses` decides whether noise, such as an overloaded machine, can explain a failure.
//! - `ledger` collects the attempts, and derives the case's result from all of them.

mod diagnosis;
mod excuses;
mod fixes;
mod foreign_write;
mod free_lock;
pub(super) mod gaps;
pub mod known_file;
#[cfg(test)]
mod known_tests;
pub(super) mod ledger;
#[cfg(test)]
mod ledger_tests;
mod past;
mod precautions;
pub(super) mod salvage;
mod server_failure;
pub(super) mod source;
mod stale_response;
pub(super) mod store_failure;
mod stray_requests;
pub(super) mod verdict;
pub(crate) mod violations;
mod waste;
