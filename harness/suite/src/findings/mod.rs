//! Derives the result of each test case from its saved folder: whether it passed and, for a
//! failure, the cause, the likely fix and the client's source line. It adds what needs the proxy or
//! a case's name to the model of `fencepost_findings`. Nothing here needs a running worker or
//! server.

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
pub(super) mod verdict;
pub(crate) mod violations;
mod waste;
