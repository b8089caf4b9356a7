//! Chooses the remedy that a report suggests for a violation, if the run's evidence supports one. A
//! remedy may name a built-in scenario that demonstrates it.

use fencepost_checker::checks::{self};
use fencepost_checker::fold::F;
use fencepost_checker::verdict::{Details, FaultRecord, Role, Symptom};
use fencepost_findings::Kind;
use fencepost_findings::incident::{has_overdue_holder, has_paused_acquire, is_on_client};
use fencepost_history::{FaultKind, HostKind};

use super::late_write::Late;
use crate::read::Run;
use crate::read::cause::Cause;
use crate::read::exhibit::Exhibit;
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
const WAKE: Remedy = advised(
    "Check the lock once more after setting the watch, so that a release between the two is not missed.",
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

const WATCH: Remedy = advised(
    "The lock ends with its connection or session. Check that regularly and with a timeout, and give the lock up as soon \
     as a check fails.",
);
const SERVICE_LOST_GRANT: Remedy = advised(
    "The service ended or forgot a grant that it had confirmed, which no client can prevent. Protect your data with a \
     store that checks fencing tokens, and look for the bug in the servers' logs and the service's release notes.",
);
const SERVICE_LOST_TOKENS: Remedy = advised(
    "The service forgot a grant that it had confirmed, and its tokens did not increase either, so a store that checks \
     them is not safe. Use a service that stores each grant on a majority before it responds, or use this lock only \
     where two holders do no harm.",
);
const LOCK_LOST_GRANT: Remedy = advised(
    "The history does not show whether the service or the library is wrong. Check that a server stops granting when it \
     is cut off or replaced, and that the client never takes an error or a timeout for a grant.",
);
const CLIENT_MISREAD: Remedy = advised(
    "Only a client had a fault. Check that its lease lasts as long as it reports, that it never takes an error or a \
     timeout for a grant, and that a request which arrives late cannot change another client's lock.",
);
const PAUSED_ACQUIRE: Remedy = advised(
    "One of the holders was paused during its acquire. Count a lease from the request instead of the response, and test \
     and take the lock in one atomic step on the server.",
);
const ATOMIC: Remedy = advised(
    "No fault was recent, so check that the lock is tested and taken in one atomic step on the server, and that only its \
     owner can release it.",
);
const UNDER_LOCK: Remedy = advised(
    "Check that a client reads the value only after it has acquired the lock, and writes it before it releases the lock.",
);
const STORE: Remedy =
    advised("Make the store compare the token and write the value in one atomic step.");
const TEST_OWN_STORE: Remedy = advised(
    "Run `fencepost test` with the same worker. It stops a holder at each request of your store, and names the statement at fault.",
);
const FREE: Remedy = advised(
    "Find what should have freed the lock after its last holder in the trace: a release, the expiry of its lease or the \
     end of its session. Every grant needs a lease that is set in the same step, and that survives a change of leader.",
);
const CRASH: Remedy = advised(
    "Start from the first quoted line of the crash. The server's whole log is in the run's folder, under logs/.",
);
const TIMEOUT: Remedy = advised("Give every request of the client a timeout.");
const READ_LOGS: Remedy = advised(
    "Look up the error of the trace in the logs of the servers and workers, which are in the run's folder under logs/. \
     Both must recover from a fault by themselves.",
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
        // With a user's store, these two scenarios do not differ.
        let is_kleppmann = proof.starts_with("kleppmann-pause");
        if is_kleppmann && run.facts.store.own.is_some() {
            return None;
        }

        let mut command = format!("fencepost run {proof}");
        let fences = run.facts.system.fence && *self != NO_FENCE && is_kleppmann;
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
    let mut exhibits = run.exhibits.iter();
    of_exhibit(run, exhibits.find(|exhibit| exhibit.check.name == check)?)
}

/// The remedy for a violation. If the evidence of a finding points to none, this is the next step
/// in looking for its cause. If its suspects point to different causes, there is none, unless the
/// trace shows the request that is to blame.
pub(super) fn of_exhibit(run: &Run, exhibit: &Exhibit) -> Option<Remedy> {
    if run.facts.store.own.is_some() && checks::OF_THE_STORE.contains(&&*exhibit.check.name) {
        return (!run.facts.is_test_case()).then_some(TEST_OWN_STORE);
    }
    let role = exhibit.details().operation.map(|op| op.role);
    if exhibit.is_unclear() && !matches!(role, Some(Role::StaleRelease | Role::StaleRenewal)) {
        return None;
    }
    proven(run, exhibit).or_else(|| exhibit.is_finding().then(|| next_step(run, exhibit)))
}

fn next_step(run: &Run, exhibit: &Exhibit) -> Remedy {
    let mut failures = exhibit.finding.iter().flat_map(|case| &case.failure);
    let failure = failures.next();
    let kind = failure.map(|failure| failure.key().kind);
    let fault = failure.and_then(|failure| failure.faults().pop());
    let is_after_servers = fault.is_some_and(|kind| !is_on_client(kind));
    let has_server_suspect =
        (exhibit.suspects.iter()).any(|suspect| suspect.is_near && !is_on_client(&suspect.kind));

    let has_bad_tokens = failure.is_some_and(|failure| {
        let mut consequences = failure.consequences.iter();
        consequences.any(|check| check == checks::FENCE_MONOTONIC)
    });
    let lost_grant = if run.facts.foreign_worker {
        LOCK_LOST_GRANT
    } else if has_bad_tokens {
        SERVICE_LOST_TOKENS
    } else {
        SERVICE_LOST_GRANT
    };

    match kind {
        _ if exhibit.check.name == checks::LOST_UPDATE => UNDER_LOCK,
        _ if exhibit.check.name == checks::STALE_FENCE_ACCEPTED => STORE,
        Some(Kind::TwoHolders) if is_after_servers => lost_grant,
        Some(Kind::TwoHolders) if has_overdue_holder(exhibit.details()) => PAUSED_ACQUIRE,
        Some(Kind::TwoHolders) if has_paused_acquire(exhibit.details()) => PAUSED_ACQUIRE,
        Some(Kind::TwoHolders) if fault.is_some() && has_server_suspect => lost_grant,
        Some(Kind::TwoHolders) if fault.is_some() => CLIENT_MISREAD,
        Some(Kind::TwoHolders) if exhibit.details().symptom == Some(Symptom::Lost) => RENEW_IN_FULL,
        Some(Kind::TwoHolders) => ATOMIC,
        Some(Kind::TokenOrder) if is_after_servers => COUNTER,
        Some(Kind::TokenOrder) => COUNT,
        Some(Kind::StaysTaken) => FREE,
        Some(Kind::Crash) => CRASH,
        Some(Kind::Hang) => TIMEOUT,
        _ => READ_LOGS,
    }
}

fn proven(run: &Run, exhibit: &Exhibit) -> Option<Remedy> {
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
        checks::OWNER_ONLY if role == Some(Role::StaleRelease) => Some(REPORT_RELEASE),
        _ if role == Some(Role::StaleRelease) => Some(OWNER),
        _ if role == Some(Role::StaleRenewal) => Some(RENEW_OWNER),
        _ if role == Some(Role::IgnoredRenewal) => Some(RENEW_IN_FULL),
        checks::DOUBLE_HOLDER_SERVICE
        | checks::DOUBLE_HOLDER
        | checks::LINEARIZABLE
        | checks::REVOKED_EARLY => for_lost_grant(run, exhibit),
        checks::FREED_IN_TIME | checks::FREED_IN_TIME_ORPHAN => Cause::of(run, exhibit)
            .filter(Cause::crashed_without_lease)
            .map(|_| LEASE),
        checks::FENCE_MONOTONIC if details.grants.iter().any(|g| g.fence.is_none()) => None,
        checks::FENCE_MONOTONIC if server_faults().any(|f| f.after_grant) => Some(COUNTER),
        checks::FENCE_MONOTONIC if details.at.is_some() && details.faults.is_empty() => Some(COUNT),
        checks::DOUBLE_HOLDER_CLIENT
            if run.facts.system.self_renewing && details.faults.is_empty() =>
        {
            Some(RENEW_IN_FULL)
        }
        checks::DOUBLE_HOLDER_CLIENT
            if details.grants.first().is_some_and(|g| g.lease.is_none()) =>
        {
            Some(WATCH)
        }
        checks::DOUBLE_HOLDER_CLIENT => Some(DEADLINE),
        checks::UNHELD_WRITE if in_trace(F::Acquire, |a| *a != Answer::Ok) => Some(UNKNOWN),
        checks::DEADLOCK => Some(ORDER),
        checks::FAIR if details.grants.len() == 1 => Some(WAKE),
        checks::FAIR | checks::HERD => Some(QUEUE),
        checks::REENTRANT => Some(COUNTED),
        checks::LOST_EARLY if in_trace(F::Renew, |a| *a == Answer::Unknown) => Some(AGAIN),
        checks::AVAILABLE if run.facts.nodes == Some(1) => server_faults()
            .find(|f| f.kind == Some(FaultKind::Kill))
            .map(|_| MORE_SERVERS),
        checks::STALE_FENCE_ACCEPTED if !run.facts.store.fenced => Some(FENCE),
        checks::LOST_UPDATE | checks::LEASE_OVERRUN | checks::DOUBLE_HOLDER_LIMIT => {
            let late = Late::of_exhibit(run, exhibit)?;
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
fn for_lost_grant(run: &Run, exhibit: &Exhibit) -> Option<Remedy> {
    let (system, details) = (run.facts.system.name.as_str(), exhibit.details());
    let named = exhibit.named_faults();
    let is_blamed = |record: &FaultRecord| {
        exhibit.suspects.iter().any(|suspect| {
            suspect.start == record.start
                && named
                    .as_ref()
                    .is_none_or(|kinds| kinds.contains(&&*suspect.kind))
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
