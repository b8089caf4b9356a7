//! Decides whether noise, such as an overloaded machine or a step of the wall clock, can explain a
//! violation. Such an explanation is called an excuse. All those of `fencepost test` are here.

use std::ops::Range;

use fencepost_checker::checks;
use fencepost_checker::verdict::{CheckResult, GrantRecord, Symptom};
use fencepost_findings::causes::is_safety;
use fencepost_history::{FaultKind, RunFile};
use fencepost_reports::suite::{
    CaseResult, CaseStatus, ClockStep, Evidence, Failure, GapKind, Trigger,
};

use super::ledger::is_proof;

const MILLISECOND: i64 = 1_000_000;
const CONNECTION_LIMIT: &str = "a server had reached its limit of connections";

/// The case's lease in nanoseconds, or one second if the lock has no lease.
fn lease(evidence: &Evidence) -> i64 {
    (evidence.lease_ms.unwrap_or(1000) as i64).saturating_mul(MILLISECOND)
}

/// The period from the first event that is involved in a violation until the violation occurred.
fn period(failure: &Failure, check: &CheckResult, evidence: &Evidence) -> Range<i64> {
    let start = if failure.symptom == Some(Symptom::NoRecovery) {
        evidence.steps.iter().filter_map(|step| step.began).max()
    } else {
        let acquires = check.details.grants.iter().map(|grant| grant.acquire.time);
        check
            .story
            .iter()
            .map(|step| step.time)
            .chain(acquires)
            .min()
    };
    start.unwrap_or(0)..failure.time
}

/// Describes the noise that can explain the failure of `result`, or returns `None`.
pub(super) fn of_violation(
    result: &CaseResult,
    check: &CheckResult,
    evidence: &Evidence,
) -> Option<String> {
    let (failure, noise) = (result.failure.as_ref()?, &evidence.noise);
    let period = period(failure, check, evidence);
    let explains = |step: &&ClockStep| {
        (period.start..=period.end).contains(&step.time) && can_cause(step, failure, check)
    };
    if let Some(step) = noise.clock_steps.iter().find(explains) {
        return Some(describe(step));
    }
    if is_proof(result) {
        return None;
    }
    if noise.connection_limit && failure.check != checks::RETURNS_IN_TIME {
        return Some(CONNECTION_LIMIT.into());
    }
    if noise.stale_connections && failure.symptom == Some(Symptom::Lost) {
        return Some("A's renewals failed on pooled connections that a case had reset".into());
    }
    // A slow service frees a lock late, but it does not go on refusing that lock to the end.
    let is_stuck = evidence
        .gap
        .as_ref()
        .is_some_and(|gap| gap.kind == GapKind::Stuck);
    if is_stuck && failure.check.starts_with(checks::FREED_IN_TIME) {
        return None;
    }
    // These checks prove that nothing happened throughout the period. The others can be violated
    // by a recent delay of about half a lease.
    if [checks::RETURNS_IN_TIME, checks::SERVERS_RUN_ON].contains(&&*failure.check) {
        return overload(
            evidence,
            period.clone(),
            period.end.saturating_sub(period.start),
        );
    }
    let start = period
        .start
        .max(period.end.saturating_sub(lease(evidence).saturating_mul(2)));
    overload(
        evidence,
        start..period.end,
        period.end.saturating_sub(start).min(lease(evidence) / 2),
    )
}

/// Describes an overload if workers or servers lost more than half of `delay` during `period`.
fn overload(evidence: &Evidence, period: Range<i64>, delay: i64) -> Option<String> {
    let lost = evidence.noise.lost_in(period);
    let ms = lost / MILLISECOND;
    (lost > delay / 2).then(|| format!("a worker or a server was held up for {ms} ms"))
}

/// Whether a server or a client that trusts the wall clock could fail in this way after `step`.
fn can_cause(step: &ClockStep, failure: &Failure, check: &CheckResult) -> bool {
    let lease = check.details.grants.first().and_then(|grant| grant.lease);
    if failure.check == checks::FENCE_MONOTONIC {
        return step.size < 0;
    }
    if !is_safety(&failure.check) {
        return ![checks::RETURNS_IN_TIME, checks::SERVERS_RUN_ON].contains(&&*failure.check);
    }
    let seen = failure.time.saturating_add(step.size);
    lease.is_some_and(|lease| {
        let ends_lease = step.size > 0 && seen >= lease.earliest_expiry.time;
        ends_lease || failure.check == checks::DOUBLE_HOLDER_CLIENT
    })
}

pub(super) fn describe(step: &ClockStep) -> String {
    let direction = if step.size < 0 { "back" } else { "forward" };
    let seconds = step.size.unsigned_abs() as f64 / 1e9;
    format!("the machine's wall clock stepped {direction} by {seconds:.1} s")
}

/// Describes the noise that can explain an error or a lock that seemed stuck, if there was any.
pub(super) fn of_outcome(status: CaseStatus, evidence: &Evidence) -> Option<String> {
    if evidence.noise.connection_limit {
        return Some(CONNECTION_LIMIT.into());
    }
    let step = evidence.noise.clock_steps.first().map(describe);
    let noise = step.or_else(|| overload(evidence, 0..i64::MAX, lease(evidence) / 2));
    noise.filter(|_| status == CaseStatus::Unknown)
}

/// The trigger, such as a fault, that timing alone may have imitated in a client case. A race or a
/// stalled process acts like a delayed request, and a long stall can let a lease expire.
pub(super) fn chance(
    failure: &Failure,
    check: &CheckResult,
    evidence: &Evidence,
    is_race: bool,
) -> Option<Trigger> {
    let period = period(failure, check, evidence);
    let delays = evidence
        .noise
        .stalls()
        .filter(|d| d.start < period.end && d.end > period.start);
    let longest = delays.map(|delay| delay.waited).max().unwrap_or(0);
    let have_raced = match &check.details.grants[..] {
        [holder, .., rival] => rival.acquire.time < holder.granted.time,
        _ => false,
    };
    // If the rival's grant came within the recorded lease, that lease cannot have expired.
    if longest > lease(evidence) / 2 && failure.check != checks::DOUBLE_HOLDER_SERVICE {
        return Some(Trigger::ExpiredLease);
    }
    (is_race || have_raced || longest > lease(evidence) / 20).then_some(Trigger::Fault)
}

/// Whether a recorded pause or expiry explains a lost update or an accepted stale token. No lock
/// can prevent those.
pub(super) fn follows_expiry(check: &CheckResult, run: &RunFile) -> bool {
    let details = &check.details;
    let end = details.at.map_or(i64::MAX, |at| at.time);
    let has_expired = |grant: &GrantRecord| {
        grant
            .lease
            .is_some_and(|lease| lease.earliest_expiry.time <= end)
    };
    details.grants.iter().any(has_expired)
        || details.faults.iter().any(|fault| {
            let pauses_client = fault.kind == Some(FaultKind::Pause) && !fault.servers;
            fault.hid_expiry || pauses_client || run.system.ends_with_connection
        })
}
