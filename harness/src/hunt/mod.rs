//! Scenarios that are made from others: varied until something breaks, and made smaller while it still does. Pure.

mod explore;
mod risk;
mod shrink;
mod text;
mod vary;

pub(crate) use explore::Explorer;
pub(crate) use risk::Place;
pub(crate) use shrink::{Size, Smaller, smaller};
pub(crate) use text::to_toml;
pub(crate) use vary::vary;
