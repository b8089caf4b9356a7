//! Defines [`ServerList`], the steps of one server case, such as `isolate.leader+outlast+heal`.
//!
//! This file parses and prints a list, decides which step may follow which (`objection`), and
//! proposes shorter lists for shrinking a failure (`shorter`). It also derives the
//! [`ServerAction`]s that the driver performs (`actions`), which add locks before the steps and an
//! audit after them.
//!
//! A *chain* is a list that runs several cases in turn on one cluster. The step `audit` separates
//! these cases, which are its *links*. For example, `restart.all+audit+failover` has two links. A
//! step such as `kill.follower@load` names a *phase* of a server's work, and its fault is timed to
//! the disk operations of that phase.

use std::fmt;
use std::str::FromStr;

use fencepost_systems::images::fnv;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::choices::{Choices, Peers, Victims};
use super::fault::{Capability, ServerFault};
use super::moment::{Moment, Phase};
use super::step::{Role, ServerStep};

/// The most steps in a list, or in one link of a chain.
const LONGEST: usize = 16;
/// The most holders that a case kills. Each is a worker process, and a trace names workers A to Z.
const MOST_DEAD_HOLDERS: usize = LONGEST + 1;

/// The argument of [`ServerList::actions`] with which it returns every action that a list can have.
const WITH_EXPIRY: bool = true;

/// The name of the empty list.
const NO_FAULT: &str = fencepost_findings::known::NO_FAULT_CASE;

/// The steps of a case, in order. Its name is their names joined by `+`.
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
    /// The actions at the start of `remaining`, up to the end of the current link.
    pub(crate) fn rest_of_link(remaining: &[ServerAction]) -> &[ServerAction] {
        let mut links = remaining.split(|action| *action == ServerAction::EndLink);
        links.next().unwrap_or_default()
    }

    /// Whether clients race their renewals with the expiry during a link with these actions. The
    /// races make many writes, so only a link that waits for leases anyway has them. A link that
    /// replays a log has none, because a server that misses many writes is sent a snapshot instead.
    pub(crate) fn has_races(link: &[ServerAction]) -> bool {
        let list = ServerList::of_actions(link);
        list.0.contains(&ServerStep::Outlast) && !list.replays_log()
    }

    /// Whether this is a step in the phase `snapshot`.
    pub(crate) fn needs_snapshot(self) -> bool {
        matches!(self, ServerAction::Step(step) if step.phase() == Some(Phase::Snapshot))
    }
}

impl Timing {
    /// Draws the timing of the fault `step`. `remaining` has its action, and all later ones. The
    /// timing is `Brief` if the next step interrupts this one, as in `isolate.leader+kill.same`.
    /// Otherwise the other two are equally likely.
    ///
    /// The result depends only on the seed and on the steps that are left of the link, so a link
    /// that has failed in a chain gets the same timing when it is repeated alone.
    pub(crate) fn draw(step: ServerStep, remaining: &[ServerAction], seed: u64) -> Timing {
        let rest = ServerList::of_actions(ServerAction::rest_of_link(remaining));
        if rest
            .0
            .get(1)
            .is_some_and(|next| step.is_interrupted_by(*next))
        {
            return Timing::Brief;
        }

        // Writes in flight make a rejoining server truncate its log, which also removes what it has
        // written alone. A long fault before a restart is there to test those writes, so it strikes
        // at rest with every second seed, including the default.
        let is_quiet = if rest.replays_log() && rest.0.contains(&ServerStep::Outlast) {
            seed.is_multiple_of(2)
        } else {
            let actions = rest
                .0
                .iter()
                .map(|step| ServerAction::Step(*step).to_string());
            let text: String = actions.collect();
            ChaCha8Rng::seed_from_u64(seed ^ fnv(text.as_bytes())).random()
        };

        if is_quiet {
            Timing::Quiet
        } else {
            Timing::Busy
        }
    }
}

impl ServerList {
    /// The steps among these actions.
    fn of_actions(actions: &[ServerAction]) -> ServerList {
        let steps = actions.iter().filter_map(|action| match action {
            ServerAction::Step(step) => Some(*step),
            _ => None,
        });
        ServerList(steps.collect())
    }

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

    /// Whether a step injects a wanted fault. The steps that name a phase are not considered.
    pub(crate) fn has(&self, is_wanted: impl Fn(ServerFault) -> bool) -> bool {
        let is_such = |step: &_| matches!(step, ServerStep::Fault(fault, _) if is_wanted(*fault));
        self.0.iter().any(is_such)
    }

