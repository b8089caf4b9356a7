//! Parses the names of `--faults`, and finds the forms of each that are possible in a run.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use fencepost_history::words;
use fencepost_nemesis::schedule::Plan;

use crate::refusal::nearest;

words! {
    /// A name in a list of faults. It stands for all the forms that `forms.toml` gives it.
    FaultName {
        Partition = "partition",
        Pause = "pause",
        Clock = "clock",
        Failover = "failover",
        Kill = "kill",
        Packets = "packets",
        PowerCut = "power-cut",
    }
}

const ALL: &str = "all";
const NONE: &str = "none";

/// The faults that a user asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultList {
    /// Every fault that is possible.
    All,
    /// Exactly these faults, in the order of [`FaultName::ALL`].
    Named(Vec<FaultName>),
}

/// A fault that a run can inject, with at least one form.
#[derive(Clone, Debug)]
pub struct Possible {
    pub name: FaultName,
    pub(super) forms: Vec<Plan>,
}

/// A fault that a run cannot inject in any form.
#[derive(Clone, Debug, thiserror::Error)]
#[error("`{name}` cannot be injected, because {reason}")]
pub struct Impossible {
    pub name: FaultName,
    pub reason: String,
}

impl FaultList {
    /// Divides the faults into those that are possible and those that `all` leaves out. `check`
    /// returns the reason if a form is impossible.
    ///
    /// # Errors
    /// If a fault that the user named is impossible.
    pub fn select(
        &self,
        check: &dyn Fn(&Plan) -> Result<(), String>,
    ) -> Result<(Vec<Possible>, Vec<Impossible>), Impossible> {
        let mut catalogue: BTreeMap<String, Vec<Plan>> = toml::from_str(include_str!("forms.toml"))
            .expect("invariant: a test parses the embedded forms");
        let names = match self {
            FaultList::All => FaultName::ALL,
            FaultList::Named(names) => names,
        };
        let (mut possible, mut left_out) = (Vec::new(), Vec::new());
        for &name in names {
            let mut forms = catalogue.remove(name.name()).unwrap_or_default();
            let reason = forms.iter().find_map(|form| check(form).err());
            forms.retain(|form| check(form).is_ok());
            if name == FaultName::Failover {
                // A restart also loses the leader's memory, so it is only the last resort.
                forms.truncate(1);
            }
            match reason.filter(|_| forms.is_empty()) {
                None => possible.push(Possible { name, forms }),
                Some(reason) if *self == FaultList::All => {
                    left_out.push(Impossible { name, reason });
                }
                Some(reason) => return Err(Impossible { name, reason }),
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
        if let Some(word) = words.iter().find(|word| FaultName::of(word).is_none()) {
            return Err(why_invalid(word));
        }
        let mut names = FaultName::ALL.to_vec();
        names.retain(|name| words.contains(&name.name()));
        Ok(FaultList::Named(names))
    }
}

fn why_invalid(word: &str) -> String {
    if [ALL, NONE].contains(&word) {
        return format!("`{word}` cannot be combined with other faults; write it alone");
    }
    let names: Vec<&str> = FaultName::ALL.iter().map(|name| name.name()).collect();
    let choices = format!("use {}, {NONE} or {ALL}", names.join(", "));
    match nearest(word, names) {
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
                let names: Vec<&str> = names.iter().map(|name| name.name()).collect();
                f.write_str(&names.join(","))
            }
        }
    }
}
