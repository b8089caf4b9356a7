//! Describes the servers under test: how they are arranged, which faults they can be given, and
//! their measured timing. This description decides which server cases apply.
//!
//! A case is a list of steps, such as `kill.leader+outlast+heal`. [`Servers::lacks`] returns `None`
//! if the case can run, and otherwise a [`Lack`] that says what is missing.
//!
//! Some steps name a *phase* of a server's work, such as `catch-up` in `kill.follower@catch-up`.
//! Their fault strikes at a *crash point*, which is one of the disk operations of that phase.

use std::time::Duration;

use fencepost_reports::suite::GapCause;

use super::choices::{Choices, Peers};
use super::fault::ServerFault;
use super::list::ServerList;
use super::moment::{Moment, Phase};
use super::step::{Role, ServerStep};

/// A lock that nobody holds may stay taken for this many leases. A new leader starts every lease
/// again, and some services add an election timeout or a second lease to that.
pub(crate) const FREED_FACTOR: u32 = 3;

/// Which servers will serve a client that can reach only one of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Routing {
    /// Every server serves such a client.
    AnyServer,
    /// Only the leader does.
    LeaderOnly,
    /// A client needs several servers, as with Redlock or Redis Sentinel.
    #[default]
    Unpinned,
}

/// What is known about the servers under test. A node is identified by its index, from 0.
#[derive(Clone, Debug, Default)]
pub(crate) struct Servers {
    /// The number of nodes, including helpers such as sentinels.
    pub nodes: usize,
    /// The nodes that store the locks.
    pub replicas: Vec<usize>,
    /// Whether the service reports which replica is the leader.
    pub has_leader: bool,
    /// Whether the replicas are independent, so that a client itself asks a majority of them.
    pub is_quorum: bool,
    /// Whether the system has a `transfer` hook, which moves the leadership to another replica.
    pub can_transfer: bool,
    /// Whether the system has a `promote` hook, which makes a follower the leader for good.
    pub can_promote: bool,
    /// The faults that cannot be injected into these servers, each with what it would need.
    pub impossible: Vec<(ServerFault, Lack)>,
    /// After how many writes the service takes a snapshot.
    pub snapshot_writes: usize,
    /// Whether the system or the user has set the parameter `snapshot_writes`. Otherwise that
    /// field has a default value, and the service may take no snapshots at all.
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
    /// Whether the service ends a session when a health check fails. Only the service's lock-delay
    /// then keeps rivals away from the locks of that session.
    pub has_health_checks: bool,
    /// Whether the fencing tokens of all locks come from one counter.
    pub has_one_counter: bool,
    /// The name of each node in its Compose project, if it has one.
    pub services: Vec<String>,
    pub routing: Routing,
    /// The measured time that the service took to replace an isolated server. It is `None` if no
    /// such failover was seen.
    pub failover: Option<Duration>,
    /// How long a server may take to serve again after its faults have ended.
    pub recovery: Duration,
}

/// Why a step cannot run.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Lack {
    /// What is to blame for the gap in the test, such as the machine. It is `None` if the step
    /// makes no sense for this service, so that nothing is left untested.
    pub cause: Option<GapCause>,
    /// A phrase such as "needs …". In [`Servers::impossible`] it has no subject, and in the result
    /// of [`Servers::lacks`] it has one.
    pub reason: String,
}

impl Lack {
    /// The lack of a step that makes no sense for this service, for the reason `why`.
    fn not_applicable(step: ServerStep, why: &str) -> Lack {
        Lack {
            cause: None,
            reason: format!("`{step}` {why}"),
        }
    }

    /// A copy whose reason begins with `subject`.
    fn about(&self, subject: &str) -> Lack {
        Lack {
            cause: self.cause,
            reason: format!("{subject} {}", self.reason),
        }
    }
}

