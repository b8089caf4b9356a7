//! Stage 2: puts the findings of the checker into sentences.

pub mod headline;
pub(crate) mod leadership;
pub(crate) mod likely_fix;
pub(crate) mod outcome;
pub mod risk;
pub(crate) mod suite;
