//! Reads and writes the JSON of histories. Integers of up to 128 bits stay exact.

mod event;
mod read;
mod write;

pub(crate) use self::read::DEEPEST;
pub use self::read::{Fields, ValueParser, parse_value};
pub use self::write::{write_event, write_value};
