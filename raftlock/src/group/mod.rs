//! Serves client requests for one Raft group on one node. A cluster divides its locks among one or
//! more such groups, each with its own log, leader and lock state machine.
//!
//! The *driver* turns requests and expired timers into log entries. The *applier* feeds committed
//! entries to the state machine, and sends its outputs to clients.

mod applier;
mod batch;
mod driver;
#[cfg(test)]
mod driver_tests;
mod hub;
mod inbox;
#[cfg(test)]
mod own_clock;
mod reply;
mod shared;
mod timers;
mod watch;

pub(crate) use self::applier::Applier;
pub(crate) use self::batch::Batch;
pub(crate) use self::driver::{Backend, Driver, ProposeError};
pub(crate) use self::hub::Notice;
pub(crate) use self::inbox::{Cmd, Group};
pub(crate) use self::reply::{Answer, ReplyTo};
pub(crate) use self::shared::Shared;
pub(crate) use self::watch::Happened;
