//! Defines [`ServerStep`], one step of a server case, and how it is parsed, named and described.
//!
//! A case's name is its steps joined by `+`, as in `isolate.leader+outlast+heal`. A step has one of
//! these forms:
//!
//! | form | example | variant |
//! |---|---|---|
//! | `FAULT.ROLE` | `isolate.leader` | `Fault` |
//! | `FAULT.ROLE@MOMENT` | `kill.follower@catch-up.7` | `At` |
//! | `tries@PHASE` | `tries@load` | `Tries` |
//! | `heal.ROLE` | `heal.follower` | `HealOne` |
//! | one word | `outlast` | those in `PLAIN_STEPS` |
//!
//! A *role* selects the servers that a fault hits. A *phase* is something that a server does, such
//! as `catch-up`. A *crash point* is a disk operation of a phase, just before which a fault
//! strikes. A *moment* is a phase, optionally followed by the number of one crash point and by
//! words such as `peer-down` or `both`, which say what happens to the other servers.

use std::fmt;
use std::str::FromStr;

use fencepost_history::FaultName;

use super::choices::Victims;
use super::fault::ServerFault;
use super::moment::{Moment, Phase};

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
    /// The server with this index, as in `node0`.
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

    /// Whether the role always stands for exactly one server.
    fn is_single(self) -> bool {
        matches!(self, Role::Leader | Role::Follower | Role::Node(_))
    }

    /// The index of the fault that the step `heal.ROLE` ends, where ROLE is this role. `active` has
    /// the role of each active fault, oldest first.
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

    /// The role's word in a step, such as `leader` or `node0`.
    fn name(self) -> String {
        if let Role::Node(n) = self {
            return format!("{NODE}{n}");
        }
        let (_, name, _) = self.row();
        name.to_string()
    }

    /// The start of a sentence about the role, such as "The leader is".
    fn sentence_start(self) -> String {
        if let Role::Node(n) = self {
            return format!("Server {n} is");
        }
        let (_, _, start) = self.row();
        start.to_string()
    }

    /// The role's row in `ROLES`. It must not be called for `Node`, which has none.
    fn row(self) -> (Role, &'static str, &'static str) {
        let row = ROLES.iter().find(|(role, ..)| *role == self);
        *row.expect("invariant: every other role has a row")
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(word: &str) -> Result<Role, String> {
        if let Some((role, ..)) = ROLES.iter().find(|(_, name, _)| *name == word) {
            return Ok(*role);
        }
        if let Some(number) = word.strip_prefix(NODE)
            && let Ok(node) = number.parse::<usize>()
        {
            return Ok(Role::Node(node));
        }

        let names = ROLES.map(|(_, name, _)| name).join(", ");
        Err(format!(
            "needs one of these roles after a dot: {names}, or a server such as {NODE}0"
        ))
    }
}

/// One step of a server case. The table at the top of this file shows how each is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerStep {
    /// Injects the fault into the servers that have the role.
    Fault(ServerFault, Role),
    /// Injects the fault at crash points of one server, which recovers after each.
    At(ServerFault, Role, Moment),
    /// Stands for several `At` steps in this phase, which the seed chooses.
    Tries(Phase),
    /// Ends the oldest active fault on this role, or with `same` the newest of all.
    HealOne(Role),
    /// Makes a follower the leader, through the system's `transfer` or `promote` hook.
    Failover,
    /// Waits until the leases from before the fault have run out.
    Outlast,
    /// Acquires and releases locks until the servers must have taken a snapshot.
    Fill,
    /// Waits until a killed holder's lease is almost over, so that it ends during the next step.
    Lapse,
    /// Ends all active faults.
    Heal,
    /// Separates two cases that run in turn on one cluster. It heals the faults of the first, and
    /// checks that its held locks are refused and its released ones are free.
    Audit,
}

