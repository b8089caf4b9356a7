//! Derives the result of each test case from its saved folder: whether it passed and, for a
//! failure, the cause, the likely fix, the client's source line, and whether a team has accepted it
//! as known. Nothing here needs a running worker or server.

mod diagnosis;
mod excuses;
mod fingerprint;
mod fixes;
mod foreign_write;
mod free_lock;
pub(super) mod gaps;
pub mod known;
mod known_file;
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
