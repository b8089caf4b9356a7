//! Implements `fencepost selftest`, which verifies that the checks detect known lock bugs. Each
//! case has a bug that must be detected, and a correct version that must pass.
//!
//! `scenarios/controls/controls.toml` lists the cases. Each becomes two runs whose scenarios state
//! the expected verdicts, so the self-test runs and reports as an ordinary batch.

mod needs;
mod outcome;
mod plan;
mod registry;
pub(crate) mod table;

pub(crate) use self::needs::Machine;
pub(crate) use self::outcome::{Row, exit_code, rows};
pub(crate) use self::plan::{Plan, Wish, plan};
pub(crate) use self::registry::{controls, write_files};
