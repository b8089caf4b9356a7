//! Scenario files, which describe the load, the faults and the expected verdicts of a run
//! (docs/reference/scenario.md).

mod builtin;
#[cfg(test)]
mod doc_tests;
pub mod generate;
mod mix;
mod parse;
mod purpose;
mod recovery;
mod scripts;
pub mod situation;
mod times;
mod types;

pub use fencepost_history::{HostKind, Mode, Workload};

pub use self::builtin::{builtin, builtins};
pub use self::parse::{ScenarioError, find, parse, validate};
pub use self::purpose::Purpose;
pub use self::times::absolute_time;
pub use self::types::{Allow, Kind, Lease, Load, Scenario, Store, StoryTable, longest};
