//! Describes the failure of a server case from its saved folder: the violation, the lock that it
//! concerns, and the kinds of fault that came before it.

use std::path::Path;

use fencepost_checker::checks;
use fencepost_checker::verdict::CheckResult;
use fencepost_history::names::names_connection_limit;
use fencepost_history::{FaultName, RunFile};
use fencepost_reports::suite::{Evidence, Failure, SERVICE, read_trace};

use crate::engine::ledger::Attempt;
use crate::engine::verdict::{self, Checked};
use crate::engine::violations::{self, Description, ViolatedCheck};

/// The clients of a server case all connect from one address.
const CONNECTION_LIMIT: &str = "A server refused connections, because the test's clients had reached its limit. Raise that limit, such as ZooKeeper's `maxClientCnxns`, so that all clients take part.";

/// Builds the attempt at a server case from the checker's verdict and the attempt's folder.
pub(crate) fn examine(checked: Checked<'_>) -> Attempt {
    let mut notes = Vec::from_iter(checked.late_write_note().map(String::from));

    let violations = violations::find(&checked, describe);
    if has_met_connection_limit(checked.dir) {
        notes.push(CONNECTION_LIMIT.into());
    }
    verdict::conclude(checked.outcome, checked.evidence, violations, notes)
}

/// Whether a client's error or a server's log names a limit of connections.
fn has_met_connection_limit(dir: &Path) -> bool {
    let trace = read_trace(dir).unwrap_or_default();
    trace.iter().any(|line| names_connection_limit(&line.text))
}

/// Describes a check that a server case has violated. Such a failure gets no suggested fix.
pub(crate) fn describe(violated: &ViolatedCheck<'_>) -> Description {
    let check = (violated.name, violated.check);
    Description {
        failure: failure(violated.run, check, violated.lock, violated.evidence),
        fix: None,
    }
}

/// Builds the `Failure` for a check that a server case violated on `lock`. `check` is the check's
/// name, and `result` is what the checker found.
fn failure(
    run: &RunFile,
    (check, result): (&str, &CheckResult),
    lock: Option<&str>,
    evidence: &Evidence,
) -> Failure {
    // If the checker gives no time for the violation, the last step of its counterexample counts.
    let time = result.details.at.map(|at| at.time);
    let time = time.or(result.story.iter().map(|step| step.time).max());
    let mut failure = Failure::new(
        check,
        SERVICE,
        result.reason.clone(),
        time.unwrap_or(i64::MAX),
    );

    // Without a lease, a release that finds the lock held proves that it was held all along. The
    // failure is therefore reported as two holders.
    if check == checks::OWNER_ONLY && !run.system.lease {
        failure.check = checks::DOUBLE_HOLDER_SERVICE.into();
    }
    failure.symptom = result.details.symptom;
    failure.server.response = evidence
        .response
        .clone()
        .filter(|_| check == checks::SERVERS_RUN_ON);
    failure.lock = lock.map(Into::into);

    // Record the last crash point and the last power cut before the failure. A crash point is a
    // disk operation at which a server was made to crash.
    let mut points = evidence.crash_points.iter();
    failure.server.crash_point = points.rfind(|point| point.time <= failure.time).cloned();
    let last_cut = evidence
        .power_cuts
        .iter()
        .rfind(|(time, _)| *time <= failure.time);
    failure.server.lost = last_cut.map(|(_, lost)| lost.clone());
    failure.server.services.clone_from(&evidence.services);

    // Name the kinds of fault before the failure, as in `kill+partition`. The case's own come
    // first. They are followed by those that the audit, the final check of all locks, injected to
    // change the leader.
    let case_kinds = evidence.faults_at(failure.time);
    let mut all_kinds = case_kinds.clone();
    for &(time, kind) in &evidence.audit_faults {
        if time <= failure.time && !all_kinds.contains(&kind) {
            all_kinds.push(kind);
            failure.server.audit_faults.push(kind);
        }
    }
    failure.fault = Some(all_kinds.into());

    // If a lost write would explain the failure, name the guarantee that would have prevented it.
    failure.server.unpromised = unpromised(run, &case_kinds)
        .filter(|_| failure.is_loss())
        .map(Into::into);
    failure
}

/// The guarantee that the service lacks, if faults of these `kinds` may lose a write without it.
fn unpromised(run: &RunFile, kinds: &[FaultName]) -> Option<&'static str> {
    use FaultName::{DiskSlow, Failover, Kill, Partition, Pause, PowerCut};
    let has = |faults: &[FaultName]| faults.iter().any(|fault| kinds.contains(fault));
    let may_fail_over = has(&[Failover, Partition, Pause, Kill, DiskSlow]);
    if !run.system.durable && has(&[Kill, PowerCut]) {
        Some("that acknowledged writes survive a crash (see the promise `durable`)")
    } else if run.system.asynchronous && may_fail_over {
        Some("that acknowledged writes survive a failover (see the promise `asynchronous`)")
    } else {
        None
    }
}
