//! Chooses the remedy that a report suggests for a violation, if the run's evidence supports one. A
//! remedy may name a built-in scenario that demonstrates it.

use fencepost_checker::checks::{self};
use fencepost_checker::fold::F;
use fencepost_checker::verdict::{Details, Role};
use fencepost_history::{FaultKind, HostKind};

use super::late_write::Late;
use crate::read::Run;
use crate::read::cause::Cause;
use crate::read::metadata::quote;
use crate::read::scan::excerpt::Answer;

/// The controller polls for the leader, so it records a change up to this many nanoseconds late.
const LEADER_POLL_LAG: i64 = 1_000_000_000;

/// A remedy in one sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    pub text: &'static str,
    /// A built-in scenario in which the same fault does no harm.
    pub proof: Option<&'static str>,
}

const fn proved(text: &'static str, proof: &'static str) -> Remedy {
    Remedy {
        text,
        proof: Some(proof),
    }
}

const fn advised(text: &'static str) -> Remedy {
    Remedy { text, proof: None }
}

const FENCE: Remedy = proved(
    "A store that checks fencing tokens (numbers that increase with every grant) would have rejected the write.",
    "kleppmann-pause-fenced",
);
pub(crate) const PROTECTED: Remedy = proved(
    "The store checks fencing tokens. A store that does not check them accepts the same write.",
    "kleppmann-pause",
);
pub(super) const NO_FENCE: Remedy = proved(
    "No lease can prevent this. Use a lock that issues fencing tokens and a store that checks them.",
    "kleppmann-pause-fenced",
);
const WAIT: Remedy = proved(
    "Confirm a grant only after every replica has it (WAIT in Redis), so that a promoted replica knows about it.",
    "redis-failover-wait",
);
const KEEP: Remedy = advised(
    "A server crashed between the two grants. Sync each grant to disk before responding, or keep a crashed server \
     down for longer than a lease.",
);
const RESTART: Remedy = proved(
    "A server crashed between the two grants. If it restarts without its locks, it can give a second client a majority. \
     Keep a crashed server down for longer than a lease.",
    "redlock-delayed-restart",
);
const LEASE: Remedy = proved(
    "Set the lease in the same request that takes the lock, so that the lock expires if its client crashes.",
    "dead-holder",
);
const CLOCK: Remedy = proved(
    "Measure leases on a monotonic clock, which does not move when the time of day is set.",
    "wall-clock-jumps",
);
pub(crate) const OWNER: Remedy = proved(
    "Check the owner and release the lock in one atomic step on the server.",
    "delayed-unlock-checked",
);
const REPORT_RELEASE: Remedy = advised(
    "Report a release as successful only if the server confirms that this client held the lock. If the result is \
     unknown, return null.",
);
const RENEW_OWNER: Remedy =
    advised("Check the owner and extend the lease in one atomic step on the server.");
const RENEW_IN_FULL: Remedy = advised(
    "Report a renewal as successful only if the server has extended the lease by the full TTL. Check the unit of the TTL \
     and the handling of errors.",
);
const COUNTER: Remedy = advised(
    "Derive tokens from state that survives a server failure, such as a replicated log position or a counter that is synced \
     to disk.",
);
pub(crate) const COUNT: Remedy = advised(
    "Keep one counter for each lock, and increment it in the same atomic step that grants the lock.",
);
const ORDER: Remedy = proved(
    "If all clients acquire their locks in the same order, they cannot deadlock.",
    "lock-order-kept",
);
const QUEUE: Remedy = proved(
    "Keep a queue in the service, in which each waiter watches only its predecessor. Grants then follow the queue, and a \
     release wakes one client.",
    "fifo-waiters",
);
const COUNTED: Remedy = advised(
    "Record the owner and a hold count, so that the holder can acquire the lock again and releases it as many times.",
);
const AGAIN: Remedy = advised(
    "If the response to a renewal is lost, retry the renewal and keep the lock until the client's own deadline.",
);
const MORE_SERVERS: Remedy = proved(
    "Run three servers instead of one, so that the others keep serving while one is down.",
    "leader-kill",
);
const DEADLINE: Remedy = advised(
    "Check the client's own deadline before each use of the lock, and renew the lease well before that deadline.",
);
pub(super) const STEP_DOWN: Remedy = advised(
    "Step down before the lease can expire, on a timer that does not wait for any request to return.",
);
const UNKNOWN: Remedy = advised(
    "Treat only a successful acquire as a grant. After a timeout or an error, the client has to acquire the lock again.",
);

pub const WORKER: Remedy =
    advised("Run `fencepost worker-check` on this lock client to find protocol errors.");

pub(crate) const POINT: Remedy = advised(
    "A lock client without the point `before-store-write` is paused when it acquires the lock, and has often written by \
     then. Add the point (see `fencepost explain worker-protocol`), or use a worker kit, which has it.",
);

