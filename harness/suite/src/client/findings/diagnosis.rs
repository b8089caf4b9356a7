//! Diagnoses a failed test case from its saved folder alone. A diagnosis names the symptom, such as
//! two holders, and the operation that caused it, such as a release. It also has the circumstances
//! from which `fixes.rs` chooses a fix, such as the last fault before the failure.
//!
//! The diagnosis draws on the checker's result, on the history of calls and faults up to the
//! failure (`Past`), and on the trace, which lists the requests and responses that the proxy saw. A
//! is the client under test, and its rivals are the clients that compete with it. A stale release
//! or renewal is one by a client that no longer holds the lock. The affected grant is the first
//! that the checker cites, which is the earlier holder's. A race is a case whose clients call at
//! the same time.

use std::ops::Range;
use std::path::Path;

use fencepost_checker::checks;
use fencepost_checker::verdict::{CheckResult, GrantRecord, Role, Symptom, VerdictFile};
use fencepost_findings::Kind;
use fencepost_findings::advice::Lacking;
use fencepost_findings::incident::timer_hint;
use fencepost_history::{EventType, F, Mode, Reader, RunFile};
use fencepost_reports::suite::{
    CaseResult, Failure, LineKind, MANY_CALLS, TraceLine, Trigger, read_trace,
};

use super::past::{ERRORS, Past};
use super::precautions::Precautions;
use super::{foreign_write, free_lock};
use crate::client::cases::plan;
use crate::lock::{Action, Actor, INTERVENTION, Operation};

/// A failure, and what had happened when it occurred.
#[derive(Default)]
pub(super) struct Diagnosis {
    pub failure: Failure,
    /// The role of the operation that the checker blames, such as a stale release.
    pub role: Option<Role>,
    /// The name of the fault that is the likeliest cause, without the prefix of proxy faults.
    pub fault: Option<String>,
    /// Whether `fault` began while the client under test was inside an acquire.
    pub hit_acquire: bool,
    /// Whether the call that revealed the failure was waiting when an earlier acquire gave up.
    pub outlived_waiter: bool,
    /// Whether a release by the client under test ended in an error.
    pub has_error: bool,
    /// The grant that the failure is about was requested after the last fault had ended.
    pub is_later_hold: bool,
    /// Whether the client under test sent no request between the affected grant and the failure.
    pub was_silent: bool,
    /// Whether an acquire was refused while the affected grant was held, apart from the one that
    /// shows the failure.
    pub follows_refusal: bool,
    /// Two holds of the lock had unequal leases, and the failure came after only the shorter one
    /// had ended.
    pub was_cut_short: bool,
    /// The lock did become free, but a waiter got it late.
    pub ends_in_late_grant: bool,
    /// Whether both grants went to callers in one process, and the second came without a long
    /// wait.
    pub is_within_process: bool,
    /// A killed holder's lock was granted again when its lease ended, but the holder had reported
    /// a later expiry.
    pub counts_from_response: bool,
    pub is_self_renewing: bool,
    /// Whether the client under test was killed before one of its requests reached the server.
    pub was_cut_off: bool,
    /// Whether the client uses a quorum, so that a request may have failed on only some servers.
    pub uses_quorum: bool,
    /// Whether the work that the client under test ran under the lock threw an exception.
    pub has_thrown: bool,
    /// Whether the client under test tried a lock that it held, and that is not reentrant.
    pub has_nested_acquire: bool,
    /// Whether the case cancels an acquire in a race or in a list, which is recorded as no fault.
    pub has_cancellation: bool,
    /// Whether the server applied a renewal by the client under test while a rival held the lock.
    pub has_foreign_renewal: bool,
    /// Whether the blamed call passed its owner check with the next holder's token.
    pub shares_token: bool,
    /// Whether the server applied writes of the client under test to the lock of a dead rival.
    pub extends_dead_holder: bool,
    /// Whether the failure is a grant to the client under test for which it sent no request.
    pub is_silent_grant: bool,
    /// Whether the lock stayed taken after a release for which the client wrote nothing.
    pub is_silent_release: bool,
    pub lacking: Lacking,
    /// What the client already does right, and must therefore not be suggested as a fix.
    pub precautions: Precautions,
}

