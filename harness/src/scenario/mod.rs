//! Scenario files: what to run, what to break, what must come out (docs/scenario.md).

mod builtin;
#[cfg(test)]
mod doc_tests;
mod error;
mod expect;
mod mix;
mod parse;
#[cfg(test)]
mod table_tests;
mod types;

pub use fencepost_history::{HostKind, Mode, Workload};

pub use builtin::{builtin, builtins};
pub use error::ScenarioError;
pub use parse::{find, parse, validate};
pub use types::{Kind, Scenario, longest, shortest};
