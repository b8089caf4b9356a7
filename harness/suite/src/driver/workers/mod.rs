//! Runs the worker processes of a test, each behind a proxy of its own.

#[cfg(test)]
pub(super) mod fake;
mod process;
mod worker;

pub(crate) use self::process::{Call, Process, now};
pub(super) use self::process::{Envelope, Report, Subscriber, describe_processes};
pub(crate) use self::worker::Worker;
pub(super) use self::worker::{PING, patience};
