//! The files that `fencepost test` writes: `test.json`, and a `trace.jsonl` in each case's folder.

pub(crate) mod grants;
mod results;
mod source;
pub(crate) mod trace;

pub use self::results::{
    CaseResult, CaseStatus, Failure, Known, RESULTS_FILE, Recorded, Repeats, Results,
};
pub use self::source::{Frame, Source};
pub use self::trace::{Effect, LineKind, TRACE_FILE, TraceLine, read_trace};