/// Each step that is a single word, with that word and its description.
const PLAIN_STEPS: [(ServerStep, &str, &str); 6] = [
    (
        ServerStep::Failover,
        "failover",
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
    /// The fault and the role of a `Fault` or an `At` step.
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

    /// Whether the step must be the only one of its case. `Tries` must, because it expands to
    /// enough steps for a whole case. `fail-write` and `damage` must, because their server may stop
    /// for good, and a fault on another server could then leave no majority.
    pub(super) fn stands_alone(self) -> bool {
        match self {
            ServerStep::At(fault, ..) => fault.harms_storage(),
            step => matches!(step, ServerStep::Tries(_)),
        }
    }

    /// The name under which a finding reports this step's fault, if it injects one.
    pub(crate) fn reported_as(self) -> Option<FaultName> {
        match self {
            ServerStep::Fault(fault, _) | ServerStep::At(fault, ..) => Some(fault.reported_as()),
            ServerStep::Failover => Some(FaultName::Failover),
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
        match self {
            ServerStep::Fault(fault, role) => {
                format!("{} {}", role.sentence_start(), fault.about().participle)
            }
            ServerStep::At(fault, role, moment) => describe_at(fault, role, moment),
            ServerStep::Tries(phase) => {
                let activity = phase.activity();
                format!("Different faults strike in turn while a server {activity}")
            }
            ServerStep::HealOne(Role::Same) => "The last fault ends".to_string(),
            ServerStep::HealOne(role) => format!("The oldest fault on `{}` ends", role.name()),
            _ => {
                let (_, _, sentence) = self.plain_row();
                sentence.to_string()
            }
        }
    }

    /// The step's row in `PLAIN_STEPS`. It must be called only for a step that is a single word.
    fn plain_row(self) -> (ServerStep, &'static str, &'static str) {
        let row = PLAIN_STEPS.iter().find(|(step, ..)| *step == self);
        *row.expect("invariant: every other step has a row")
    }
}

/// Describes an `At` step. The server of `role` reaches the crash point, but the fault may strike
/// others. For example, `kill.follower@load.leader` is "The leader is killed at several crash
/// points while a follower stores writes".
fn describe_at(fault: ServerFault, role: Role, moment: Moment) -> String {
    let participle = fault.about().participle;
    let start = role.sentence_start();
    let server = start.trim_end_matches(" is").to_lowercase();

    match moment.choices.victims {
        Victims::Server => format!("{start} {participle} {}", moment.describe("it")),
        Victims::Leader => format!("The leader is {participle} {}", moment.describe(&server)),
        Victims::Both => {
            let when = moment.describe("the latter");
            format!("The leader and {server} are {participle} {when}")
        }
        Victims::All => format!("Every server is {participle} {}", moment.describe(&server)),
    }
}

/// Writes the step as it appears in a case's name.
impl fmt::Display for ServerStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            ServerStep::Fault(fault, role) => write!(f, "{fault}.{}", role.name()),
            ServerStep::At(fault, role, moment) => write!(f, "{fault}.{}@{moment}", role.name()),
            ServerStep::Tries(phase) => write!(f, "{TRIES}@{}", phase.name()),
            ServerStep::HealOne(role) => write!(f, "heal.{}", role.name()),
            _ => {
                let (_, name, _) = self.plain_row();
                f.write_str(name)
            }
        }
    }
}

const NOT_AIMABLE: &str = "cannot have a phase; only kill, stop, power-cut, pause, isolate, fail-write and damage can have one, as in kill.leader@load";
const UNKNOWN_ROLE: &str = "has an unknown role; use leader or follower, or a server such as node0";
const NOT_SINGLE: &str = "has a phase, so it must hit a single server; use the role leader or follower, or a server such as node0";

/// The error is a phrase that completes a sentence which begins with the step's name.
impl FromStr for ServerStep {
    type Err = String;

    fn from_str(word: &str) -> Result<ServerStep, String> {
        let (head, moment_text) = split_off(word, '@');
        if head == TRIES {
            let phase = moment_text.ok_or("needs a phase, as in tries@load")?;
            return Ok(ServerStep::Tries(Phase::named(phase)));
        }

        let (verb, role_text) = split_off(head, '.');
        if let Some(fault) = ServerFault::of(verb) {
            return fault_step(fault, role_text.unwrap_or_default(), moment_text);
        }

        let step = plain_step(verb, role_text)?;
        if moment_text.is_some() {
            return Err(NOT_AIMABLE.into());
        }
        Ok(step)
    }
}

/// Parses the rest of `FAULT.ROLE` or `FAULT.ROLE@MOMENT`. `role_text` is empty if the role is
/// missing.
fn fault_step(
    fault: ServerFault,
    role_text: &str,
    moment_text: Option<&str>,
) -> Result<ServerStep, String> {
    if role_text.contains('.') {
        return Err("has a second dot; write @ before a phase, as in kill.leader@load".into());
    }
    let Some(moment_text) = moment_text else {
        return Ok(ServerStep::Fault(fault, role_text.parse()?));
    };

    if !fault.about().is_aimable {
        return Err(NOT_AIMABLE.into());
    }
    match role_text.parse::<Role>() {
        Ok(role) if role.is_single() => Ok(ServerStep::At(fault, role, moment_text.parse()?)),
        Err(_) if !role_text.is_empty() => Err(UNKNOWN_ROLE.into()),
        // The role is missing, or it can stand for several servers.
        _ => Err(NOT_SINGLE.into()),
    }
}

/// The text before the first `separator`, and the text after it if there is one.
fn split_off(word: &str, separator: char) -> (&str, Option<&str>) {
    word.split_once(separator)
        .map_or((word, None), |(head, tail)| (head, Some(tail)))
}

/// Parses `heal.ROLE`, or a step that is a single word.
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
