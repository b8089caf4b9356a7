//! Describes the servers under test: how they are arranged, which faults they can be given, and
//! their measured timing. This description decides which server cases apply.

use std::time::Duration;

use fencepost_reports::suite::GapCause;

use super::choices::{Choices, Peers};
use super::fault::ServerFault;
use super::list::ServerList;
use super::moment::Phase;
use super::step::{Role, ServerStep};

/// A lock that nobody holds may stay taken for this many leases. A new leader starts every lease
/// again, and some services add an election timeout or a second lease to that.
pub(crate) const FREED_FACTOR: u32 = 3;

/// Which servers will serve a client that can reach only one of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Routing {
    AnyServer,
    LeaderOnly,
    /// A client needs several servers, as with Redlock or Redis Sentinel.
    #[default]
    Unpinned,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Servers {
    /// The number of nodes, including helpers such as sentinels.
    pub nodes: usize,
    /// The nodes that store the locks.
    pub replicas: Vec<usize>,
    /// Whether the service reports which replica is the leader.
    pub has_leader: bool,
    /// The replicas do not talk to each other, and a client asks a majority of them.
    pub is_quorum: bool,
    pub can_transfer: bool,
    pub can_promote: bool,
    /// The faults that are impossible, each with what it would need.
    pub impossible: Vec<(ServerFault, Lack)>,
    /// After how many writes the service takes a snapshot.
    pub snapshot_writes: usize,
    /// Whether the system states that number. Otherwise it may take no snapshots at all.
    pub declares_snapshots: bool,
    /// How many earlier writes the service keeps in its log for a slow follower.
    pub retained_writes: usize,
    /// The text that a server logs when it receives a snapshot.
    pub snapshot_message: Option<String>,
    /// One phase for each of the system's maintenance hooks.
    pub maintenance: Vec<Phase>,
    /// Whether the service promises that no crash or failover loses an acknowledged write.
    pub keeps_writes: bool,
    /// The longest time that a lease may last, as a multiple of its TTL.
    pub expiry_factor: u32,
    /// A failed health check ends a session, after which only the lock-delay keeps rivals out.
    pub has_health_checks: bool,
    /// Whether the tokens of all locks come from one counter.
    pub has_one_counter: bool,
    /// The name of each node in its Compose project, if it has one.
    pub services: Vec<String>,
    pub routing: Routing,
    /// How long the service took to replace an isolated server, if it did.
    pub failover: Option<Duration>,
    /// How long a server may take to serve again after its faults have ended.
    pub recovery: Duration,
}

/// Why a step cannot run.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Lack {
    /// It is `None` if the step makes no sense for this service, so that nothing is left untested.
    pub cause: Option<GapCause>,
    pub reason: String,
}

impl Lack {
    fn about(&self, subject: &str) -> Lack {
        Lack {
            cause: self.cause,
            reason: format!("{subject} {}", self.reason),
        }
    }
}

const NO_PEERS: &str = "needs three servers that replicate to each other";
const NO_LEADER: &str = "needs several servers and a `leader` hook";

impl Servers {
    pub(crate) fn majority(&self) -> usize {
        self.replicas.len() / 2 + 1
    }

    pub(crate) fn allows(&self, fault: ServerFault) -> bool {
        self.impossible.iter().all(|(other, _)| *other != fault)
    }

    /// Whether the other servers can go on without one, and then bring it up to date.
    pub(super) fn has_peers(&self) -> bool {
        self.replicas.len() >= 3 && !self.is_quorum
    }

    pub(super) fn phases(&self) -> Vec<Phase> {
        [&Phase::built_in()[..], &self.maintenance].concat()
    }

    /// # Errors
    /// If a step names a server or a phase that does not exist.
    pub(crate) fn check_names(&self, list: &ServerList) -> Result<(), String> {
        for step in &list.0 {
            if matches!(step.fault(), Some((_, Role::Node(node))) if node >= self.nodes) {
                let last = self.nodes.saturating_sub(1);
                return Err(format!(
                    "`{step}` names a server that does not exist; the last is node{last}"
                ));
            }
            if step
                .phase()
                .is_some_and(|phase| !self.phases().contains(&phase))
            {
                let mut phases = self.phases();
                phases.retain(|phase| self.lacks_for_phase(*phase).is_none());
                let names = Vec::from_iter(phases.into_iter().map(Phase::name)).join(", ");
                return Err(format!(
                    "`{step}` names a phase that this service does not have; its phases are {names}"
                ));
            }
        }
        Ok(())
    }

    /// What the first impossible step of a list would need, if there is one.
    pub(crate) fn lacks(&self, list: &ServerList) -> Option<Lack> {
        list.0.iter().find_map(|step| self.lacks_for(*step))
    }

    pub(super) fn lacks_for_phase(&self, phase: Phase) -> Option<&'static str> {
        if phase.needs_peers() && !self.has_peers() {
            return Some(NO_PEERS);
        }
        (phase == Phase::Takeover && !self.has_leader).then_some(NO_LEADER)
    }

    pub(super) fn lacks_for(&self, step: ServerStep) -> Option<Lack> {
        let of_fault = |fault: ServerFault| {
            let (_, lack) = self.impossible.iter().find(|(other, _)| *other == fault)?;
            Some(lack)
        };
        let why = match step {
            _ if let Some(why) = step.phase().and_then(|phase| self.lacks_for_phase(phase)) => why,
            ServerStep::Tries(_) => {
                return Some(of_fault(ServerFault::PowerCut)?.about("a crash point"));
            }
            ServerStep::At(fault, _, moment)
                if (fault.harms_storage() || moment.choices != Choices::default())
                    && !self.has_peers() =>
            {
                NO_PEERS
            }
            ServerStep::At(.., moment) if moment.choices.strikes_leader() && !self.has_leader => {
                NO_LEADER
            }
            ServerStep::At(.., moment)
                if moment.choices.peers == Peers::Behind && !self.allows(ServerFault::Isolate) =>
            {
                return Some(of_fault(ServerFault::Isolate)?.about("`peer-behind`"));
            }
            ServerStep::At(fault, role, _) => {
                let no_disk =
                    of_fault(ServerFault::PowerCut).map(|lack| lack.about("a crash point"));
                return no_disk.or_else(|| self.lacks_for(ServerStep::Fault(fault, role)));
            }
            ServerStep::Failover if !self.has_leader => NO_LEADER,
            ServerStep::Failover if !self.can_transfer && !self.can_promote => {
                "needs a `transfer` or `promote` hook"
            }
            ServerStep::Fault(_, role) if role.needs_leader() && !self.has_leader => NO_LEADER,
            ServerStep::Fault(fault, _) => {
                return Some(of_fault(fault)?.about(&format!("`{fault}`")));
            }
            _ => return None,
        };
        Some(Lack {
            cause: None,
            reason: format!("`{step}` {why}"),
        })
    }
}
