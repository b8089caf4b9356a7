//! Defines the words of a server case's name, such as `isolate.leader` or `heal`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use fencepost_history::words;

/// How far a wall clock jumps. This exceeds every lease of a case.
pub(in crate::suite) const CLOCK_JUMP: Duration = Duration::from_secs(300);
/// The name of the step that changes the leader, which is also its kind of fault.
pub(in crate::suite) const FAILOVER: &str = "failover";

words! {
    /// What a step does to some servers.
    ServerFault {
        Isolate = "isolate",
        CutLink = "cut-link",
        Lag = "lag",
        Pause = "pause",
        Kill = "kill",
        Stall = "stall",
        ClockAhead = "clock-ahead",
        ClockBehind = "clock-behind",
        Restart = "restart",
        PowerCut = "power-cut",
        Replace = "replace",
    }
}

impl ServerFault {
    /// The kind of fault in the key of a finding.
    pub(in crate::suite) fn kind(self) -> &'static str {
        use ServerFault::*;
        match self {
            Isolate | CutLink => "partition",
            Kill | Restart => "crash",
            ClockAhead | ClockBehind => "clock",
            Replace => "membership",
            Lag | Pause | Stall | PowerCut => self.name(),
        }
    }

    /// Completes the sentence "The leader is …".
    pub(in crate::suite) fn participle(self) -> &'static str {
        use ServerFault::*;
        match self {
            Isolate => "isolated from the other servers",
            CutLink => "left with one broken link",
            Lag => "heard by the other servers with a delay",
            Pause => "paused",
            Kill => "killed",
            Stall => "stalled at every disk sync",
            ClockAhead => "given a wall clock that is 5 minutes ahead",
            ClockBehind => "given a wall clock that is 5 minutes behind",
            Restart => "killed and restarted",
            PowerCut => "hit by a power cut and restarted",
            Replace => "wiped and added as a new member",
        }
    }

    /// Whether it stays active until `heal`.
    pub(in crate::suite) fn lasts(self) -> bool {
        use ServerFault::*;
        !matches!(self, Restart | PowerCut | Replace)
    }

    /// Whether its servers cannot take part in a majority while it is active.
    pub(in crate::suite) fn takes_down(self) -> bool {
        use ServerFault::*;
        matches!(self, Isolate | Pause | Kill | Stall)
    }

    pub(in crate::suite) fn is_of_clock(self) -> bool {
        matches!(self, ServerFault::ClockAhead | ServerFault::ClockBehind)
    }

    pub(in crate::suite) fn needs_layered_disk(self) -> bool {
        matches!(self, ServerFault::Stall | ServerFault::PowerCut)
    }
}

/// The servers that a fault hits. They are chosen when its step begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::suite) enum Role {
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

impl Role {
    pub(in crate::suite) fn needs_leader(self) -> bool {
        matches!(self, Role::Leader | Role::Follower | Role::Followers)
    }

    /// Whether it leaves no majority.
    pub(in crate::suite) fn is_most(self) -> bool {
        matches!(self, Role::Followers | Role::Majority | Role::All)
    }

    /// Its name, and the start of a sentence about it.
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
pub(in crate::suite) enum ServerStep {
    Fault(ServerFault, Role),
    Failover,
    Outlast,
    Fill,
    Heal,
}

const PLAIN_STEPS: [(ServerStep, &str, &str); 4] = [
    (
        ServerStep::Failover,
        FAILOVER,
        "A follower becomes the leader",
    ),
    (ServerStep::Outlast, "outlast", "More than a lease passes"),
    (ServerStep::Fill, "fill", "Enough is written for a snapshot"),
    (ServerStep::Heal, "heal", "The faults end"),
];

impl ServerStep {
    /// The kind of fault that it injects, if it does.
    pub(in crate::suite) fn kind(self) -> Option<&'static str> {
        match self {
            ServerStep::Fault(fault, _) => Some(fault.kind()),
            ServerStep::Failover => Some(FAILOVER),
            _ => None,
        }
    }

    /// A sentence without its full stop.
    pub(in crate::suite) fn describe(self) -> String {
        self.words().1
    }

    fn words(self) -> (String, String) {
        if let ServerStep::Fault(fault, role) = self {
            let (name, subject) = role.words();
            let sentence = format!("{subject} {}", fault.participle());
            return (format!("{fault}.{name}"), sentence);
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

/// The error is a phrase that completes a sentence which begins with the step's name.
impl FromStr for ServerStep {
    type Err = String;

    fn from_str(word: &str) -> Result<ServerStep, String> {
        let (verb, role) = word.split_once('.').unwrap_or((word, ""));
        if let Some(fault) = ServerFault::of(verb) {
            return Ok(ServerStep::Fault(fault, role.parse()?));
        }
        match PLAIN_STEPS.iter().find(|(_, name, _)| *name == verb) {
            Some((step, ..)) if verb == word => Ok(*step),
            Some(_) => Err("takes no role".into()),
            None => {
                let faults = ServerFault::ALL.iter().map(|fault| fault.name());
                let names = faults.chain(PLAIN_STEPS.map(|(_, name, _)| name));
                let names = Vec::from_iter(names).join(", ");
                Err(format!("is unknown; the actions on servers are {names}"))
            }
        }
    }
}
