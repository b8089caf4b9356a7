//! The detector's own proof: mistakes that must be flagged, each beside a twin of which nothing may
//! be.
//!
//! `scenarios/controls/controls.toml` lists them; every one becomes two runs whose scenarios say
//! what must come out, so that many runs are carried out and told as any others.

mod needs;
mod outcome;
mod plan;
mod registry;
pub(crate) mod table;

pub(crate) use self::needs::Machine;
pub(crate) use self::outcome::{Row, exit_code, rows};
pub(crate) use self::plan::{Plan, Wish, plan};
pub(crate) use self::registry::{controls, write_files};
