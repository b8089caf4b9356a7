//! Implements `fencepost selftest`, which runs the collection of known bugs. Each bug must be found
//! by its symptom, and each correct lock must pass.
//!
//! `workloads/track_record/bugs.toml` lists the cases. Each has a command with the bug, a command
//! with a correct version, or both, and those commands run as an ordinary batch.

mod command;
mod error;
mod figures;
mod files;
mod judge;
mod manifest;
mod needs;
mod outcome;
mod plan;
pub(crate) mod table;

pub(crate) use self::figures::{Figures, figures};
pub(crate) use self::files::write_files;
pub(crate) use self::judge::Judgements;
pub(crate) use self::manifest::Manifest;
pub(crate) use self::needs::Machine;
pub(crate) use self::outcome::{Row, State, rows};
pub(crate) use self::plan::{Plan, Settings, plan, select};