const NO_PEERS: &str = "needs three servers that replicate to each other";
const NO_LEADER: &str = "needs a leader, but the service has only one server, or its system file has no `leader` hook that tells which server leads";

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

    /// The built-in phases and those of the maintenance hooks, even if these servers cannot run
    /// them.
    pub(super) fn phases(&self) -> Vec<Phase> {
        [&Phase::built_in()[..], &self.maintenance].concat()
    }

    /// Checks the servers and the phases that the steps of a list name.
    ///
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

    /// What the servers would need for this phase, or `None` if they can go through it.
    pub(super) fn lacks_for_phase(&self, phase: Phase) -> Option<&'static str> {
        if phase.needs_peers() && !self.has_peers() {
            return Some(NO_PEERS);
        }
        (phase == Phase::Takeover && !self.has_leader).then_some(NO_LEADER)
    }

    /// What the servers would need for this step, or `None` if it can run. If several things are
    /// missing, only the first is reported, beginning with what the phase needs.
    pub(super) fn lacks_for(&self, step: ServerStep) -> Option<Lack> {
        if let Some(why) = step.phase().and_then(|phase| self.lacks_for_phase(phase)) {
            return Some(Lack::not_applicable(step, why));
        }

        match step {
            ServerStep::Fault(fault, role) => self.lacks_for_fault(fault, role),
            ServerStep::At(fault, role, moment) => self.lacks_for_moment(fault, role, moment),
            ServerStep::Tries(_) => self.lacks_for_crash_points(),
            ServerStep::Failover => self.lacks_for_failover(),
            _ => None,
        }
    }

    /// The needs of a step such as `pause.leader`: its role must exist, and its fault be possible.
    fn lacks_for_fault(&self, fault: ServerFault, role: Role) -> Option<Lack> {
        if role.needs_leader() && !self.has_leader {
            let step = ServerStep::Fault(fault, role);
            return Some(Lack::not_applicable(step, NO_LEADER));
        }
        self.lacks_to_inject(fault, &format!("`{fault}`"))
    }

    /// The needs of a step such as `kill.follower@load.peer-behind`, apart from those of its phase.
    fn lacks_for_moment(&self, fault: ServerFault, role: Role, moment: Moment) -> Option<Lack> {
        let step = ServerStep::At(fault, role, moment);

        // A server whose storage is harmed may stop for good, so others must be able to go on.
        // The words after the phase, such as `peer-down` or `both`, are about other servers too.
        let needs_peers = fault.harms_storage() || moment.choices != Choices::default();
        if needs_peers && !self.has_peers() {
            return Some(Lack::not_applicable(step, NO_PEERS));
        }
        if moment.choices.strikes_leader() && !self.has_leader {
            return Some(Lack::not_applicable(step, NO_LEADER));
        }

        // `peer-behind` isolates a follower.
        if moment.choices.peers == Peers::Behind && !self.allows(ServerFault::Isolate) {
            return self.lacks_to_inject(ServerFault::Isolate, "`peer-behind`");
        }

        self.lacks_for_crash_points()
            .or_else(|| self.lacks_for_fault(fault, role))
    }

    /// A crash point needs the same control over a server's disk as a power cut.
    fn lacks_for_crash_points(&self) -> Option<Lack> {
        self.lacks_to_inject(ServerFault::PowerCut, "a crash point")
    }

    fn lacks_for_failover(&self) -> Option<Lack> {
        if !self.has_leader {
            return Some(Lack::not_applicable(ServerStep::Failover, NO_LEADER));
        }
        if !self.can_transfer && !self.can_promote {
            let why = "needs a `transfer` or `promote` hook";
            return Some(Lack::not_applicable(ServerStep::Failover, why));
        }
        None
    }

    /// If `fault` is impossible, returns what it would need, in a sentence about `subject`.
    fn lacks_to_inject(&self, fault: ServerFault, subject: &str) -> Option<Lack> {
        let entry = self.impossible.iter().find(|(other, _)| *other == fault);
        entry.map(|(_, lack)| lack.about(subject))
    }
}
