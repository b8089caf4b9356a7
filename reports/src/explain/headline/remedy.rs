//! What would have prevented a finding, and the scenario that shows it.

use fencepost_checker::checks::{self};
use fencepost_history::{FaultKind, HostKind};

use crate::read::Run;
use crate::read::cause::Cause;
use crate::read::metadata::quote;

/// A remedy in one sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    pub text: &'static str,
    /// A built-in scenario in which the same trouble does no harm.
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

pub(crate) const FENCE: Remedy = proved(
    "A store that checks fencing tokens, numbers that grow with every grant, would have refused the write.",
    "kleppmann-pause-fenced",
);
pub(crate) const PROTECTED: Remedy = proved(
    "The store checks fencing tokens. On one that does not, the same write replaces newer data.",
    "kleppmann-pause",
);
const NO_FENCE: Remedy = proved(
    "No lease prevents this. The store must be able to tell an old holder from a new one: take a lock that hands out fencing \
     tokens, and a store that checks them.",
    "kleppmann-pause-fenced",
);
const WAIT: Remedy = proved(
    "Grants that are confirmed only once every replica has them (WAIT in Redis): whichever of them takes over then knows of them.",
    "redis-failover-wait",
);
const KEEP: Remedy = advised(
    "A server that keeps its grants on disk (an append-only file, synced before it answers), or that stays down for longer \
     than a lease, would not have forgotten it.",
);
const RESTART: Remedy = proved(
    "The server had forgotten its locks when it came back, and so could give a second client a majority. Had it stayed out for \
     longer than a lease, there would have been nothing to forget.",
    "redlock-delayed-restart",
);
const LEASE: Remedy = proved(
    "A lease that is set in the same request that takes the lock: it ends by itself when nobody is left to free it.",
    "dead-holder",
);
const CLOCK: Remedy = proved(
    "Leases that are measured on a monotonic clock: who sets the time does not move it.",
    "wall-clock-jumps",
);
const OWNER: Remedy = proved(
    "A release that compares the owner on the server: it frees nobody else's lock.",
    "delayed-unlock-checked",
);
const COUNTER: Remedy = advised(
    "Tokens must come from what survives: the log position of a majority, or a counter that is synced to disk before it is \
     handed out.",
);
const COUNT: Remedy = advised(
    "One counter for each lock, raised by the step that grants it: every token is then above all earlier ones.",
);
const ORDER: Remedy = proved(
    "Clients that take their locks in one order, the same for all, cannot wait in a circle.",
    "lock-order-kept",
);
const QUEUE: Remedy = proved(
    "A queue that the service keeps, in which each waiter watches only the one before it: locks go on in order, and a release \
     wakes one client.",
    "fifo-waiters",
);
const COUNTED: Remedy = advised(
    "A lock that knows its owner and counts: who holds it is granted it once more, and frees it as often.",
);
const AGAIN: Remedy = advised(
    "A client that asks again when the answer to a renewal is lost, and trusts its lease until its own deadline.",
);
const MORE_SERVERS: Remedy = proved(
    "Three servers instead of one: the others serve on while one is down.",
    "leader-kill",
);
const DEADLINE: Remedy = advised(
    "A client that checks its own deadline before each use, and renews in good time, stops by itself; a store that checks \
     fencing tokens stops the rest.",
);
const UNKNOWN: Remedy = advised(
    "Only an acquire that was answered with a grant is one: after a timeout or an error the client has to ask again.",
);

pub const WORKER: Remedy = advised(
    "Ask `fencepost worker-check` about this lock client: it says line by line what is wrong with it.",
);

pub(crate) const POINT: Remedy = advised(
    "A lock client without the point `before-store-write` is stopped when it is granted the lock, and has often written by \
     then. Add the point (docs/reference/worker-protocol.md), or take a kit (workloads/kits), which has it.",
);

impl Remedy {
    /// The command that shows it: on the same service and host, where the scenario does not choose
    /// its own.
    pub fn command(&self, run: &Run) -> Option<String> {
        let proof = self.proof?;
        let mut command = format!("fencepost run {proof}");
        let fences = run.facts.system.fence && proof.starts_with("kleppmann-pause");
        // One that is described in a file is known by the file alone.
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

/// What would have prevented the violation of `check`; `None` where nobody can say from the record.
pub fn of(check: &str, run: &Run) -> Option<Remedy> {
    let system = run.facts.system.name.as_str();
    let nodes = |kind: FaultKind| {
        let faults = run.scan.fold.faults.all.iter();
        let of_it = |f: &&fencepost_checker::fold::Fault| f.nodes && f.kind == Some(kind);
        faults.filter(of_it).any(|f| f.sure.is_some())
    };
    let violated = |name: &str| {
        let mut checks = run.verdicts.iter().flat_map(|v| v.violated());
        checks.any(|c| c.name == name)
    };
    match check {
        checks::DOUBLE_HOLDER_SERVICE | checks::DOUBLE_HOLDER | checks::LINEARIZABLE => {
            match system {
                _ if violated(checks::OWNER_ONLY) => Some(OWNER),
                "redlock" if nodes(FaultKind::Clock) => Some(CLOCK),
                "redlock" if nodes(FaultKind::Kill) => Some(RESTART),
                "redis-failover" if nodes(FaultKind::Failover) || nodes(FaultKind::Cut) => {
                    Some(WAIT)
                }
                _ if nodes(FaultKind::Clock) => Some(CLOCK),
                "redis" | "redis-failover" if nodes(FaultKind::Kill) => Some(KEEP),
                _ => None,
            }
        }
        checks::FREED_IN_TIME => Cause::of(run).filter(Cause::orphaned).map(|_| LEASE),
        checks::OWNER_ONLY => Some(OWNER),
        checks::FENCE_MONOTONIC if run.scan.fold.faults.all.iter().any(|f| f.nodes) => {
            Some(COUNTER)
        }
        checks::FENCE_MONOTONIC => Some(COUNT),
        checks::DOUBLE_HOLDER_CLIENT => Some(DEADLINE),
        checks::UNHELD_WRITE => Some(UNKNOWN),
        checks::DEADLOCK => Some(ORDER),
        checks::FAIR | checks::HERD => Some(QUEUE),
        checks::REENTRANT => Some(COUNTED),
        checks::LOST_EARLY => Some(AGAIN),
        checks::AVAILABLE if run.facts.nodes == Some(1) && nodes(FaultKind::Kill) => {
            Some(MORE_SERVERS)
        }
        checks::STALE_FENCE_ACCEPTED
        | checks::LOST_UPDATE
        | checks::LEASE_OVERRUN
        | checks::DOUBLE_HOLDER_LIMIT => Some(if run.facts.system.fence {
            FENCE
        } else {
            NO_FENCE
        }),
        _ => None,
    }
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

    /// Each proof is a scenario that comes with the program.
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