    /// Whether the servers' data must be on the FUSE disk, through which the test controls it.
    pub(crate) fn needs_fuse(&self) -> bool {
        self.has(|fault| fault.about().needs == Capability::Disk) || self.has_crash_points()
    }

    pub(crate) fn has_crash_points(&self) -> bool {
        self.0.iter().any(|step| step.phase().is_some())
    }

    /// Orders lists from the simplest. A step at crash points injects many faults, so a list with
    /// one comes after every list without.
    pub(crate) fn complexity(&self) -> (bool, usize) {
        (self.has_crash_points(), self.0.len())
    }

    /// Whether the list restarts a server to test the log that the server has repaired. That is so
    /// if it has `restart.same`, and no step that needs snapshots, which would replace that log.
    pub(crate) fn replays_log(&self) -> bool {
        let needs_snapshots =
            |step: &ServerStep| matches!(step, ServerStep::Fill | ServerStep::At(..));
        self.0
            .contains(&ServerStep::Fault(ServerFault::Restart, Role::Same))
            && !self.0.iter().any(needs_snapshots)
    }

    /// The faults that are active after the last step, oldest first. The list must be one link.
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

    /// The lists to try when a failure of this one is shrunk. They are the empty list, and this
    /// list without each of its steps in turn. A later step that is then invalid is dropped too,
    /// such as a `heal` without a fault. A chain loses whole links instead.
    pub(crate) fn shorter(&self) -> Vec<ServerList> {
        if self.is_chain() {
            let links = self.links();
            let without = |nth| ServerList::chain(links[..nth].iter().chain(&links[nth + 1..]));
            return (0..links.len()).map(without).collect();
        }

        let mut lists: Vec<ServerList> = Vec::new();
        if !self.0.is_empty() {
            lists.push(ServerList::default());
        }

        for omitted in 0..self.0.len() {
            let (mut steps, mut list) = (self.0.clone(), ServerList::default());
            steps.remove(omitted);
            steps.into_iter().for_each(|step| list.push_if_valid(step));

            // Skip a list that has the same actions as this one. For example, a last `heal` is
            // implied, so leaving it out changes nothing.
            if !lists.contains(&list) && list.actions(WITH_EXPIRY) != self.actions(WITH_EXPIRY) {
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

        if can_expire {
            actions.push(ServerAction::KillVisitor);
        }
        actions.push(ServerAction::AuditOtherLeaders);
        // The last leader must also expire a lock that it has granted itself.
        if can_expire {
            actions.push(ServerAction::KillHolder(dead_holders(&actions)));
        }
        actions.push(ServerAction::AuditExpiry);
        actions
    }

    /// Appends the steps of one link, and a `heal` if a fault is still active after them. Most
    /// steps are preceded by actions that create new locks, so that the step meets locks in every
    /// state.
    fn add_steps(&self, actions: &mut Vec<ServerAction>, can_expire: bool) {
        let mut steps = self.0.clone();
        if !self.active().is_empty() {
            steps.push(ServerStep::Heal);
        }

        let mut previous = None;
        for step in steps {
            // `lapse` leaves a dead holder's lease almost over. The next step must begin before
            // that lease ends, so nothing is put in between.
            let follows_lapse = previous == Some(ServerStep::Lapse);
            previous = Some(step);
            if follows_lapse {
                actions.push(ServerAction::Step(step));
                continue;
            }

            // Whether a holder is killed just before this step, to see that its lease still
            // expires.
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

            // No locks are added before a fault on `same`. In `heal+restart.same`, for example,
            // those writes could repair what the restart is to reveal.
            if !matches!(step, ServerStep::Fault(_, Role::Same)) {
                actions.push(ServerAction::AddLocks);
            }
            if meets_dead_holder && can_expire {
                actions.push(ServerAction::KillHolder(dead_holders(actions)));
            }
            actions.push(ServerAction::Step(step));
        }
    }

    /// Why `step` cannot follow this list, as a phrase such as "must follow a fault". Returns
    /// `None` if it can.
    pub(super) fn objection(&self, step: ServerStep) -> Option<&'static str> {
        let longer = ServerList([&self.0[..], &[step]].concat());
        if !self.0.is_empty() && longer.0.iter().any(|step| step.stands_alone()) {
            return Some(
                "cannot follow, because `tries`, `fail-write` and `damage` must each be the only action of their list",
            );
        }

        // Each link begins with healthy servers, so most rules concern only the last link.
        let link = self.links().pop().unwrap_or_default();
        if step == ServerStep::Audit {
            return link.0.is_empty().then_some("must follow another action");
        }
        link.objection_in_link(step).or_else(|| {
            let is_too_long = dead_holders(&longer.actions(WITH_EXPIRY)) > MOST_DEAD_HOLDERS;
            is_too_long.then_some("gives the list more than 16 faults")
        })
    }

    /// Why `step` cannot follow this list, which is a single link.
    fn objection_in_link(&self, step: ServerStep) -> Option<&'static str> {
        if self.0.len() == LONGEST {
            return Some("makes the list longer than 16 actions");
        }

        match step {
            ServerStep::Fault(fault, role) => self.objection_to_fault(fault, role),
            ServerStep::At(fault, role, moment) => self.objection_to_moment(fault, role, moment),
            ServerStep::Heal if self.active().is_empty() => Some("has no active fault to end"),
            ServerStep::HealOne(role) if !self.can_heal(role) => {
                Some("has no active fault on that role to end")
            }
            ServerStep::Outlast if !self.has_any_fault() => Some("must follow a fault"),
            ServerStep::Fill | ServerStep::Failover if self.lacks_majority() => {
                Some("needs a majority of the servers, so `heal` must come first")
            }
            _ => None,
        }
    }

