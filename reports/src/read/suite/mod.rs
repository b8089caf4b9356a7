//! The files that `fencepost test` writes: `test.json`, and `trace.jsonl` and `evidence.json` in
//! each case's folder.

pub(crate) mod grants;
pub(crate) mod trace;

pub use fencepost_findings::{
    ALL_FAULTS, CLIENT_CRASH, CaseResult, CaseStatus, ClockStep, CrashPoint, Delay, EVIDENCE_FILE,
    Evidence, Failure, Frame, Gap, GapCause, GapKind, Hang, Key, Known, Link, MANY_CALLS, Noise,
    Paths, Proof, ProofKind, RESULTS_FILE, Reached, Recorded, Repeats, Results, SERVICE,
    STALE_RESPONSE, STORE, STRAY_REQUESTS, ServerSummary, Source, Step, Tally, Trigger,
    name_servers,
};

pub use self::trace::{CALLS, Effect, LineKind, TRACE_FILE, TraceLine, read_trace};