impl Diagnosis {
    /// Completes the diagnosis from the trace. It records the client's precautions, and uses the
    /// server's responses to correct which operation is blamed.
    fn with_requests(mut self, dir: &Path, run: &RunFile, past: &Past) -> Diagnosis {
        let failure = &mut self.failure;
        let mut trace = read_trace(dir).unwrap_or_default();
        trace.retain(|line| line.time <= failure.time);
        self.precautions = Precautions::of(&trace, past);
        self.is_silent_grant = foreign_write::is_silent_grant(&trace, past, failure.time);

        // Only a live client can keep the lock of a dead one from expiring.
        if failure.kind() == Kind::StaysTaken
            && let Some(write) = foreign_write::to_dead_holder(&trace, past)
        {
            let command = write.text.split(' ').next().unwrap_or_default();
            failure.method = Operation::Renew.method().into();
            failure.explanation += &format!("; meanwhile A, which did not hold it, sent {command}");
            self.extends_dead_holder = true;
        }

        // A refused rival has left nothing behind if the holder never gave the lock up. A lock that
        // ends with its connection needs no request for that.
        let needs_request = run.system.lease && !run.system.ends_with_connection;
        self.is_silent_release = failure.kind() == Kind::StaysTaken
            && needs_request
            && past.faults.is_empty()
            && foreign_write::is_silent_release(&trace, past);
        if self.is_silent_release {
            failure.method = Operation::Release.method().into();
        }

        // A release that the server rejected has freed nobody's lock, so it loses the blame.
        if foreign_write::is_release_rejected(&trace, past) {
            self.role.take_if(|role| *role == Role::StaleRelease);
        }

        // A refused acquire can end or prolong another client's hold only through a request that
        // changes the lock. If it sent none, the holder's renewal or release is blamed instead.
        let blames_refusal =
            failure.method == Operation::Acquire.method() && past.faults.is_empty();
        if blames_refusal && foreign_write::rivals_changed_nothing(&trace, past) {
            match failure.kind() {
                Kind::Lost => failure.method = Operation::Renew.method().into(),
                Kind::StaysTaken => failure.method = Operation::Release.method().into(),
                _ => {}
            }
        }

        // The history does not show a library's automatic renewals as calls, so search the trace
        // for one that changed a rival's lock. This needs a lock with a single owner, and a fault.
        // An operator's deletion of the lock does not count as one, because a renewal after it may
        // extend only the holder's own session.
        let has_one_owner =
            run.mode == Mode::Exclusive && !run.modes.contains(&Mode::Shared) && !past.uses_quorum;
        let follows_fault = (past.faults.last()).is_some_and(|(name, _)| name != INTERVENTION);
        let may_be_renewal = run.system.self_renewing && has_one_owner && follows_fault;
        let is_taken_away = failure.is_loss() || failure.check == checks::DOUBLE_HOLDER_CLIENT;
        if may_be_renewal
            && is_taken_away
            && let Some(renewal) = foreign_write::renewal(&trace, past)
        {
            let command = renewal.text.split(' ').next().unwrap_or_default();
            failure.method = Operation::Renew.method().into();
            failure.explanation +=
                &format!("; before that, A's renewal ({command}) changed another client's lock");
            self.has_foreign_renewal = true;
        }
        self
    }
}

