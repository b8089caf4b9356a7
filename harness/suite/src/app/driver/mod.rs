//! Performs the cases of an application.
//!
//! | file | job |
//! |---|---|
//! | [`world`] | The services that all cases share, their data and their clocks. |
//! | [`copy`] | One copy of the program, on a machine of its own and behind its own proxy. |
//! | [`stage`] | The copies of one case. It waits until none of them can get further. |
//! | [`time`] | Lets time pass for the copies and the services together. |
//! | [`play`] | The steps of each kind of case. |
//! | [`record`] | Turns a finished stage into its recording and its trace. |
//!
//! The driver must run on a runtime with one thread. Its proxies then cannot be in the middle of
//! forwarding something while it looks at the copies.

mod copy;
mod halt;
mod play;
mod record;
mod stage;
mod time;
mod world;

pub(super) use self::halt::Halt;
pub(super) use self::play::{Played, play, set_up};
pub(super) use self::world::World;