    /// Why a step without a phase, such as `kill.leader`, cannot follow this link.
    fn objection_to_fault(&self, fault: ServerFault, role: Role) -> Option<&'static str> {
        if fault.harms_storage() {
            return Some("needs the phase load or snapshot, as in fail-write.follower@load");
        }
        if fault == ServerFault::Isolate && role == Role::All {
            return Some("leaves no server on the other side");
        }
        if role == Role::Same && !self.has_any_fault() {
            return Some("must follow a fault");
        }

        // A server has only one fault at a time. The exception is `kill.same` right after an
        // `isolate`.
        let step = ServerStep::Fault(fault, role);
        let is_exception = (self.0.last()).is_some_and(|last| last.is_interrupted_by(step));
        let hits_faulted_server = self.lacks_majority()
            || (!self.active().is_empty() && [Role::Same, Role::All].contains(&role));
        if hits_faulted_server && !is_exception {
            return Some("hits a server that is under a fault, so `heal` must come first");
        }
        None
    }

    /// Why a step with a phase, such as `kill.follower@load.both`, cannot follow this link.
    fn objection_to_moment(
        &self,
        fault: ServerFault,
        role: Role,
        moment: Moment,
    ) -> Option<&'static str> {
        let Moment { phase, choices, .. } = moment;

        if fault.harms_storage() && !matches!(phase, Phase::Load | Phase::Snapshot) {
            return Some("can strike only in the phase load or snapshot");
        }
        if fault.harms_storage() && choices != Choices::default() {
            return Some("can strike only one server, and only while the others are healthy");
        }

        // A partition would not cover a peer that is down, and cannot cut a connection twice.
        let affects_several = matches!(choices.victims, Victims::Both | Victims::All)
            || choices.peers != Peers::Current;
        if fault == ServerFault::Isolate && affects_several {
            return Some("can isolate only one server, and only while the others are healthy");
        }

        if role == Role::Leader && choices.strikes_leader() {
            return Some("strikes the leader already; use the role follower");
        }
        if !self.active().is_empty() {
            return Some("needs healthy servers, so `heal` must come first");
        }
        if role == Role::Leader && phase == Phase::Takeover {
            return Some("needs a server that does not lead yet");
        }
        None
    }

    /// Whether any step injects a fault or changes the leader, even if that has ended since.
    fn has_any_fault(&self) -> bool {
        self.0.iter().any(|step| step.reported_as().is_some())
    }

    /// Whether one active fault takes down so many servers that no majority is left.
    fn lacks_majority(&self) -> bool {
        let active = self.active();
        (active.iter()).any(|(fault, role)| fault.takes_down() && role.is_most())
    }

    /// Whether there is an active fault for the step `heal.ROLE` to end.
    fn can_heal(&self, role: Role) -> bool {
        let roles = self.active().into_iter().map(|(_, role)| role);
        role.position_in(roles).is_some()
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
