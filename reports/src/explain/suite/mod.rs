//! Explains the results of `fencepost test`.

pub(crate) mod aliases;
pub(crate) mod app;
mod crash;
pub(crate) mod excerpt;
pub(crate) mod findings;
mod gaps;
pub(crate) mod grid;
pub(crate) mod harm;
mod loops;
pub(crate) mod remarks;
pub(crate) mod server_logs;
pub(crate) mod server_story;
mod servers;
