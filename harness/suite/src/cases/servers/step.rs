//! Defines the words of a server case's name, such as `isolate.leader` or `heal`.

use std::fmt;
use std::str::FromStr;

use super::choices::Victims;
use super::fault::ServerFault;
use super::moment::{Moment, Phase};

/// The name of the step that changes the leader, which is also its kind of fault.
pub(crate) const FAILOVER: &str = "failover";

/// The servers that a fault hits. They are chosen when its step begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Leader,
    Follower,
    Followers,
    Minority,
    Majority,
    All,
    /// The servers of the previous fault.
    Same,
    Node(usize),
}

/// Each role with its name, and the start of a sentence about it.
const ROLES: [(Role, &str, &str); 7] = [
    (Role::Leader, "leader", "The leader is"),
    (Role::Follower, "follower", "A follower is"),
    (Role::Followers, "followers", "All followers are"),
    (Role::Minority, "minority", "A minority of the servers is"),
    (Role::Majority, "majority", "A majority of the servers is"),
    (Role::All, "all", "Every server is"),
    (Role::Same, "same", "Each server of the last fault is"),
];
const NODE: &str = "node";
const TRIES: &str = "tries";

impl Role {
    pub(crate) fn needs_leader(self) -> bool {
        matches!(self, Role::Leader | Role::Follower | Role::Followers)
    }

    fn is_single(self) -> bool {
        matches!(self, Role::Leader | Role::Follower | Role::Node(_))
    }

    /// The index in `active` of the fault that the step `heal.ROLE` ends, where ROLE is this role.
    pub(crate) fn position_in(
        self,
        mut active: impl ExactSizeIterator<Item = Role>,
    ) -> Option<usize> {
        match self {
            Role::Same => active.len().checked_sub(1),
            _ => active.position(|role| role == self),
        }
    }

    /// Whether a fault on this role leaves fewer than a majority of the servers unaffected.
    pub(crate) fn is_most(self) -> bool {
        matches!(self, Role::Followers | Role::Majority | Role::All)
    }

    /// The role's name, and the start of a sentence about it, such as "The leader is".
    fn words(self) -> (String, String) {
        if let Role::Node(n) = self {
            return (format!("{NODE}{n}"), format!("Server {n} is"));
        }
        let row = ROLES.iter().find(|(role, ..)| *role == self);
        let (_, name, subject) = row.expect("invariant: every other role has a row");
        (name.to_string(), subject.to_string())
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(word: &str) -> Result<Role, String> {
        let named = ROLES.iter().find(|(_, name, _)| *name == word);
        let numbered = || Some(Role::Node(word.strip_prefix(NODE)?.parse().ok()?));
        named
            .map(|(role, ..)| *role)
            .or_else(numbered)
            .ok_or_else(|| {
                let names = ROLES.map(|(_, name, _)| name).join(", ");
                format!(
                    "needs one of these roles after a dot: {names}, or a server such as {NODE}0"
                )
            })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerStep {
    Fault(ServerFault, Role),
    /// The fault strikes at disk operations of one server, which recovers after each.
    At(ServerFault, Role, Moment),
    /// Stands for several `At` steps in this phase, which the seed chooses.
    Tries(Phase),
    /// Ends the oldest active fault on this role, or with `same` the newest of all.
    HealOne(Role),
    Failover,
    Outlast,
    Fill,
    Lapse,
    Heal,
    /// Ends one link of a chain: heals its faults, and audits the locks.
    Audit,
}

const PLAIN_STEPS: [(ServerStep, &str, &str); 6] = [
    (
        ServerStep::Failover,
        FAILOVER,
        "A follower becomes the leader",
    ),
    (ServerStep::Outlast, "outlast", "More than a lease passes"),
    (ServerStep::Fill, "fill", "Enough is written for a snapshot"),
    (
        ServerStep::Lapse,
        "lapse",
        "A dead holder's lease almost runs out",
    ),
    (ServerStep::Heal, "heal", "The faults end"),
    (ServerStep::Audit, "audit", "The locks are audited"),
];

impl ServerStep {
    pub(crate) fn fault(self) -> Option<(ServerFault, Role)> {
        match self {
            ServerStep::Fault(fault, role) | ServerStep::At(fault, role, _) => Some((fault, role)),
            _ => None,
        }
    }

    /// The phase at whose crash points this step strikes, if any.
    pub(crate) fn phase(self) -> Option<Phase> {
        match self {
            ServerStep::At(.., Moment { phase, .. }) | ServerStep::Tries(phase) => Some(phase),
            _ => None,
        }
    }

    /// Whether the step must be the only one of its list. The tries fill a case by themselves, and
    /// after harm to one server's storage, a fault of another could end the majority.
    pub(super) fn stands_alone(self) -> bool {
        match self {
            ServerStep::At(fault, ..) => fault.harms_storage(),
            step => matches!(step, ServerStep::Tries(_)),
        }
    }

    /// The kind of fault that this step injects, if any.
    pub(crate) fn kind(self) -> Option<&'static str> {
        match self {
            ServerStep::Fault(fault, _) | ServerStep::At(fault, ..) => Some(fault.kind()),
            ServerStep::Failover => Some(FAILOVER),
            _ => None,
        }
    }

    /// Whether `next` follows at once, before the other servers have noticed this step. In
    /// `isolate.leader+kill.same`, the leader dies with writes that it could not replicate.
    pub(crate) fn is_interrupted_by(self, next: ServerStep) -> bool {
        matches!(self, ServerStep::Fault(ServerFault::Isolate, _))
            && next == ServerStep::Fault(ServerFault::Kill, Role::Same)
    }

    /// Describes the step in a sentence without a full stop.
    pub(crate) fn describe(self) -> String {
        self.words().1
    }

    fn words(self) -> (String, String) {
        if let ServerStep::Fault(fault, role) = self {
            let (name, subject) = role.words();
            let sentence = format!("{subject} {}", fault.about().participle);
            return (format!("{fault}.{name}"), sentence);
        }
        if let ServerStep::At(fault, role, moment) = self {
            let (name, sentence) = ServerStep::Fault(fault, role).words();
            let server = role.words().1.trim_end_matches(" is").to_lowercase();
            let participle = fault.about().participle;
            let (sentence, server) = match moment.choices.victims {
                Victims::Server => (sentence, "it"),
                Victims::Leader => (format!("The leader is {participle}"), &*server),
                Victims::Both => (
                    format!("The leader and {server} are {participle}"),
                    "the latter",
                ),
                Victims::All => (format!("Every server is {participle}"), &*server),
            };
            return (
                format!("{name}@{moment}"),
                format!("{sentence} {}", moment.describe(server)),
            );
        }
        if let ServerStep::Tries(phase) = self {
            let (name, activity) = phase.words();
            return (
                format!("{TRIES}@{name}"),
                format!("Different faults strike in turn while a server {activity}"),
            );
        }
        if let ServerStep::HealOne(role) = self {
            let name = role.words().0;
            let sentence = match role {
                Role::Same => "The last fault ends".into(),
                _ => format!("The oldest fault on `{name}` ends"),
            };
            return (format!("heal.{name}"), sentence);
        }
        let row = PLAIN_STEPS.iter().find(|(step, ..)| *step == self);
        let (_, name, sentence) = row.expect("invariant: every other step has a row");
        (name.to_string(), sentence.to_string())
    }
}

impl fmt::Display for ServerStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words().0)
    }
}

