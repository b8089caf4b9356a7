//! Puts the checker's findings into sentences for the reports: what broke, why, and how to fix it.
//! This is the second of the crate's four stages: `read`, `explain`, `draw` and `pages`.

pub(crate) mod batch_row;
pub(crate) mod fault_effects;
pub mod headline;
pub(crate) mod leadership;
pub(crate) mod likely_fix;
pub(crate) mod outcome;
pub(crate) mod passed;
pub(crate) mod questions;
pub(crate) mod review;
pub mod risk;
pub(crate) mod run_findings;
pub(crate) mod suite;
pub mod whose_store;
