//! Chooses the remedy that a report suggests for a violation, if the run's evidence supports one. A
//! remedy may name a built-in scenario that demonstrates it.

use fencepost_checker::checks::{self};
use fencepost_checker::fold::F;
use fencepost_checker::verdict::{Details, FaultRecord, Role, Symptom};
use fencepost_findings::advice::{self, Advice};
use fencepost_findings::incident::{has_overdue_holder, has_paused_acquire};
use fencepost_findings::{Failure, Kind};
use fencepost_history::{FaultKind, HostKind};

use super::late_write::Late;
use crate::read::Run;
use crate::read::cause::Cause;
use crate::read::exhibit::Exhibit;
use crate::read::metadata::quote;
use crate::read::scan::excerpt::{Answer, Close};

/// The controller polls for the leader, so it records a change up to this many nanoseconds late.
const LEADER_POLL_LAG: i64 = 1_000_000_000;

/// The command that demonstrates the remedy. It uses the run's host and, unless the scenario
/// needs another, the run's service.
pub(crate) fn command(remedy: Advice, run: &Run) -> Option<String> {
    // The scenario that has just failed does not demonstrate a remedy.
    let proof = remedy.scenario.filter(|proof| *proof != run.name())?;
    // With a user's store, these two scenarios do not differ.
    let is_kleppmann = proof.starts_with("kleppmann-pause");
    if is_kleppmann && run.facts.store.own.is_some() {
        return None;
    }

    let mut command = format!("fencepost run {proof}");
    let fences = run.facts.system.fence && remedy != advice::ISSUE_TOKENS && is_kleppmann;
    // A system that is described in a file can only be named by that file.
    let built_in = run.scenario["system"].as_str();
    if fences && let Some(system) = built_in.or_else(|| run.option("--system")) {
        command += &format!(" --system {}", quote(system));
        let worker = run.option("--worker");
        command += &worker.map_or(String::new(), |w| format!(" --worker {}", quote(w)));
    }
    if let Some(host @ (HostKind::Docker | HostKind::Swarm)) = run.facts.host {
        command += &format!(" --on {host}");
    }
    Some(command)
}

/// What would have prevented the violation of `check`. `None` unless its finding has evidence for a
/// remedy.
pub fn of(check: &str, run: &Run) -> Option<Advice> {
    let mut exhibits = run.exhibits.iter();
    of_exhibit(run, exhibits.find(|exhibit| exhibit.check.name == check)?)
}

/// The remedy for a violation. If the evidence of a finding points to none, this is the next step
/// in looking for its cause. If its suspects point to different causes, there is none, unless the
/// trace shows the request that is to blame.
pub(super) fn of_exhibit(run: &Run, exhibit: &Exhibit) -> Option<Advice> {
    if run.facts.store.own.is_some() && checks::OF_THE_STORE.contains(&&*exhibit.check.name) {
        return (!run.facts.is_test_case()).then_some(advice::TEST_OWN_STORE);
    }
    let role = exhibit.details().operation.map(|op| op.role);
    if exhibit.is_unclear() && !matches!(role, Some(Role::StaleRelease | Role::StaleRenewal)) {
        return None;
    }
    proven(run, exhibit).or_else(|| exhibit.is_finding().then(|| next_step(run, exhibit)))
}

