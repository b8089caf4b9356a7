//! Decides whether noise, such as an overloaded machine or a step of the wall clock, can explain a
//! violation. Such an explanation is called an excuse. All those of `fencepost test` are here. An
//! excuse does not discard a violation: `ledger.rs` runs the case again alone to see if it recurs.
//!
//! A related question is also answered here: whether timing alone can have acted like an injected
//! fault (`chance`). All times are in nanoseconds.

use std::ops::Range;

use fencepost_checker::checks;
use fencepost_checker::verdict::{CheckResult, Symptom};
use fencepost_findings::causes::is_safety;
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

/// The period from the first event that is involved in a violation until the violation occurred. If
/// a server did not recover, the period begins with the last action that the case began.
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

/// Describes the noise that can explain the failure of `result`, or returns `None`. `check` is the
/// checker's result for the violated check. The first rule that applies decides.
pub(super) fn of_violation(
    result: &CaseResult,
    check: &CheckResult,
    evidence: &Evidence,
) -> Option<String> {
    let (failure, noise) = (result.failure.as_ref()?, &evidence.noise);
    let period = period(failure, check, evidence);

    // A step of the wall clock is the only excuse for a safety violation or a crash, which
    // `is_proof` recognises. No delay can cause those.
    let explains = |step: &&ClockStep| {
        (period.start..=period.end).contains(&step.time) && can_cause(step, failure, check)
    };
    if let Some(step) = noise.clock_steps.iter().find(explains) {
        return Some(describe(step));
    }
    if is_proof(result) {
        return None;
    }

    // A server without free connections can explain any other failure except a call that hangs.
    // Connections that a case has reset can explain only a lost lock.
    if noise.connection_limit && failure.check != checks::RETURNS_IN_TIME {
        return Some(CONNECTION_LIMIT.into());
    }
    if noise.stale_connections && failure.symptom == Some(Symptom::Lost) {
        return Some("A's renewals failed on pooled connections that a case had reset".into());
    }

    // If nobody could acquire the lock until the end of the case, an overload is no excuse for
    // freeing it late. A slow service frees a lock late, but it does not go on refusing that lock.
    let is_stuck = evidence
        .gap
        .as_ref()
        .is_some_and(|gap| gap.kind == GapKind::Stuck);
    if is_stuck && failure.check.starts_with(checks::FREED_IN_TIME) {
        return None;
    }

    // A call that hangs or a server that stops working shows that nothing happened throughout the
    // period. Only a delay as long as the whole period could cause that.
    if [checks::RETURNS_IN_TIME, checks::SERVERS_RUN_ON].contains(&&*failure.check) {
        return overload(
            evidence,
            period.clone(),
            period.end.saturating_sub(period.start),
        );
    }

    // Any other check can be violated by a delay of about half a lease, if it came within the last
    // two leases before the failure.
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
/// `delay` is about how long they would have to be held up to cause the failure. For example, if
/// that is 500 ms, a loss of more than 250 ms is an excuse.
fn overload(evidence: &Evidence, period: Range<i64>, delay: i64) -> Option<String> {
    let lost = evidence.noise.lost_in(period);
    let ms = lost / MILLISECOND;
    (lost > delay / 2).then(|| format!("a worker or a server was held up for {ms} ms"))
}

/// Whether a server or a client that trusts the wall clock could fail in this way after `step`.
fn can_cause(step: &ClockStep, failure: &Failure, check: &CheckResult) -> bool {
    let lease = check.details.grants.first().and_then(|grant| grant.lease);

    // Tokens that come from the clock fall only if it steps back.
    if failure.check == checks::FENCE_MONOTONIC {
        return step.size < 0;
    }

    // A step can explain any liveness failure, except a call that hangs or a server that stops
    // working.
    if !is_safety(&failure.check) {
        return ![checks::RETURNS_IN_TIME, checks::SERVERS_RUN_ON].contains(&&*failure.check);
    }

    // Any other safety violation needs a lease. Either a forward step made that lease seem expired,
    // or a step in either direction misled a client about how long it held the lock.
    let stepped_time = failure.time.saturating_add(step.size);
    lease.is_some_and(|lease| {
        let ends_lease = step.size > 0 && stepped_time >= lease.earliest_expiry.time;
        ends_lease || failure.check == checks::DOUBLE_HOLDER_CLIENT
    })
}

pub(super) fn describe(step: &ClockStep) -> String {
    let direction = if step.size < 0 { "back" } else { "forward" };
    let seconds = step.size.unsigned_abs() as f64 / 1e9;
    format!("the machine's wall clock stepped {direction} by {seconds:.1} s")
}

/// Describes the noise that can explain why an attempt had this `status`, if there was any. A
/// server without free connections explains any status. A clock step or an overload explains only
/// an unknown outcome, such as a lock that seemed stuck.
pub(super) fn of_outcome(status: CaseStatus, evidence: &Evidence) -> Option<String> {
    if evidence.noise.connection_limit {
        return Some(CONNECTION_LIMIT.into());
    }
    let step = evidence.noise.clock_steps.first().map(describe);
    let noise = step.or_else(|| overload(evidence, 0..i64::MAX, lease(evidence) / 2));
    noise.filter(|_| status == CaseStatus::Unknown)
}

/// The trigger that timing alone may have supplied in a client case. A trigger is the condition
/// that a bug needs in order to show, such as a fault or an expired lease. `is_race` says whether
/// the case lets its clients race on purpose.
pub(crate) fn chance(
    failure: &Failure,
    check: &CheckResult,
    evidence: &Evidence,
    is_race: bool,
) -> Option<Trigger> {
    let period = period(failure, check, evidence);
    let stalls = evidence
        .noise
        .stalls()
        .filter(|d| d.start < period.end && d.end > period.start);
    let longest_stall = stalls.map(|stall| stall.waited).max().unwrap_or(0);
    let have_raced = match &check.details.grants[..] {
        [holder, .., rival] => rival.acquire.time < holder.granted.time,
        _ => false,
    };

    // A stall of more than half a lease can let the lease expire. That is ruled out if the service
    // granted the lock twice, because the rival's grant then came within the recorded lease.
    if longest_stall > lease(evidence) / 2 && failure.check != checks::DOUBLE_HOLDER_SERVICE {
        return Some(Trigger::ExpiredLease);
    }

    // A race, or a stall of more than 5% of the lease, acts like a delayed request.
    (is_race || have_raced || longest_stall > lease(evidence) / 20).then_some(Trigger::Fault)
}
