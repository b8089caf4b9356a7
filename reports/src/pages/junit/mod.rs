//! Writes every `junit.xml`. A run, a test and a batch only choose the test cases: a run has one
//! for each check, and a test one for each of its cases.

mod elements;
mod run;
mod test;

pub use self::elements::{
    add_thresholds, case, class, error, failure, mark_as_failed, skipped, text, xml,
};
pub(super) use self::run::of_run;
pub(super) use self::test::of_test;