const NOT_AIMABLE: &str = "cannot have a phase; only kill, stop, power-cut, pause, isolate, fail-write and damage can have one, as in kill.leader@load";
const UNKNOWN_ROLE: &str = "has an unknown role; use leader or follower, or a server such as node0";
const NOT_SINGLE: &str = "has a phase, so it must hit a single server; use the role leader or follower, or a server such as node0";

/// The error is a phrase that completes a sentence which begins with the step's name.
impl FromStr for ServerStep {
    type Err = String;

    fn from_str(word: &str) -> Result<ServerStep, String> {
        let (head, moment) = split_off(word, '@');
        if head == TRIES {
            let phase = moment.ok_or("needs a phase, as in tries@load")?;
            return Ok(ServerStep::Tries(Phase::named(phase)));
        }
        let (verb, role) = split_off(head, '.');
        let Some(fault) = ServerFault::of(verb) else {
            let step = plain_step(verb, role)?;
            return moment.map_or(Ok(step), |_| Err(NOT_AIMABLE.into()));
        };
        let role = role.unwrap_or_default();
        if role.contains('.') {
            return Err("has a second dot; write @ before a phase, as in kill.leader@load".into());
        }
        match (role.parse::<Role>(), moment) {
            (role, None) => Ok(ServerStep::Fault(fault, role?)),
            _ if !fault.about().is_aimable => Err(NOT_AIMABLE.into()),
            (Ok(role), Some(moment)) if role.is_single() => {
                Ok(ServerStep::At(fault, role, moment.parse()?))
            }
            (Err(_), _) if !role.is_empty() => Err(UNKNOWN_ROLE.into()),
            _ => Err(NOT_SINGLE.into()),
        }
    }
}

fn split_off(word: &str, separator: char) -> (&str, Option<&str>) {
    word.split_once(separator)
        .map_or((word, None), |(head, tail)| (head, Some(tail)))
}

/// Parses a step that is not a fault.
fn plain_step(verb: &str, role: Option<&str>) -> Result<ServerStep, String> {
    let row = PLAIN_STEPS.iter().find(|(_, name, _)| *name == verb);
    match (row, role) {
        (Some((step, ..)), None) => Ok(*step),
        (Some((ServerStep::Heal, ..)), Some(role)) => Ok(ServerStep::HealOne(role.parse()?)),
        (Some(_), Some(_)) => Err("takes no role".into()),
        (None, _) => {
            let faults = ServerFault::ALL.iter().map(|fault| fault.name());
            let names = faults.chain(PLAIN_STEPS.map(|(_, name, _)| name));
            let names = Vec::from_iter(names).join(", ");
            Err(format!("is unknown; the actions on servers are {names}"))
        }
    }
}
