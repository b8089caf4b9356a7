//! Scenarios that are made from others: varied until something breaks, and made smaller while it
//! still does. Pure.

mod explore;
mod risk;
mod shrink;
mod text;
mod vary;

pub(crate) use self::explore::Explorer;
pub(crate) use self::risk::Place;
pub(crate) use self::shrink::{Size, Smaller, smaller};
pub(crate) use self::text::to_toml;
pub(crate) use self::vary::vary;
