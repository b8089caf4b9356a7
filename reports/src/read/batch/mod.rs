//! The results of a batch of runs, as stored in `matrix.json` and `ci.json`.

pub mod limits;
pub mod row;
pub mod thresholds;
