//! Generates the scenarios that `fencepost hunt`, `shrink` and `risk` run. `hunt` tries variants of
//! a scenario to find a violation, `shrink` tries smaller ones that may still show it, and `risk`
//! pauses a lock's holder for various times. This module runs nothing itself.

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
