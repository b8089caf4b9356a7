//! Lays out the `summary.md` of a run or a test, for the job summaries of CI systems.

mod opening;
mod run;
mod test;

pub(super) use self::run::of_run;
pub(super) use self::test::of_test;