fn next_step(run: &Run, exhibit: &Exhibit) -> Advice {
    let mut failures = exhibit.finding.iter().flat_map(|case| &case.failure);
    let failure = failures.next();
    let kind = failure.map(|failure| failure.key().kind);
    let faults = failure.map(Failure::faults).unwrap_or_default();
    let is_after_servers = faults.iter().any(|kind| !kind.is_on_client());
    let has_server_suspect =
        (exhibit.suspects.iter()).any(|suspect| suspect.is_near && !suspect.kind.is_on_client());

    let has_bad_tokens = failure.is_some_and(|failure| {
        let mut consequences = failure.consequences.iter();
        consequences.any(|check| check == checks::FENCE_MONOTONIC)
    });
    let lost_grant = if run.facts.foreign_worker {
        advice::LOCK_LOST_GRANT
    } else if has_bad_tokens {
        advice::SERVICE_LOST_TOKENS
    } else {
        advice::SERVICE_LOST_GRANT
    };

    match kind {
        _ if exhibit.check.name == checks::LOST_UPDATE => advice::WORK_UNDER_LOCK,
        _ if exhibit.check.name == checks::STALE_FENCE_ACCEPTED => advice::ATOMIC_WRITE,
        Some(Kind::TwoHolders) if is_after_servers => lost_grant,
        Some(Kind::TwoHolders) if has_overdue_holder(exhibit.details()) => advice::PAUSED_ACQUIRE,
        Some(Kind::TwoHolders) if has_paused_acquire(exhibit.details()) => advice::PAUSED_ACQUIRE,
        Some(Kind::TwoHolders) if !faults.is_empty() && has_server_suspect => lost_grant,
        Some(Kind::TwoHolders) if !faults.is_empty() => advice::CLIENT_MISREAD,
        Some(Kind::TwoHolders) if exhibit.details().symptom == Some(Symptom::Lost) => {
            advice::RENEW_IN_FULL
        }
        Some(Kind::TwoHolders) => advice::TEST_AND_TAKE,
        Some(Kind::TokenOrder) if is_after_servers => advice::DURABLE_COUNTER,
        Some(Kind::TokenOrder) => advice::TOKEN_WITH_GRANT,
        Some(Kind::StaysTaken) => advice::FIND_RELEASE,
        Some(Kind::Crash) => advice::READ_CRASH,
        Some(Kind::Hang) => advice::SET_TIMEOUTS,
        _ => advice::READ_LOGS,
    }
}

fn proven(run: &Run, exhibit: &Exhibit) -> Option<Advice> {
    let (check, details) = (exhibit.check.name.as_str(), exhibit.details());
    let role = details.operation.as_ref().map(|op| op.role);
    let close = &exhibit.close;
    let in_trace = |f: F, answer: fn(&Answer) -> bool| {
        close
            .acts
            .iter()
            .any(|a| a.op.f == f && answer(&a.answer) && close.tells(a))
    };
    let server_faults = || details.faults.iter().filter(|f| f.servers);
    match check {
        // This check sees only the result of the call, not whether the lock was freed.
        checks::OWNER_ONLY if role == Some(Role::StaleRelease) => Some(advice::REPORT_RELEASE),
        _ if role == Some(Role::StaleRelease) => Some(advice::ATOMIC_RELEASE),
        _ if role == Some(Role::StaleRenewal) => Some(advice::ATOMIC_RENEWAL),
        _ if role == Some(Role::IgnoredRenewal) => Some(advice::RENEW_IN_FULL),
        checks::DOUBLE_HOLDER_SERVICE
        | checks::DOUBLE_HOLDER
        | checks::LINEARIZABLE
        | checks::REVOKED_EARLY => for_lost_grant(run, exhibit),
        checks::FREED_IN_TIME | checks::FREED_IN_TIME_ORPHAN => Cause::of(run, exhibit)
            .filter(Cause::crashed_without_lease)
            .map(|_| advice::EXPIRY_WITH_GRANT),
        checks::FREED_IN_TIME_LEAK if has_missed_release(close) => Some(advice::LOOK_AGAIN),
        checks::FENCE_MONOTONIC if details.grants.iter().any(|g| g.fence.is_none()) => None,
        checks::FENCE_MONOTONIC if server_faults().any(|f| f.after_grant) => {
            Some(advice::DURABLE_COUNTER)
        }
        checks::FENCE_MONOTONIC if details.at.is_some() && details.faults.is_empty() => {
            Some(advice::TOKEN_WITH_GRANT)
        }
        checks::DOUBLE_HOLDER_CLIENT
            if run.facts.system.self_renewing && details.faults.is_empty() =>
        {
            Some(advice::RENEW_IN_FULL)
        }
        checks::DOUBLE_HOLDER_CLIENT
            if details.grants.first().is_some_and(|g| g.lease.is_none()) =>
        {
            Some(advice::WATCH_SESSION)
        }
        checks::DOUBLE_HOLDER_CLIENT => Some(advice::OWN_DEADLINE),
        checks::UNHELD_WRITE if in_trace(F::Acquire, |a| *a != Answer::Ok) => {
            Some(advice::ERROR_IS_NO_GRANT)
        }
        checks::DEADLOCK => Some(advice::LOCK_ORDER),
        checks::FAIR if details.grants.len() == 1 => Some(advice::LOOK_AGAIN),
        checks::FAIR | checks::HERD => Some(advice::QUEUE_WAITERS),
        checks::REENTRANT => Some(advice::REFUSE_OR_COUNT_NESTING),
        checks::LOST_EARLY if in_trace(F::Renew, |a| *a == Answer::Unknown) => {
            Some(advice::RETRY_RENEWAL)
        }
        checks::AVAILABLE if run.facts.nodes == Some(1) => server_faults()
            .find(|f| f.kind == Some(FaultKind::Kill))
            .map(|_| advice::MORE_SERVERS),
        checks::STALE_FENCE_ACCEPTED if !run.facts.store.fenced => Some(advice::CHECK_TOKENS),
        checks::LOST_UPDATE | checks::LEASE_OVERRUN | checks::DOUBLE_HOLDER_LIMIT => {
            let late = Late::of_exhibit(run, exhibit)?;
            // A store can reject a token only if it has already seen a higher one.
            let rejectable = late.store.is_some() || late.newer.is_some();
            match late.held.fence {
                None => Some(advice::ISSUE_TOKENS),
                Some(_) => (rejectable && !run.facts.store.fenced).then_some(advice::CHECK_TOKENS),
            }
        }
        _ => None,
    }
}

