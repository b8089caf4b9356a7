//! Explains the failure of a client case from its saved folder: the cause, and the likely fix.
//! Nothing here needs a running worker or server.
//!
//! - `diagnosis` and `fixes` explain a violation that the checker has found.
//! - `stale_response` and `stray_requests` find failures that only the proxy's trace shows.
//! - `waste` writes the notes about a client that is safe but wasteful.

pub(crate) mod diagnosis;
pub(crate) mod fixes;
mod foreign_write;
mod free_lock;
pub(crate) mod past;
mod precautions;
pub(crate) mod stale_response;
pub(crate) mod stray_requests;
pub(crate) mod waste;
