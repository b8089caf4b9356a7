//! The files that `fencepost test` writes: `test.json`, and `trace.jsonl` and `evidence.json` in
//! each case's folder.

mod crash_points;
mod evidence;
mod failure;
pub(crate) mod grants;
pub(crate) mod json;
mod noise;
mod results;
mod source;
pub(crate) mod trace;

pub use self::crash_points::{CrashPoint, Reached};
pub use self::evidence::{
    EVIDENCE_FILE, Evidence, Gap, GapCause, GapKind, Proof, ProofKind, Step, Tally, Trigger,
};
pub use self::failure::{
    ALL_FAULTS, CLIENT_CRASH, Failure, MANY_CALLS, STALE_RESPONSE, name_servers,
};
pub use self::noise::{ClockStep, Delay, Noise};
pub use self::results::{
    CaseResult, CaseStatus, Known, RESULTS_FILE, Recorded, Repeats, Results, SERVICE, ServerSummary,
};
pub use self::source::{Frame, Hang, Source};
pub use self::trace::{Effect, LineKind, TRACE_FILE, TraceLine, read_trace};
