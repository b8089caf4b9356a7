//! Executes a batch: a list of runs that one command, such as `fencepost ci` or `fencepost matrix`,
//! starts and reports together. This module plans the runs, executes each in its own process, saves
//! the results as they arrive, and summarises them.

mod execute;
mod file;
pub(crate) mod findings;
pub mod folder;
mod gaps;
mod junit;
pub mod lost;
pub mod noise;
mod plan;
mod pool;
mod results;
pub(crate) mod runs_as_cases;
mod saved;
pub mod summary;
pub mod table;
pub(crate) mod test;
pub(crate) mod upgrade;
pub(crate) mod variables;

pub use fencepost_reports::row::{Planned, Row, exit_code};

pub(crate) use self::execute::output_of;
pub use self::file::rows_of;
pub(crate) use self::plan::{fits, found_by, lasting, scenario_of};
pub use self::plan::{named, planned};
pub(crate) use self::pool::carry_out_until;
pub use self::pool::{Pool, carry_out};
pub use self::results::{Batch, clear};
pub(crate) use self::results::{check_output, check_unused, output_folder};
pub(crate) use self::saved::Saved;
