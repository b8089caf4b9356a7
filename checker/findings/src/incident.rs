//! What a run knows about one of its violations: the checker's evidence, and the faults that could
//! have caused it.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use fencepost_checker::checks;
use fencepost_checker::fold::{Fault, Fold, Scope};
use fencepost_checker::verdict::{CheckResult, Details};
use fencepost_history::stamp::millis;
use fencepost_history::{FaultKind, RunFile, Stamp};
use serde::{Deserialize, Serialize};

/// The prefix of the kind of a fault on a worker, as in `client-pause`.
pub const ON_CLIENT: &str = "client-";

/// The kinds of fault that only a run injects. It shares the others with the server test.
pub const RUN_KINDS: [&str; 6] = [
    "client-partition",
    "client-lag",
    "client-pause",
    "client-crash",
    "client-clock",
    "disk",
];

/// The shortest time for which a fault can have an effect after its heal, in nanoseconds. With a
/// longer lease, it is that lease.
const SETTLING: i64 = 3_000_000_000;

/// The violations of a run that have one symptom, one fingerprint and the same kinds of suspect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Incident {
    /// The clearest of them. Its `count` is the number of them all.
    pub example: CheckResult,
    /// The faults that could have caused the example, with the likeliest first.
    pub suspects: Vec<Suspect>,
    /// The kinds of all faults on the servers that began before the example, however long before.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub earlier_kinds: BTreeSet<String>,
}

/// A fault that could have caused a violation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Suspect {
    /// Its kind, as a file of known findings names it.
    pub kind: String,
    /// The start of its injection, which identifies it in the history.
    pub start: Stamp,
    /// Whether it was active within the last lease before the violation, or before the failure of
    /// the holder that led to it, and could still have an effect at the first grant. A pause of
    /// the leader stays near until the servers have run undisturbed for `allow.recovery`.
    pub is_near: bool,
}

impl Incident {
    pub fn suspects_kind(&self, kind: &str) -> bool {
        self.suspects.iter().any(|suspect| suspect.kind == kind)
    }
}

pub fn is_on_client(kind: &str) -> bool {
    kind.starts_with(ON_CLIENT)
}

/// The kind of a fault, as a file of known findings names it.
pub fn kind_of(fault: &Fault) -> String {
    let kind = match fault.kind {
        // A failover that restarts the leader is recorded as a kill.
        _ if &*fault.fault == "failover" => "failover",
        _ if &*fault.fault == "disk-lost-fsync" => "power-cut",
        Some(FaultKind::Cut) => "partition",
        Some(FaultKind::Packets) => "lag",
        Some(FaultKind::Pause) => "pause",
        Some(FaultKind::Kill) => "crash",
        Some(FaultKind::Clock) => "clock",
        Some(FaultKind::Failover) => "failover",
        Some(FaultKind::Disk) | None => "disk",
    };
    let prefix = if fault.is_on_servers() { "" } else { ON_CLIENT };
    format!("{prefix}{kind}")
}

/// The kinds of the faults on the servers that began before `time`.
pub(crate) fn kinds_before(time: i64, fold: &Fold) -> BTreeSet<String> {
    (fold.faults.all.iter())
        .filter(|fault| fault.is_on_servers() && fault.start.time <= time)
        .map(kind_of)
        .collect()
}

/// How long a fault can have an effect after its heal, in nanoseconds.
pub(crate) fn settling(run: &RunFile) -> i64 {
    SETTLING.max(millis(run.lease.ttl_ms.unwrap_or(0)))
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
/// A fault on the servers counts if it was active after the violation's first grant was requested,
/// or had just been healed then. A pause of the leader also counts until the servers have run
/// undisturbed for `allow.recovery` in total. If the violation has no grant, as a crash has none,
/// every earlier fault on the servers counts. A fault on a worker counts only if that worker is
/// involved.
pub fn suspects(check: &str, violation: &CheckResult, fold: &Fold, run: &RunFile) -> Vec<Suspect> {
    let (details, settling) = (&violation.details, settling(run));
    let at = time_of(violation).unwrap_or(i64::MAX);
    let since = details.grants.iter().map(|grant| grant.acquire.time).min();
    let hits_leader = |fault: &Fault| {
        let leaders = fold.leaders_before(fault.start);
        leaders.iter().any(|leader| fault.targets.contains(leader))
    };
    let is_leader_pause =
        |fault: &Fault| fault.kind == Some(FaultKind::Pause) && hits_leader(fault);

    // A leader that was paused acts on its old state while it catches up, which can take as long as
    // any recovery. It may then end a session from which a later grant has its lease.
    let catching_up = settling.max(millis(run.allow.recovery_ms));
    let earliest = since.map_or(i64::MIN, |since| since.saturating_sub(settling));
    let is_suspect = |fault: &&Fault| {
        let is_involved =
            fault.is_on_servers() || details.faults.iter().any(|own| own.start == fault.start);
        is_involved && (fault.end.is_none_or(|end| end.time >= earliest) || is_leader_pause(fault))
    };
    let from = earliest.min(rewind_undisturbed(fold, at, catching_up));
    let mut faults = Vec::from_iter(
        fold.faults
            .affecting(Scope::Any, from, at)
            .filter(is_suspect),
    );

    let of_holder = holder_failed(check, violation);
    let moment = of_holder.unwrap_or(at);
    let catching_up_from = rewind_undisturbed(fold, moment, catching_up);
    let near_from = |fault: &Fault| {
        if is_leader_pause(fault) {
            catching_up_from
        } else {
            moment.saturating_sub(settling)
        }
    };
    let end = |fault: &Fault| fault.end.map_or(moment, |end| end.time.min(moment));
    // A fault that was healed before the first grant cannot have made a server forget that grant.
    // A failover is different, because the old leader can go on granting after the request returns.
    let granted = details.grants.iter().map(|grant| grant.granted.index).min();
    let is_before_grant = |fault: &Fault| {
        fault.kind != Some(FaultKind::Failover)
            && (fault.heal.zip(granted)).is_some_and(|(heal, grant)| heal.index < grant)
    };
    let is_near = |fault: &Fault| {
        fault.start.time <= moment
            && end(fault) >= near_from(fault)
            && (!is_before_grant(fault) || is_leader_pause(fault))
    };
    faults.sort_by_key(|fault| {
        let time_near = end(fault).saturating_sub(fault.start.time.max(near_from(fault)));
        (
            !is_near(fault),
            is_before_grant(fault),
            fault.is_on_servers() == of_holder.is_some(),
            !hits_leader(fault),
            Reverse(time_near),
        )
    });

    let suspect = |fault: &Fault| Suspect {
        kind: kind_of(fault),
        start: fault.start,
        is_near: is_near(fault),
    };
    faults.into_iter().map(suspect).collect()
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

/// When the holder lost its lock or died, if the violation lies in what followed from that. Such a
/// violation can be proved long after its cause, which is likelier on the holder than on a server.
fn holder_failed(check: &str, violation: &CheckResult) -> Option<i64> {
    let details = &violation.details;
    if check == checks::DOUBLE_HOLDER_CLIENT {
        return details.grants.last().map(|rival| rival.granted.time);
    }

    let mut of_holder = details.faults.iter().filter(|fault| !fault.servers);
    let kill = of_holder.find(|fault| fault.kind == Some(FaultKind::Kill));
    kill.filter(|_| check.starts_with(checks::FREED_IN_TIME))
        .map(|kill| kill.start.time)
}