/// Diagnoses one violated check of `verdict`. `check` is its name, `result` is what the checker
/// found, and `dir` is the folder of `case`.
pub(super) fn diagnose(
    dir: &Path,
    run: &RunFile,
    verdict: &VerdictFile,
    (check, result): (&str, &CheckResult),
    case: &CaseResult,
) -> Diagnosis {
    let time = time_of(result);
    let (past, details) = (Past::read(dir, time), &result.details);
    let role = blamed_role(result, &past, plan::is_race(&case.id));
    let grant = details.grants.first();

    // Describe the failure. Without a better suspect, it is in the method that the case is about.
    let operation = blamed_operation(dir, verdict, (check, result), case, &past, role);
    let method = operation.map_or(&*case.method, |operation| operation.method());
    let mut failure = Failure::new(check, method, result.reason.clone(), time);
    failure.symptom = details.symptom;
    focus_on_last_round(&mut failure, &case.id, &past, &details.grants);
    classify(&mut failure, run, &past, &details.grants);
    refine(&mut failure, dir, verdict, result, &past);

    // Collect the circumstances from which a fix is chosen.
    let fault = past.likeliest_fault(grant);
    let diagnosis = Diagnosis {
        counts_from_response: failure.holder_was_killed
            && grant.is_some_and(|grant| past.lasts_only_from_response(grant, time)),
        is_self_renewing: run.system.self_renewing,
        lacking: Lacking {
            tokens: !run.system.fence,
            lease: !run.system.lease,
        },
        was_cut_off: case.id.ends_with("/kill-before"),
        uses_quorum: past.uses_quorum,
        failure,
        role,
        is_later_hold: grant.is_some_and(|grant| past.is_later_hold(grant)),
        was_silent: grant.is_some_and(|grant| is_silent(dir, grant.granted.time..time)),
        follows_refusal: grant.is_some_and(|grant| past.has_refusal_beside(grant, i64::MIN..time)),
        was_cut_short: past.was_cut_short(time),
        ends_in_late_grant: check.starts_with(checks::FREED_IN_TIME)
            && (past.call_ending_at(time)).is_some_and(|c| c.is(F::Acquire, EventType::Ok)),
        is_within_process: is_within_process(&details.grants) && !past.was_kept_waiting(time),
        fault: fault.map(|(name, _)| name.clone()),
        has_error: past.calls_of_a().any(|c| c.is(F::Release, EventType::Info)),
        hit_acquire: fault.is_some_and(|(_, at)| past.was_acquiring(*at)),
        outlived_waiter: past.has_outlived_waiter(time),
        has_thrown: plan::performs(&case.id, &Action::Throw),
        has_nested_acquire: plan::performs(&case.id, &Action::Nest),
        has_cancellation: plan::has_cancellation(&case.id),
        shares_token: foreign_write::shares_token(dir, &past, details.operation.as_ref()),
        ..Diagnosis::default()
    };
    diagnosis.with_requests(dir, run, &past)
}

/// The operation that caused the violation. The first rule that applies decides. `None` leaves the
/// blame on the operation that the case is about. `role` is the result of [`blamed_role`].
fn blamed_operation(
    dir: &Path,
    verdict: &VerdictFile,
    (check, result): (&str, &CheckResult),
    case: &CaseResult,
    past: &Past,
    role: Option<Role>,
) -> Option<Operation> {
    let (time, details) = (time_of(result), &result.details);
    let grant = details.grants.first();
    let is_race = plan::is_race(&case.id);

    match (role, details.symptom) {
        // The violation itself shows which call went wrong.
        (Some(Role::StaleRelease), _) => Some(Operation::Release),
        (Some(Role::StaleRenewal), _) => Some(Operation::Renew),
        _ if check == checks::RETURNS_IN_TIME => hung_call(dir, result),
        (_, Some(Symptom::Timeout | Symptom::EarlyTimeout)) => Some(Operation::Acquire),
        (_, Some(Symptom::Refused)) if past.fails_after_good_release(time) => {
            Some(Operation::Acquire)
        }

        // If the case disturbs a request and that can be the cause, its operation keeps the blame.
        _ if case.request.is_some() && past.may_blame_fault(details.symptom, grant) => None,

        // Another holder's release, such as a second reader's, has ended this hold too.
        _ if !is_race && grant.is_some_and(|g| past.follows_release(g, time)) => {
            Some(Operation::Release)
        }

        // Of two acquires with unequal leases, the shorter lease has replaced the longer one.
        _ if past.was_cut_short(time) => Some(Operation::Acquire),

        // The lock was granted again within a renewed lease. That points to the renewal, unless
        // another waiter gave up during the wait, which can explain the grant without an expiry.
        (Some(Role::IgnoredRenewal), _) if !past.has_outlived_waiter(time) => {
            Some(Operation::Renew)
        }

        // For a lock that was lost or stayed taken, the calls around its hold decide.
        (_, Some(symptom @ (Symptom::Lost | Symptom::Leak))) => {
            grant.map(|grant| past.suspect(symptom, grant, time))
        }
        _ if past.faults.is_empty() && is_leak(check, verdict) => {
            grant.map(|grant| past.suspect(Symptom::Leak, grant, time))
        }
        _ => None,
    }
}