impl Remedy {
    /// The command that demonstrates the remedy. It uses the run's host and, unless the scenario
    /// needs another, the run's service.
    pub fn command(&self, run: &Run) -> Option<String> {
        // The scenario that has just failed does not demonstrate a remedy.
        let proof = self.proof.filter(|proof| *proof != run.name())?;
        let mut command = format!("fencepost run {proof}");
        let fences =
            run.facts.system.fence && *self != NO_FENCE && proof.starts_with("kleppmann-pause");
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
}

/// What would have prevented the violation of `check`. `None` unless its finding has evidence for a
/// remedy.
pub fn of(check: &str, run: &Run) -> Option<Remedy> {
    let mut violated = run.verdicts.as_ref()?.violated();
    let details = &violated.find(|c| c.name == check)?.result.details;
    let role = details.operation.as_ref().map(|op| op.role);
    let close = &run.scan.close;
    let in_trace = |f: F, answer: fn(&Answer) -> bool| {
        close
            .acts
            .iter()
            .any(|a| a.op.f == f && answer(&a.answer) && close.tells(a))
    };
    let server_faults = || details.faults.iter().filter(|f| f.servers);
    match check {
        // This check sees only the result of the call, not whether the lock was freed.
        checks::OWNER_ONLY if role == Some(Role::StaleRelease) => Some(REPORT_RELEASE),
        _ if role == Some(Role::StaleRelease) => Some(OWNER),
        _ if role == Some(Role::StaleRenewal) => Some(RENEW_OWNER),
        _ if role == Some(Role::IgnoredRenewal) => Some(RENEW_IN_FULL),
        checks::DOUBLE_HOLDER_SERVICE
        | checks::DOUBLE_HOLDER
        | checks::LINEARIZABLE
        | checks::REVOKED_EARLY => for_lost_grant(run, details),
        checks::FREED_IN_TIME | checks::FREED_IN_TIME_ORPHAN => Cause::of(run)
            .filter(Cause::crashed_without_lease)
            .map(|_| LEASE),
        checks::FENCE_MONOTONIC if details.grants.iter().any(|g| g.fence.is_none()) => None,
        checks::FENCE_MONOTONIC if server_faults().any(|f| f.after_grant) => Some(COUNTER),
        checks::FENCE_MONOTONIC if details.at.is_some() && details.faults.is_empty() => Some(COUNT),
        checks::DOUBLE_HOLDER_CLIENT => Some(DEADLINE),
        checks::UNHELD_WRITE if in_trace(F::Acquire, |a| *a != Answer::Ok) => Some(UNKNOWN),
        checks::DEADLOCK => Some(ORDER),
        checks::FAIR | checks::HERD => Some(QUEUE),
        checks::REENTRANT => Some(COUNTED),
        checks::LOST_EARLY if in_trace(F::Renew, |a| *a == Answer::Unknown) => Some(AGAIN),
        checks::AVAILABLE if run.facts.nodes == Some(1) => server_faults()
            .find(|f| f.kind == Some(FaultKind::Kill))
            .map(|_| MORE_SERVERS),
        checks::STALE_FENCE_ACCEPTED if !run.facts.store.fenced => Some(FENCE),
        checks::LOST_UPDATE | checks::LEASE_OVERRUN | checks::DOUBLE_HOLDER_LIMIT => {
            let late = Late::of(run)?;
            // A store can reject a token only if it has already seen a higher one.
            let rejectable = late.store.is_some() || late.newer.is_some();
            match late.held.fence {
                None => Some(NO_FENCE),
                Some(_) => (rejectable && !run.facts.store.fenced).then_some(FENCE),
            }
        }
        _ => None,
    }
}

/// The remedy for a fault that can make a server lose a grant or expire it early.
fn for_lost_grant(run: &Run, details: &Details) -> Option<Remedy> {
    let system = run.facts.system.name.as_str();
    // Most services are not affected by the time of day, so any other fault is the likelier cause.
    let only_clock_faults = run
        .server_faults(details)
        .all(|(record, _)| record.kind == Some(FaultKind::Clock));
    run.server_faults(details).find_map(|(record, told)| {
        let wall_clock_only = told.jumped(&["wall_ms"]).is_some_and(|ns| ns > 0)
            && told.jumped(&["monotonic_ms"]).is_none();
        match (record.kind?, system) {
            (FaultKind::Clock, _) if record.after_grant && wall_clock_only && only_clock_faults => {
                Some(CLOCK)
            }
            (FaultKind::Failover, "redis-failover") => Some(WAIT),
            (FaultKind::Cut, "redis-failover") if took_over(run, details) => Some(WAIT),
            (FaultKind::Kill, "redlock") if record.after_grant => Some(RESTART),
            (FaultKind::Kill, "redis-failover")
                if record.after_grant && took_over(run, details) =>
            {
                Some(WAIT)
            }
            (FaultKind::Kill, "redis" | "redis-failover") if record.after_grant => Some(KEEP),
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const PROVED: &[&Remedy] = &[
        &FENCE,
        &PROTECTED,
        &NO_FENCE,
        &WAIT,
        &RESTART,
        &LEASE,
        &CLOCK,
        &OWNER,
        &ORDER,
        &QUEUE,
        &MORE_SERVERS,
    ];

    #[test]
    fn every_proof_can_be_run() {
        let scenarios = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
        for proof in PROVED.iter().filter_map(|r| r.proof) {
            let text = std::fs::read_to_string(scenarios.join(format!("{proof}.toml")));
            let scenario: toml::Table = text.unwrap().parse().unwrap();
            assert!(scenario.contains_key("expect"), "{proof}");
        }
    }
}