/// Whether the only acquire that did not get the lock began to wait just before a release. No other
/// request can then have left the lock taken.
fn has_missed_release(close: &Close) -> bool {
    let acts = |f: F| close.acts.iter().filter(move |act| act.op.f == f);
    let unsuccessful = Vec::from_iter(acts(F::Acquire).filter(|act| act.answer != Answer::Ok));
    let [waiter] = unsuccessful[..] else {
        return false;
    };

    let wait = waiter.op.invoke.index..waiter.answered.map_or(u64::MAX, |at| at.index);
    let mut releases = acts(F::Release).filter(|act| act.answer == Answer::Ok);
    releases.any(|act| act.answered.is_some_and(|at| wait.contains(&at.index)))
}

/// The remedy for a fault that can make a server lose a grant or expire it early.
fn for_lost_grant(run: &Run, exhibit: &Exhibit) -> Option<Advice> {
    let (system, details) = (run.facts.system.name.as_str(), exhibit.details());
    let named = exhibit.named_faults();
    let is_blamed = |record: &FaultRecord| {
        exhibit.suspects.iter().any(|suspect| {
            suspect.start == record.start && named.is_none_or(|kinds| kinds.contains(&suspect.kind))
        })
    };
    let blamed = || {
        run.server_faults(details)
            .filter(|(record, _)| is_blamed(record))
    };

    // Most services are not affected by the time of day, so any other fault is the likelier cause.
    let only_clock_faults = blamed().all(|(record, _)| record.kind == Some(FaultKind::Clock));
    blamed().find_map(|(record, told)| {
        let wall_clock_only =
            told.jumped(&["wall_ms"]).is_some() && told.jumped(&["monotonic_ms"]).is_none();
        // Healing a clock that was set back moves it forward.
        let is_set_back = told.jumped(&["wall_ms"]).is_some_and(|ns| ns < 0);
        let has_healed =
            (told.fault.heal.zip(details.at)).is_some_and(|(heal, at)| heal.index < at.index);
        let has_moved_forward = if is_set_back {
            has_healed
        } else {
            record.after_grant
        };
        match (record.kind?, system) {
            (FaultKind::Clock, _) if has_moved_forward && wall_clock_only && only_clock_faults => {
                Some(advice::MONOTONIC_CLOCK)
            }
            (FaultKind::Failover, "redis-failover") => Some(advice::WAIT_FOR_REPLICAS),
            (FaultKind::Cut, "redis-failover") if took_over(run, details) => {
                Some(advice::WAIT_FOR_REPLICAS)
            }
            (FaultKind::Kill, "redlock") if record.after_grant => Some(advice::DELAY_RESTART),
            (FaultKind::Kill, "redis-failover")
                if record.after_grant && took_over(run, details) =>
            {
                Some(advice::WAIT_FOR_REPLICAS)
            }
            (FaultKind::Kill, "redis" | "redis-failover") if record.after_grant => {
                Some(advice::SYNC_GRANTS)
            }
            _ => None,
        }
    })
}

/// Whether another server became the leader between the first grant and the violation.
fn took_over(run: &Run, details: &Details) -> bool {
    let (Some(first), Some(at)) = (details.grants.first(), details.at) else {
        return false;
    };
    let mut changes = run.scan.leader_changes();
    changes.any(|(when, _)| (first.acquire.time..=at.time + LEADER_POLL_LAG).contains(&when.time))
}
