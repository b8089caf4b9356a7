//! Describes the failure of a server case from its saved folder: the violation, the lock that it
//! concerns, and the kinds of fault that came before it.

use fencepost_checker::checks;
use fencepost_checker::verdict::CheckResult;
use fencepost_findings::NO_FAULT;
use fencepost_history::RunFile;
use fencepost_reports::suite::{Evidence, Failure, SERVICE};

use crate::cases::{FAILOVER, ServerFault};

/// Builds the `Failure` for a check that a server case violated on `lock`.
pub(super) fn describe(
    run: &RunFile,
    (check, result): (&str, &CheckResult),
    lock: Option<&str>,
    evidence: &Evidence,
) -> Failure {
    let time = result.details.at.map(|at| at.time);
    let time = time.or(result.story.iter().map(|step| step.time).max());
    let mut failure = Failure::new(
        check,
        SERVICE,
        result.reason.clone(),
        time.unwrap_or(i64::MAX),
    );
    // Without a lease, a release that finds the lock held proves that it was held all along.
    if check == checks::OWNER_ONLY && !run.system.lease {
        failure.check = checks::DOUBLE_HOLDER_SERVICE.into();
    }
    failure.symptom = result.details.symptom;
    failure.response = evidence
        .response
        .clone()
        .filter(|_| check == checks::SERVERS_RUN_ON);
    failure.lock = lock.map(Into::into);
    let mut points = evidence.crash_points.iter();
    failure.crash_point = points.rfind(|point| point.time <= failure.time).cloned();
    let last_cut = evidence
        .power_cuts
        .iter()
        .rfind(|(time, _)| *time <= failure.time);
    failure.lost = last_cut.map(|(_, lost)| lost.clone());
    failure.services.clone_from(&evidence.services);
    let kinds = evidence.faults_at(failure.time);
    let mut struck = kinds.clone();
    for (time, kind) in &evidence.audit_faults {
        if *time <= failure.time && !struck.contains(&kind.as_str()) {
            struck.push(kind);
            failure.audit_faults.push(kind.clone());
        }
    }
    failure.fault = Some(if struck.is_empty() {
        NO_FAULT.into()
    } else {
        struck.join("+")
    });
    failure.unpromised = unpromised(run, &kinds)
        .filter(|_| failure.is_loss())
        .map(Into::into);
    failure
}

/// The guarantee that the service lacks, if faults of these `kinds` may lose a write without it.
fn unpromised(run: &RunFile, kinds: &[&str]) -> Option<&'static str> {
    use ServerFault::{Isolate, Kill, Pause, PowerCut, Stall};
    let has = |faults: &[ServerFault]| faults.iter().any(|fault| kinds.contains(&fault.kind()));
    let may_fail_over = kinds.contains(&FAILOVER) || has(&[Isolate, Pause, Kill, Stall]);
    if !run.system.durable && has(&[Kill, PowerCut]) {
        Some("that acknowledged writes survive a crash (see the promise `durable`)")
    } else if run.system.asynchronous && may_fail_over {
        Some("that acknowledged writes survive a failover (see the promise `asynchronous`)")
    } else {
        None
    }
}
