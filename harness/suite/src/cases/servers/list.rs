//! Defines `ServerList`, the steps of one server case, whose name spells them. It also derives the
//! actions that the driver performs, which add the locks before those steps and the audit after.

use std::fmt;
use std::str::FromStr;

use rand::{Rng, RngExt};

use super::choices::{Peers, Victims};
use super::fault::{Capability, ServerFault};
use super::moment::Phase;
use super::step::{Role, ServerStep};

/// The most steps in a list. Each fault needs a worker process, and a trace names workers A to Z.
const LONGEST: usize = 16;

/// The name of the empty list.
const NO_FAULT: &str = fencepost_findings::known::NO_FAULT_CASE;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServerList(pub Vec<ServerStep>);

/// One action of a server case. It is complete once the driver has evidence that it took place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerAction {
    /// Starts the load, and waits until a lock has been held for longer than a lease.
    Populate,
    /// A client acquires more locks, and releases some of the earlier ones.
    AddLocks,
    /// The nth disposable worker acquires a lock, and all its processes are then killed.
    KillHolder(usize),
    /// Performs one step of the list, such as a fault, and records how the service reacted.
    Step(ServerStep),
    /// Rivals try the held locks, which must be refused, and the released ones, which must be free.
    Audit,
    /// Kills the visitor, a worker that has held and awaited locks throughout the case.
    KillVisitor,
    /// Makes each server that had a fault the leader in turn, and repeats `Audit`.
    AuditOtherLeaders,
    /// Waits until the waiters get their lock, and the locks of dead holders are granted again.
    AuditExpiry,
}

impl fmt::Display for ServerAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ServerAction::Step(step) => return f.write_str(&step.describe()),
            ServerAction::Populate => "Clients hold, renew and await locks through each server",
            ServerAction::AddLocks => "A client takes more locks, and releases some",
            ServerAction::KillHolder(_) => "A client takes locks, and is killed",
            ServerAction::Audit => "Rivals try the held and the released locks",
            ServerAction::KillVisitor => "A client that has held locks throughout is killed",
            ServerAction::AuditOtherLeaders => {
                "Rivals try the locks again while each faulted server leads"
            }
            ServerAction::AuditExpiry => "The waiters are served, and dead holders' locks expire",
        })
    }
}

/// How a fault is timed against the clients' requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timing {
    /// It strikes while acquires are in flight.
    Busy,
    /// The same, and the next fault follows before the service can react.
    Brief,
    /// No acquire is in flight, so the server leaves with the same log as its peers.
    Quiet,
}

impl ServerAction {
    pub(crate) fn needs_snapshot(self) -> bool {
        matches!(self, ServerAction::Step(step) if step.phase() == Some(super::moment::Phase::Snapshot))
    }
}

impl Timing {
    /// Draws the timing of the fault `step`. `remaining` has its action, and all later ones.
    pub(crate) fn draw(step: ServerStep, remaining: &[ServerAction], rng: &mut impl Rng) -> Timing {
        let later = remaining.iter().skip(1).filter_map(|action| match action {
            ServerAction::Step(step) => Some(*step),
            _ => None,
        });
        match Vec::from_iter(later)[..] {
            [next, ..] if step.is_interrupted_by(next) => Timing::Brief,
            _ if rng.random() => Timing::Quiet,
            _ => Timing::Busy,
        }
    }
}

impl ServerList {
    pub(crate) fn describe(&self) -> String {
        if self.0.is_empty() {
            return "Clients come and go, and no server has a fault.".into();
        }
        let sentences: Vec<String> = self.0.iter().map(|step| step.describe()).collect();
        sentences.join(". ") + "."
    }

    pub(crate) fn has(&self, is_wanted: impl Fn(ServerFault) -> bool) -> bool {
        let is_such = |step: &_| matches!(step, ServerStep::Fault(fault, _) if is_wanted(*fault));
        self.0.iter().any(is_such)
    }

    pub(crate) fn needs_fuse(&self) -> bool {
        self.has(|fault| fault.about().needs == Capability::Disk)
            || self.0.iter().any(|step| step.phase().is_some())
    }

    /// Whether the list restarts a server to test the log that the server has repaired. A snapshot
    /// would replace that log.
    pub(crate) fn replays_log(&self) -> bool {
        let needs_snapshots =
            |step: &ServerStep| matches!(step, ServerStep::Fill | ServerStep::At(..));
        self.0
            .contains(&ServerStep::Fault(ServerFault::Restart, Role::Same))
            && !self.0.iter().any(needs_snapshots)
    }

    /// The faults that are active after the last step.
    fn active(&self) -> Vec<(ServerFault, Role)> {
        let mut active = Vec::new();
        for step in &self.0 {
            match *step {
                ServerStep::Fault(fault, role) if fault.lasts() => active.push((fault, role)),
                ServerStep::Heal => active.clear(),
                ServerStep::HealOne(role) => {
                    if let Some(at) = role.position_in(active.iter().map(|(_, role)| *role)) {
                        active.remove(at);
                    }
                }
                _ => {}
            }
        }
        active
    }

    /// Appends a step, unless it cannot follow this list.
    pub(super) fn push_if_valid(&mut self, step: ServerStep) {
        if self.objection(step).is_none() {
            self.0.push(step);
        }
    }

