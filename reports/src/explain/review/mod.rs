//! Turns the cases of a design review into the cells of its grid, and the cells into conclusions.

pub(crate) mod cell;
pub(crate) mod conclusions;
