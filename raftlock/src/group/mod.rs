//! One group on one node: the driver that turns requests into log entries and timers into expiries, and the
//! applier that feeds committed entries to the machine and its outputs to clients.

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

pub use applier::Applier;
pub use batch::Batch;
pub use driver::{Backend, Driver, ProposeError};
pub use hub::Notice;
pub use inbox::{Cmd, Group};
pub use reply::{Answer, ReplyTo};
pub use shared::Shared;
pub use watch::Happened;
