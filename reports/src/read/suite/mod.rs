//! The files that `fencepost test` writes: `test.json`, and a `trace.jsonl` in each case's folder.

pub(crate) mod grants;
mod results;
pub(crate) mod trace;

pub use self::results::{CaseResult, CaseStatus, Failure, RESULTS_FILE, Recorded, Results};
pub use self::trace::{LineKind, TRACE_FILE, TraceLine, read_trace};
