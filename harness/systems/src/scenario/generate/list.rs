//! Parses the names of `--faults`, and finds the forms of each that are possible in a run.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use fencepost_history::FaultName;
use fencepost_nemesis::Target;
use fencepost_nemesis::schedule::Plan;

use crate::refusal::nearest;

/// The names that stand for the forms on workers only. A worker has no leader and no disk, so two
/// faults have no such name.
const ON_CLIENTS: [FaultName; 5] = [
    FaultName::ClientPartition,
    FaultName::ClientPause,
    FaultName::ClientClock,
    FaultName::ClientKill,
    FaultName::ClientPackets,
];

const ALL: &str = "all";
const NONE: &str = "none";

/// The names that `matrix` had up to release 9512d076, and that findings had up to 801cb023, each
/// with its replacement.
const OTHER_NAMES: [(&str, &str); 7] = [
    ("cut", "`client-partition`"),
    ("down", "`kill`, or the scenario `service-down`"),
    (
        "leader",
        "`failover`, `kill`, or the scenario `leader-kill`",
    ),
    ("crash", "`kill`"),
    ("lag", "`packets`"),
    ("client-crash", "`client-kill`"),
    ("client-lag", "`client-packets`"),
];

/// Every name that a list can have.
fn valid_names() -> impl Iterator<Item = FaultName> {
    FaultList::MAIN_NAMES.into_iter().chain(ON_CLIENTS)
}

/// The faults that a user asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultList {
    /// Every fault that is possible.
    All,
    /// Exactly these faults, in an order that does not depend on how they were written.
    Named(Vec<FaultName>),
}

/// A fault that a run can inject, with at least one form.
#[derive(Clone, Debug)]
pub struct Possible {
    pub name: FaultName,
    pub(super) forms: Vec<Plan>,
}

impl Possible {
    /// Whether this is a failover that restarts servers, because the service has no leader.
    pub fn is_leaderless_failover(&self) -> bool {
        let spares_leader = |form: &Plan| form.target.0 != [Target::Leader];
        self.name == FaultName::Failover && self.forms.iter().all(spares_leader)
    }
}

/// A fault that a run cannot inject in any form.
#[derive(Clone, Debug, thiserror::Error)]
#[error("`{fault}` cannot be injected, because {reason}")]
pub struct Impossible {
    pub fault: FaultName,
    pub reason: String,
}

impl FaultList {
    /// The faults of `all`. Each stands for all the forms that `forms.toml` gives it.
    pub const MAIN_NAMES: [FaultName; 7] = [
        FaultName::Partition,
        FaultName::Pause,
        FaultName::Clock,
        FaultName::Failover,
        FaultName::Kill,
        FaultName::Packets,
        FaultName::PowerCut,
    ];

    /// Divides the faults into those that are possible and those that `all` leaves out. `check`
    /// returns the reason if a form is impossible. `leader` is the system's
    /// [`leader_role`](crate::system::System::leader_role).
    ///
    /// # Errors
    /// If a fault that the user named is impossible.
    pub fn select(
        &self,
        leader: &Target,
        check: &dyn Fn(&Plan) -> Result<(), String>,
    ) -> Result<(Vec<Possible>, Vec<Impossible>), Impossible> {
        let mut catalogue: BTreeMap<String, Vec<Plan>> = toml::from_str(include_str!("forms.toml"))
            .expect("invariant: a test parses the embedded forms");
        let listed = match self {
            FaultList::All => FaultList::MAIN_NAMES.to_vec(),
            FaultList::Named(listed) => listed.clone(),
        };
        let (mut possible, mut left_out) = (Vec::new(), Vec::new());
        for fault in listed {
            let name = fault.unprefixed();
            let mut forms = catalogue.remove(name.name()).unwrap_or_default();
            if fault.is_on_client() {
                forms.retain(|form| !form.target.0.iter().any(Target::is_node));
            }
            if name == FaultName::Failover {
                let is_leader = |target: &Target| *target == Target::Leader || target == leader;
                forms.retain(|form| form.target.0.iter().all(is_leader));
            }

            let reason = forms.iter().find_map(|form| check(form).err());
            forms.retain(|form| check(form).is_ok());
            if name == FaultName::Failover {
                // A restart also loses the leader's memory, so it is only the last resort.
                forms.truncate(1);
            }
            match reason.filter(|_| forms.is_empty()) {
                None => possible.push(Possible { name, forms }),
                Some(reason) if *self == FaultList::All => {
                    left_out.push(Impossible { fault, reason });
                }
                Some(reason) => return Err(Impossible { fault, reason }),
            }
        }
        Ok((possible, left_out))
    }
}

impl FromStr for FaultList {
    type Err = String;

    /// Parses names that are separated by commas or, as in one column of a matrix, by `+`.
    fn from_str(text: &str) -> Result<FaultList, String> {
        let words: Vec<&str> = text.split([',', '+']).map(str::trim).collect();
        match words[..] {
            [ALL] => return Ok(FaultList::All),
            [NONE] => return Ok(FaultList::Named(Vec::new())),
            _ => {}
        }

        let mut listed = Vec::new();
        for word in words {
            let fault = valid_names().find(|fault| fault.name() == word);
            listed.push(fault.ok_or_else(|| why_invalid(word))?);
        }

        // `pause` includes `client-pause`.
        let is_included =
            |fault: &FaultName| fault.is_on_client() && listed.contains(&fault.unprefixed());
        let sorted = valid_names().filter(|fault| listed.contains(fault) && !is_included(fault));
        Ok(FaultList::Named(sorted.collect()))
    }
}

fn why_invalid(word: &str) -> String {
    if [ALL, NONE].contains(&word) {
        return format!("`{word}` cannot be combined with other faults; write it alone");
    }
    if let Some((_, advice)) = OTHER_NAMES.iter().find(|(name, _)| *name == word) {
        return format!("unknown fault {word:?}; use {advice}");
    }

    let names: Vec<&str> = valid_names().map(FaultName::name).collect();
    let choices = format!("use {}, {NONE} or {ALL}", names.join(", "));
    match nearest(word, names.iter().copied()) {
        _ if word.is_empty() => format!("a fault's name is missing; {choices}"),
        Some(near) => format!("unknown fault {word:?}; did you mean `{near}`?"),
        None => format!("unknown fault {word:?}; {choices}"),
    }
}

impl fmt::Display for FaultList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FaultList::All => f.write_str(ALL),
            FaultList::Named(names) if names.is_empty() => f.write_str(NONE),
            FaultList::Named(names) => {
                let names: Vec<String> = names.iter().map(ToString::to_string).collect();
                f.write_str(&names.join(","))
            }
        }
    }
}
