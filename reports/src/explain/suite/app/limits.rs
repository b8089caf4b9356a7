//! Names the wrong outcomes of an application that no lock could have prevented. They do not fail
//! its test.

use fencepost_findings::app::Cause;

use crate::read::suite::{CaseResult, Results};
use crate::words::of;

/// The headline of the limit that the Kleppmann pause shows.
pub(crate) const LATE_STEP: &str = "A copy completed one step after it had lost its lock.";

fn is_late_step(case: &CaseResult) -> bool {
    let evidence = case.limit.as_ref().and_then(|limit| limit.app.as_ref());
    evidence.is_some_and(|evidence| evidence.cause == Cause::LateStep)
}

/// The first case in which a late step took effect, and was let pass.
pub(crate) fn late_step(results: &Results) -> Option<&CaseResult> {
    results.cases.iter().find(|case| is_late_step(case))
}

/// One sentence that names the limits which occurred, if any did.
pub(crate) fn occurred(results: &Results) -> Option<String> {
    let cases = results.cases.iter().filter(|case| case.limit.is_some());
    let (late_steps, crashes): (Vec<&CaseResult>, Vec<&CaseResult>) =
        cases.partition(|case| is_late_step(case));

    let mut limits = Vec::new();
    for (what, cases) in [
        (
            "a crash or a timeout repeats or loses work without any rival",
            crashes,
        ),
        (
            "a copy that has lost its lock completes one late step",
            late_steps,
        ),
    ] {
        match &cases[..] {
            [] => {}
            [only] => limits.push(format!("{what} ({})", only.id)),
            [first, others @ ..] => {
                let others = of(others.len(), "other case");
                limits.push(format!("{what} ({} and {others})", first.id));
            }
        }
    }
    (!limits.is_empty()).then(|| format!("Limits of any lock: {}.", limits.join(", and ")))
}

/// Says where to read about the late step, and how to forbid it.
pub(crate) fn late_step_hint(results: &Results) -> Option<String> {
    Some(format!(
        "The case {} is the Kleppmann pause in this program, and report.html has its diagram. \
         Its late step is no failure, unless you add `--fenced`.",
        late_step(results)?.id
    ))
}