/// The role of the operation that the checker blames, unless that operation only looks stale
/// because a later grant was wrong.
fn blamed_role(result: &CheckResult, past: &Past, is_race: bool) -> Option<Role> {
    let culprit = result.details.operation.as_ref()?;
    let call = past
        .calls
        .iter()
        .find(|call| call.invoked == culprit.invoke.time);

    // Suppose that the last fault hit A's acquire, and no lease expired. If a rival's call then
    // looks stale, the real bug is that A was granted the rival's lock.
    let is_of_rival = call.is_some_and(|call| !call.actor.is_under_test());
    let hit_acquire = past
        .faults
        .last()
        .is_some_and(|(_, at)| past.was_acquiring(*at));
    let follows_wrong_grant =
        is_of_rival && hit_acquire && !past.has_expiry(&result.details.grants);

    match culprit.role {
        Role::StaleRelease | Role::StaleRenewal if follows_wrong_grant => None,
        // No live holder outlasts its lease in a race, so a stale release follows a double grant.
        Role::StaleRelease if is_race => None,
        role => Some(role),
    }
}

/// Shortens the trace of a case that repeats the same calls in rounds, so that it begins with the
/// round that failed. This applies to races, and to `many-calls` once A has made more calls than
/// two rounds have. So late a failure of `many-calls` suggests a leak, and the explanation says so.
fn focus_on_last_round(failure: &mut Failure, case: &str, past: &Past, grants: &[GrantRecord]) {
    const CALLS_OF_TWO_ROUNDS: usize = 6;
    let calls = past.calls_of_a().count();
    let may_be_leak = case == MANY_CALLS && calls > CALLS_OF_TWO_ROUNDS;
    if may_be_leak {
        failure.explanation +=
            &format!("; this came only after {calls} calls by A, so look for a leak");
    }
    if may_be_leak || plan::is_race(case) {
        failure.since = past.start_of_round(grants);
    }
}

/// Records in `failure` whether a lease had expired, and whether the lock is a semaphore.
fn classify(failure: &mut Failure, run: &RunFile, past: &Past, grants: &[GrantRecord]) {
    let has_expired = !run.system.self_renewing && past.has_expiry(grants);
    if has_expired && !past.was_cut_short(failure.time) {
        failure.trigger = Some(Trigger::ExpiredLease);
    }
    failure.without_lease = !run.system.lease;
    failure.is_semaphore = run.mode == Mode::Semaphore;

    // If a library renews a semaphore's permits by itself, any of them may be the one that the
    // service has lost. Without a fault, an extra holder is therefore attributed to the service,
    // and not to one client.
    let is_unattributed =
        failure.is_semaphore && run.system.self_renewing && past.faults.is_empty();
    if is_unattributed && failure.check == checks::DOUBLE_HOLDER_CLIENT {
        failure.check = checks::DOUBLE_HOLDER_SERVICE.into();
    }
}

/// When a violation occurred. If the checker gives no time, this is that of the last step of its
/// counterexample, or else `i64::MAX`.
fn time_of(violation: &CheckResult) -> i64 {
    let last_step = violation.story.iter().map(|step| step.time).max();
    let time = violation.details.at.map(|at| at.time);
    time.or(last_step).unwrap_or(i64::MAX)
}

/// Whether A's process, which includes its second caller A2, sent no request during `period`.
fn is_silent(dir: &Path, period: Range<i64>) -> bool {
    let is_of_a = |line: &TraceLine| line.kind == LineKind::Request && line.actor.starts_with('A');
    let trace = read_trace(dir).unwrap_or_default();
    !trace
        .iter()
        .any(|line| is_of_a(line) && period.contains(&line.time))
}

