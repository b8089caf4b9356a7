//! Explains the results of `fencepost test`.

pub(crate) mod excerpt;
pub(crate) mod findings;
