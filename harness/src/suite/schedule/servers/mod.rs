//! Schedules the cases of `fencepost test --servers`.
//!
//! The [`survey`] tries the service out once. Each [`attempt`] at a case then gets a new
//! [`deployment`] of the servers, so it starts on a healthy cluster, and several can run at once.

mod attempt;
mod deployment;
mod session;
mod survey;

pub(in crate::suite) use self::session::test;
