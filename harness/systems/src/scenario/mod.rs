//! Scenario files, which describe the load, the faults and the expected verdicts of a run
//! (docs/reference/scenario.md).

mod builtin;
#[cfg(test)]
mod doc_tests;
mod mix;
mod parse;
mod purpose;
mod recovery;
#[cfg(test)]
mod table_tests;
mod times;
mod types;

pub(crate) use fencepost_history::{HostKind, Mode, Workload};

pub(crate) use self::builtin::{builtin, builtins};
pub(crate) use self::parse::{ScenarioError, find, parse, validate};
pub(crate) use self::purpose::Purpose;
pub(crate) use self::times::absolute_time;
pub(crate) use self::types::{Kind, Scenario, longest};
