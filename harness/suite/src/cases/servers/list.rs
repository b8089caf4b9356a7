//! Defines `ServerList`, the steps of one server case, whose name spells them. It also derives the
//! actions that the driver performs, which add the locks before those steps and the audit after.

use std::fmt;
use std::str::FromStr;

use rand::{Rng, RngExt};

use super::choices::{Choices, Peers, Victims};
use super::fault::{Capability, ServerFault};
use super::moment::Phase;
use super::step::{Role, ServerStep};

/// The most steps in a list, or in one link of a chain.
const LONGEST: usize = 16;
/// The most holders that a case kills. Each is a worker process, and a trace names workers A to Z.
const MOST_DEAD_HOLDERS: usize = LONGEST + 1;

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
    /// Ends a link of a chain. The locks whose leases have been outlasted must be granted again,
    /// and most other locks are released.
    EndLink,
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
            ServerAction::EndLink => "Rivals take the expired locks, and the next case begins",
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
    /// Those of these actions that belong to the same link as the first.
    pub(crate) fn rest_of_link(remaining: &[ServerAction]) -> &[ServerAction] {
        let mut links = remaining.split(|action| *action == ServerAction::EndLink);
        links.next().unwrap_or_default()
    }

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
    /// The list that runs these lists one after another.
    pub(crate) fn chain<'a>(links: impl IntoIterator<Item = &'a ServerList>) -> ServerList {
        let links: Vec<&[ServerStep]> = links.into_iter().map(|link| &link.0[..]).collect();
        ServerList(links.join(&ServerStep::Audit))
    }

    /// The lists that this one chains, or only itself if it is no chain.
    pub(crate) fn links(&self) -> Vec<ServerList> {
        let links = self.0.split(|step| *step == ServerStep::Audit);
        links.map(|steps| ServerList(steps.into())).collect()
    }

    pub(crate) fn is_chain(&self) -> bool {
        self.0.contains(&ServerStep::Audit)
    }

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
    /// A chain loses whole links instead.
    pub(crate) fn shorter(&self) -> Vec<ServerList> {
        if self.is_chain() {
            let links = self.links();
            let without = |nth| ServerList::chain(links[..nth].iter().chain(&links[nth + 1..]));
            return (0..links.len()).map(without).collect();
        }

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
        let mut actions = vec![ServerAction::Populate];
        for (nth, link) in self.links().iter().enumerate() {
            if nth > 0 {
                actions.extend([ServerAction::AuditOtherLeaders, ServerAction::EndLink]);
            }
            link.add_steps(&mut actions, can_expire);
            actions.push(ServerAction::Audit);
        }

        actions.extend(can_expire.then_some(ServerAction::KillVisitor));
        actions.push(ServerAction::AuditOtherLeaders);
        // The last leader must also expire a lock that it has granted itself.
        if can_expire {
            actions.push(ServerAction::KillHolder(dead_holders(&actions)));
        }
        actions.push(ServerAction::AuditExpiry);
        actions
    }

    /// Appends the steps of one link, each after the locks that it is to meet.
    fn add_steps(&self, actions: &mut Vec<ServerAction>, can_expire: bool) {
        let mut steps = self.0.clone();
        if !self.active().is_empty() {
            steps.push(ServerStep::Heal);
        }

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
                ServerStep::Outlast
                | ServerStep::Fill
                | ServerStep::HealOne(_)
                | ServerStep::Audit => false,
            };
            // Writes between a heal and a restart could repair what the restart is to reveal.
            if !matches!(step, ServerStep::Fault(_, Role::Same)) {
                actions.push(ServerAction::AddLocks);
            }
            if meets_dead_holder && can_expire {
                actions.push(ServerAction::KillHolder(dead_holders(actions)));
            }
            actions.push(ServerAction::Step(step));
        }
    }

    /// Why `step` cannot follow this list, as a phrase such as "must follow a fault".
    pub(super) fn objection(&self, step: ServerStep) -> Option<&'static str> {
        let longer = ServerList([&self.0[..], &[step]].concat());
        if !self.0.is_empty() && longer.0.iter().any(|step| step.stands_alone()) {
            return Some(
                "cannot follow, because `tries`, `fail-write` and `damage` must each be the only action of their list",
            );
        }

        let link = self.links().pop().unwrap_or_default();
        if step == ServerStep::Audit {
            return link.0.is_empty().then_some("must follow another action");
        }
        link.objection_in_link(step).or_else(|| {
            let is_too_long = dead_holders(&longer.actions(true)) > MOST_DEAD_HOLDERS;
            is_too_long.then_some("gives the list more than 16 faults")
        })
    }

    fn objection_in_link(&self, step: ServerStep) -> Option<&'static str> {
        let active = self.active();
        let lacks_majority = (active.iter()).any(|(f, role)| f.takes_down() && role.is_most());
        let has_fault = self.0.iter().any(|step| step.kind().is_some());
        Some(match step {
            _ if self.0.len() == LONGEST => "makes the list longer than 16 actions",
            ServerStep::Fault(fault, _) if fault.harms_storage() => {
                "needs the phase load or snapshot, as in fail-write.follower@load"
            }
            ServerStep::At(fault, _, moment)
                if fault.harms_storage()
                    && !matches!(moment.phase, Phase::Load | Phase::Snapshot) =>
            {
                "can strike only in the phase load or snapshot"
            }
            ServerStep::At(fault, _, moment)
                if fault.harms_storage() && moment.choices != Choices::default() =>
            {
                "can strike only one server, and only while the others are healthy"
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

/// How many holders these actions kill.
fn dead_holders(actions: &[ServerAction]) -> usize {
    let is_kill = |action: &&ServerAction| matches!(action, ServerAction::KillHolder(_));
    actions.iter().filter(is_kill).count()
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