/// Whether there are exactly two grants, and both went to callers in one process.
fn is_within_process(grants: &[GrantRecord]) -> bool {
    let worker = |grant: &GrantRecord| Actor::of_process(grant.who.process).worker();
    matches!(grants, [a, b] if worker(a) == worker(b))
}

/// Whether `check` has found that a lock stayed taken after its release.
fn is_leak(check: &str, verdict: &VerdictFile) -> bool {
    let leaks = verdict.checks.get(checks::FREED_IN_TIME_LEAK);
    check.starts_with(checks::FREED_IN_TIME) && leaks.is_some_and(|leaks| !leaks.as_expected())
}

/// The operation that hung. It is read from the history, because it is often a rival's.
fn hung_call(dir: &Path, result: &CheckResult) -> Option<Operation> {
    let index = *result.evidence.first()?;
    let mut records = Reader::open(&dir.join("history.jsonl")).ok()?.flatten();
    Operation::of(&records.find(|record| record.event.index == index)?.event.f)
}

/// Replaces a symptom that would mislead, and adds to the explanation what the history shows.
fn refine(
    failure: &mut Failure,
    dir: &Path,
    verdict: &VerdictFile,
    result: &CheckResult,
    past: &Past,
) {
    let (grants, is_double) = (
        &result.details.grants,
        failure.check.starts_with(checks::DOUBLE_HOLDER),
    );
    let name = |grant: &GrantRecord| Actor::of_process(grant.who.process);
    let is_dead = |grant: &GrantRecord| past.dead.contains(&name(grant).worker());

    match &grants[..] {
        // If tokens that were issued out of order would explain the violation, report those.
        [holder, .., rival] if result.details.assumes_token_order => {
            let token = |grant: &GrantRecord| {
                let fence = grant.fence.unwrap_or_default();
                format!("{} was granted token {fence}", name(grant))
            };
            failure.assumes_token_order = true;
            failure.check = checks::FENCE_MONOTONIC.into();
            failure.method = Operation::Acquire.method().into();
            failure.explanation = format!(
                "{} and still held the lock after {}, so the tokens were not issued in the order of the grants",
                token(holder),
                token(rival)
            );
        }
        // A killed holder no longer uses its lock, so the failure is that its lease ended early.
        [holder, .., rival] if is_double && is_dead(holder) => {
            failure.holder_was_killed = true;
            failure.method = Operation::Acquire.method().into();
            failure.explanation = format!(
                "{} was granted the lock before the lease of {}, whose process had been killed, could have ended",
                name(rival),
                name(holder)
            );
        }
        _ if is_double => {
            // The case may end while both still hold the lock, so only the lower bound is useful.
            let leadership = verdict.leadership().first();
            let ms = leadership.map_or(0, |l| l.two_leaders.at_least.total / 1_000_000);
            if ms > 0 {
                failure.explanation += &format!("; both held it for at least {ms} ms");
            }
        }
        _ => {}
    }

    // After an error, the client may have reported a renewal that the server never made.
    let follows_error = past
        .faults
        .iter()
        .any(|(name, _)| ERRORS.contains(&&**name));
    if let Some(hint) = timer_hint(&result.details).filter(|_| !follows_error) {
        failure.explanation += &format!(". {}", hint.trim_end_matches('.'));
    }

    // For a call that hung, record where it is stuck, and whether it slept through a release.
    if failure.check == checks::RETURNS_IN_TIME {
        let trace = read_trace(dir).unwrap_or_default().into_iter();
        let hang = trace
            .filter(|line| line.time == failure.time)
            .find_map(|line| line.hang);
        failure.hang.insert(hang.unwrap_or_default()).missed_release =
            past.has_missed_release(failure.time);
    }

    // A lock that seems to have stayed taken may have been free, and refused only by this client.
    let is_taken =
        failure.check.starts_with(checks::FREED_IN_TIME) || failure.symptom == Some(Symptom::Leak);
    if is_taken && let Some(evidence) = free_lock::evidence(dir, failure.time) {
        failure.symptom = Some(Symptom::Refused);
        failure.explanation += &format!("; {evidence}");
    }
}
