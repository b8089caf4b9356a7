//! Explains the results of `fencepost test`.

mod aliases;
pub(crate) mod excerpt;
pub(crate) mod findings;
pub(crate) mod grid;
pub(crate) mod symptoms;
