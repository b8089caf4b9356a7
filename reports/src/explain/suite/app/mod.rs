//! Explains the test of an application (`fencepost test --app`), which knows only the program's
//! requests and its outcome.

pub(crate) mod coverage;
pub(crate) mod excerpt;
pub(crate) mod limits;
pub(crate) mod listings;
pub(crate) mod rows;