    /// The empty list, and this list without each of its steps and whatever depends on that step.
    pub(crate) fn shorter(&self) -> Vec<ServerList> {
        let mut lists = Vec::from_iter((!self.0.is_empty()).then(ServerList::default));
        for omitted in 0..self.0.len() {
            let (mut steps, mut list) = (self.0.clone(), ServerList::default());
            steps.remove(omitted);
            steps.into_iter().for_each(|step| list.push_if_valid(step));
            // A last `heal` is implied, so leaving it out changes nothing.
            if !lists.contains(&list) && list.actions(true) != self.actions(true) {
                lists.push(list);
            }
        }
        lists
    }

    /// The case's actions in order. `can_expire` is false if a dead holder's lock is never freed.
    pub(crate) fn actions(&self, can_expire: bool) -> Vec<ServerAction> {
        let mut steps = self.0.clone();
        if !self.active().is_empty() {
            steps.push(ServerStep::Heal);
        }
        let (mut actions, mut dead_holders) = (vec![ServerAction::Populate], 0);
        let mut previous = None;
        for step in steps {
            // The step after `lapse` must begin before that lease ends.
            if previous.replace(step) == Some(ServerStep::Lapse) {
                actions.push(ServerAction::Step(step));
                continue;
            }
            let meets_dead_holder = match step {
                ServerStep::Fault(_, role) => role != Role::Same,
                ServerStep::Failover
                | ServerStep::At(..)
                | ServerStep::Tries(_)
                | ServerStep::Lapse => true,
                // The end of a skew is a jump in the other direction.
                ServerStep::Heal => self.has(ServerFault::is_of_clock),
                ServerStep::Outlast | ServerStep::Fill | ServerStep::HealOne(_) => false,
            };
            // Writes between a heal and a restart could repair what the restart is to reveal.
            if !matches!(step, ServerStep::Fault(_, Role::Same)) {
                actions.push(ServerAction::AddLocks);
            }
            if meets_dead_holder && can_expire {
                actions.push(ServerAction::KillHolder(dead_holders));
                dead_holders += 1;
            }
            actions.push(ServerAction::Step(step));
        }
        actions.push(ServerAction::Audit);
        actions.extend(can_expire.then_some(ServerAction::KillVisitor));
        actions.push(ServerAction::AuditOtherLeaders);
        // The last leader must also expire a lock that it has granted itself.
        actions.extend(can_expire.then_some(ServerAction::KillHolder(dead_holders)));
        actions.push(ServerAction::AuditExpiry);
        actions
    }

    /// Why `step` cannot follow this list, as a phrase such as "must follow a fault".
    pub(super) fn objection(&self, step: ServerStep) -> Option<&'static str> {
        let active = self.active();
        let lacks_majority = (active.iter()).any(|(f, role)| f.takes_down() && role.is_most());
        let has_fault = self.0.iter().any(|step| step.kind().is_some());
        Some(match step {
            _ if self.0.len() == LONGEST => "makes the list longer than 16 actions",
            _ if self
                .0
                .iter()
                .flat_map(|other| [*other, step])
                .any(|one| matches!(one, ServerStep::Tries(_))) =>
            {
                "cannot follow, because `tries` must be the only action of its list"
            }
            // A partition would not cover a peer that is down, and cannot cut a link twice.
            ServerStep::At(ServerFault::Isolate, _, moment)
                if matches!(moment.choices.victims, Victims::Both | Victims::All)
                    || moment.choices.peers != Peers::Current =>
            {
                "can isolate only one server, and only while the others are healthy"
            }
            ServerStep::At(_, Role::Leader, moment) if moment.choices.strikes_leader() => {
                "strikes the leader already; use the role follower"
            }
            ServerStep::Heal if active.is_empty() => "has no active fault to end",
            ServerStep::HealOne(role)
                if role
                    .position_in(active.iter().map(|(_, role)| *role))
                    .is_none() =>
            {
                "has no active fault on that role to end"
            }
            ServerStep::At(..) if !active.is_empty() => {
                "needs healthy servers, so `heal` must come first"
            }
            ServerStep::At(_, Role::Leader, moment) if moment.phase == Phase::Takeover => {
                "needs a server that does not lead yet"
            }
            ServerStep::Outlast if !has_fault => "must follow a fault",
            ServerStep::Fill | ServerStep::Failover if lacks_majority => {
                "needs a majority of the servers, so `heal` must come first"
            }
            ServerStep::Fault(ServerFault::Isolate, Role::All) => {
                "leaves no server on the other side"
            }
            ServerStep::Fault(_, Role::Same) if !has_fault => "must follow a fault",
            _ if self
                .0
                .last()
                .is_some_and(|last| last.is_interrupted_by(step)) =>
            {
                return None;
            }
            ServerStep::Fault(_, role)
                if lacks_majority
                    || (!active.is_empty() && [Role::Same, Role::All].contains(&role)) =>
            {
                "hits a server that is under a fault, so `heal` must come first"
            }
            _ => return None,
        })
    }
}

impl FromStr for ServerList {
    type Err = String;

    fn from_str(name: &str) -> Result<ServerList, String> {
        let mut list = ServerList::default();
        if name == NO_FAULT {
            return Ok(list);
        }
        for (number, word) in (1..).zip(name.split('+')) {
            let shown: String = word.chars().take(80).collect();
            let blame = |why: &str| format!("action {number}, {shown:?}, {why}");
            let step = word.parse().map_err(|why: String| blame(&why))?;
            if let Some(why) = list.objection(step) {
                return Err(blame(why));
            }
            list.0.push(step);
        }
        Ok(list)
    }
}

impl fmt::Display for ServerList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str(NO_FAULT);
        }
        let words: Vec<String> = self.0.iter().map(ServerStep::to_string).collect();
        f.write_str(&words.join("+"))
    }
}
