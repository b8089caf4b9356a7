//! Explains the failure of a client case from its saved folder: the cause, and the likely fix.
//! Nothing here needs a running worker or server.
//!
//! - `examine` collects the failures and the notes of an attempt from the other files.
//! - `diagnosis` and `fixes` explain a violation that the checker has found.
//! - `stale_response` and `stray_requests` find failures that only the proxy's trace shows.
//! - `waste` and `idle_limit` write the notes about a client that has passed.

mod diagnosis;
mod examine;
mod fixes;
mod foreign_write;
mod free_lock;
mod idle_limit;
mod past;
mod precautions;
mod stale_response;
mod stray_requests;
mod waste;

pub(crate) use self::examine::examine;
