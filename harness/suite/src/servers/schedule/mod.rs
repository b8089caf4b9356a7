//! Schedules the cases of `fencepost test --servers`.
//!
//! The [`survey`] tries the service out once. Each [`attempt`] at a case then gets a new
//! [`deployment`] of the servers, so it starts on a healthy cluster, and the [`pool`] lets several
//! run at once. Plain cases share their deployments in [`chains`]. A finding is then
//! [shrunk](shrink).

mod attempt;
mod chains;
mod deployment;
mod idle;
mod pool;
mod session;
mod settings;
mod settle;
mod shrink;
mod survey;

pub(crate) use self::session::test;
