//! What a run knows about one of its violations: the checker's evidence, and the faults that could
//! have caused it.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use fencepost_checker::checks;
use fencepost_checker::fold::{Fault, Fold, Scope};
use fencepost_checker::verdict::{CheckResult, Details};
use fencepost_history::stamp::millis;
use fencepost_history::{FaultKind, FaultName, RunFile, Stamp};
use serde::{Deserialize, Serialize};

/// The violations of a run that have one symptom, one fingerprint and the same kinds of suspect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Incident {
    /// The clearest of the violations, in the format of a check's result in `verdict.json`. Its
    /// `count` is the number of all of them.
    #[schemars(with = "serde_json::Value")]
    pub example: CheckResult,
    /// The faults that could have caused the example, with the likeliest first.
    pub suspects: Vec<Suspect>,
    /// The kinds of all faults on the servers that began before the example, however long before.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[serde(deserialize_with = "crate::upgrade::fault_names::deserialize")]
    #[schemars(with = "serde_json::Value")]
    pub earlier_kinds: BTreeSet<FaultName>,
    /// If the run's situations showed several bugs, the one to which it belongs: `stale-release`,
    /// `stale-renewal`, `clock`, `client-clock`, `restart` or `interruption`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub mechanism: Option<Mechanism>,
}

/// How a violation comes about. Each mechanism needs a fix of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mechanism {
    StaleRelease,
    StaleRenewal,
    /// The wall clock of a server jumps.
    Clock,
    ClientClock,
    /// A server loses what it had not stored.
    Restart,
    /// A process falls silent, or the leader changes. Each can lead to the other.
    Interruption,
}

/// A fault that could have caused a violation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Suspect {
    /// Its kind, as a file of known findings names it.
    #[serde(deserialize_with = "crate::upgrade::fault_names::deserialize")]
    #[schemars(with = "serde_json::Value")]
    pub kind: FaultName,
    /// The start of its injection, which identifies it in the history.
    #[schemars(with = "serde_json::Value")]
    pub start: Stamp,
    /// Whether it was active while the violation's grants were at risk, or the service had not
    /// recovered from it by then. Only a violation without grants has other suspects.
    pub is_near: bool,
}

impl Incident {
    pub(crate) fn suspects_kind(&self, kind: FaultName) -> bool {
        self.suspects.iter().any(|suspect| suspect.kind == kind)
    }
}

/// If a coarse timer of the service would explain a violation, a sentence that says how to declare
/// one.
pub fn timer_hint(details: &Details) -> Option<String> {
    let shortfall = details.timer_shortfall()?;
    Some(format!(
        "The lease ended at least {} too early. If the service's timers are that coarse by design, declare their resolution, as in `granularity = \"1s\"` under `[promises]` in its system file.",
        checks::seconds(shortfall)
    ))
}

/// The name under which a run's findings report a fault. It follows from the fault's effect, so
/// that a rolling upgrade counts as a `kill`.
pub(crate) fn name_of(fault: &Fault) -> FaultName {
    let name = match (FaultName::of(&fault.fault), fault.kind) {
        // A failover that restarts the leader is recorded as a kill.
        (Some(FaultName::Failover), _) => FaultName::Failover,
        (Some(FaultName::DiskLostFsync), _) => FaultName::PowerCut,
        (_, Some(FaultKind::Cut)) => FaultName::Partition,
        (_, Some(FaultKind::Packets)) => FaultName::Packets,
        (_, Some(FaultKind::Pause)) => FaultName::Pause,
        (_, Some(FaultKind::Kill)) => FaultName::Kill,
        (_, Some(FaultKind::Clock)) => FaultName::Clock,
        (_, Some(FaultKind::Failover)) => FaultName::Failover,
        (_, Some(FaultKind::Disk) | None) => FaultName::Disk,
    };

    if fault.is_on_servers() {
        name
    } else {
        name.on_client().unwrap_or(name)
    }
}

/// The kinds of the faults on the servers that began before `time`.
pub(crate) fn kinds_before(time: i64, fold: &Fold) -> BTreeSet<FaultName> {
    (fold.faults.all.iter())
        .filter(|fault| fault.is_on_servers() && fault.start.time <= time)
        .map(name_of)
        .collect()
}

/// When a violation was complete. The last step of a trace can be a later expiry, so it is only the
/// fallback.
pub fn time_of(violation: &CheckResult) -> Option<i64> {
    let at = violation.details.at.map(|at| at.time);
    at.or(violation.story.iter().map(|step| step.time).max())
}

/// Whether the later of two holders was paused during its acquire, while the other got the lock.
/// Its check of the lock, or its grant, is then older than the other's grant.
pub fn has_paused_acquire(details: &Details) -> bool {
    let ([holder, rival], Some(at), None) = (&details.grants[..], details.at, &details.operation)
    else {
        return false;
    };
    // If the overlap depends on a renewal, that renewal is as good a suspect.
    let since_request = at.time - holder.acquire.time;
    let needs_renewal = (holder.lease).is_some_and(|lease| lease.length <= since_request);

    !needs_renewal
        && rival.acquire.index < holder.granted.index
        && was_paused_before(details, rival.who.worker, holder.granted)
}

