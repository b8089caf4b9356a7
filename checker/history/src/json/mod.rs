//! JSON as histories need it: exact 64-bit integers, no intermediate tree, fast.

mod event;
mod parse;
mod write;

pub(crate) use self::event::EventParser;
pub(crate) use self::parse::utf16;
pub use self::parse::{ValueParser, parse_value};
pub use self::write::{write_event, write_value};