/// Whether the earlier of two holders was paused during an acquire that took longer than its lease.
/// Its grant may have expired before it returned, so no other request is needed to free the lock.
pub fn has_overdue_holder(details: &Details) -> bool {
    let [holder, _] = &details.grants[..] else {
        return false;
    };
    let acquire_duration = holder.granted.time - holder.acquire.time;
    let is_overdue = (holder.lease).is_some_and(|lease| lease.length <= acquire_duration);

    is_overdue && was_paused_before(details, holder.who.worker, holder.granted)
}

/// Whether one of the violation's faults is a pause of `worker` that began before `event`.
fn was_paused_before(details: &Details, worker: Option<u32>, event: Stamp) -> bool {
    details.faults.iter().any(|fault| {
        fault.kind == Some(FaultKind::Pause)
            && worker.is_some_and(|worker| fault.workers.contains(&worker))
            && fault.start.index < event.index
    })
}

/// The faults that could have caused `violation`, with the likeliest first. `fold` is the state at
/// the end of the history.
///
/// A fault is a suspect if it touched the servers or a holder while the violation's grants were at
/// risk, or if the service was still recovering from it then. If the violation has no grant, as a
/// crash has none, every earlier fault on the servers is a distant suspect.
pub fn suspects(check: &str, violation: &CheckResult, fold: &Fold, run: &RunFile) -> Vec<Suspect> {
    let details = &violation.details;
    let at = time_of(violation).unwrap_or(i64::MAX);
    let since = at_risk_since(check, violation).unwrap_or(at);
    let hits_leader = |fault: &Fault| {
        let leaders = fold.leaders_before(fault.start);
        leaders.iter().any(|leader| fault.targets.contains(leader))
    };

    // A leader that was replaced during a pause acts on its old state while it catches up. The
    // other servers work normally meanwhile, so the history cannot show when that ends.
    let catching_up_since = rewind_undisturbed(fold, at, millis(run.allow.recovery_ms));
    let may_be_catching_up = |fault: &Fault| {
        fault.kind == Some(FaultKind::Pause)
            && fault.end.is_some_and(|end| end.time >= catching_up_since)
            && hits_leader(fault)
            && fold.has_changed_leader(fault)
    };
    let is_near = |fault: &Fault| {
        fault
            .recovered
            .is_none_or(|recovered| recovered.time >= since)
            || may_be_catching_up(fault)
    };

    // Only its own faults can mislead a holder that claims a lost lock, and not those of its rival.
    let stale_holder = (details.grants.first()).filter(|_| check == checks::DOUBLE_HOLDER_CLIENT);
    let is_on_holder = |fault: &Fault| match stale_holder.and_then(|grant| grant.who.worker) {
        Some(worker) => fault.workers.contains(&worker),
        None => details.faults.iter().any(|own| own.start == fault.start),
    };

    let mut faults = Vec::from_iter(fold.faults.affecting(Scope::Any, i64::MIN, at));
    faults.retain(|fault| {
        if fault.is_on_servers() {
            is_near(fault) || details.grants.is_empty()
        } else {
            is_near(fault) && is_on_holder(fault)
        }
    });
    faults.sort_by_key(|fault| {
        let last_active = fault.end.map_or(at, |end| end.time.min(at));
        (!is_near(fault), !hits_leader(fault), Reverse(last_active))
    });

    let suspect = |fault: &Fault| Suspect {
        kind: name_of(fault),
        start: fault.start,
        is_near: is_near(fault),
    };
    faults.into_iter().map(suspect).collect()
}

/// The time from which something can have gone wrong with the violation's grants. A grant is safe
/// until the last request whose response shows that the service still knew it.
fn at_risk_since(check: &str, violation: &CheckResult) -> Option<i64> {
    let details = &violation.details;
    if details.grants.is_empty() {
        return violation.story.first().map(|step| step.time);
    }

    // A service can keep a grant, and still forget its token or lose the means to end it.
    let survives_renewal =
        check == checks::FENCE_MONOTONIC || check.starts_with(checks::FREED_IN_TIME);
    let of_grants = details.grants.iter().map(|grant| {
        let upheld = grant.upheld.filter(|_| !survives_renewal);
        upheld.unwrap_or(grant.acquire)
    });
    let of_culprit = details.operation.map(|culprit| culprit.invoke);
    of_grants.chain(of_culprit).map(|event| event.time).min()
}

/// The latest time from which the servers have run undisturbed for `length` in total, up to
/// `until`.
///
/// A server cannot catch up while it or its peers are stopped or partitioned. For example, a
/// resumed etcd leader sends its stale revocations in batches, and a batch that a later fault has
/// swallowed holds up the next one for 7 s.
fn rewind_undisturbed(fold: &Fold, until: i64, length: i64) -> i64 {
    use FaultKind::{Cut, Kill, Pause};

    let mut outages: Vec<Range<i64>> = (fold.faults.affecting(Scope::Any, i64::MIN, until))
        .filter(|fault| fault.is_on_servers() && matches!(fault.kind, Some(Cut | Kill | Pause)))
        .map(|fault| fault.start.time..fault.end.map_or(until, |end| end.time.min(until)))
        .collect();
    outages.sort_by_key(|outage| Reverse(outage.end));

    let (mut time, mut left) = (until, length);
    for outage in outages {
        let undisturbed = time.saturating_sub(outage.end).max(0);
        if undisturbed >= left {
            break;
        }
        left -= undisturbed;
        time = time.min(outage.start);
    }
    time.saturating_sub(left)
}
