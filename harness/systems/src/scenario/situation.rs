//! A scenario's `[[situations]]`: scripts that bring a lock into a state in which a kind of bug
//! must show, such as a holder that renews after its lease (docs/reference/situations.md).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use fencepost_nemesis::Targets;
use fencepost_nemesis::schedule::{Plan, Span};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::Mode;
use super::times::in_order;
use super::types::{Scenario, is_default, longest};

/// The most clients that situations may use in one worker.
const MAX_CLIENTS: u32 = 64;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Situation {
    pub name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub about: String,
    /// Situations with the same round run at the same time. The rounds run in numerical order.
    pub round: u32,
    /// Whether the situation is left out if the lock has no lease.
    #[serde(skip_serializing_if = "is_default")]
    pub needs_lease: bool,
    pub steps: Vec<Step>,
}

/// One step of a situation. Each step begins when the one before it has its evidence.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Step {
    /// Tries the lock until it is granted.
    Acquire {
        client: Client,
        lock: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl: Option<Span>,
    },
    /// Tries the lock until it is granted or busy, and releases a grant.
    Try {
        client: Client,
        lock: String,
    },
    /// Makes the client a rival, which tries the locks in turn while the next steps run. It stops
    /// when the situation ends or its worker exits.
    Contend {
        client: Client,
        locks: Vec<String>,
        every: Span,
        /// How long the rival keeps a lock that it gets.
        hold: Span,
    },
    /// Waits until a rival has been granted the lock.
    AwaitGrant {
        lock: String,
    },
    /// Waits until a rival has been granted or refused each lock once more.
    AwaitTries {
        locks: Vec<String>,
    },
    Read {
        client: Client,
    },
    Write {
        client: Client,
    },
    /// Begins a write, and stops it just before it reaches the store.
    StartWrite {
        client: Client,
    },
    /// Lets that write continue, and does not wait for it.
    ResumeWrite {
        client: Client,
    },
    /// Renews the client's grant, even if it has ended.
    Renew {
        client: Client,
    },
    /// Releases the client's grant, even if it has ended.
    Release {
        client: Client,
    },
    Inject {
        fault: String,
        target: Targets,
        #[serde(default, skip_serializing_if = "Map::is_empty")]
        params: Map<String, Value>,
    },
    /// Waits until a server leads that the situation's faults do not target.
    AwaitLeader {},
    /// Heals the situation's faults, the latest first.
    Heal {},
    Wait {
        #[serde(rename = "for")]
        time: Span,
    },
}

/// One of the clients that a worker keeps for situations. A scenario writes client 0 of worker 3 as
/// `"3/0"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Client {
    pub worker: u32,
    pub number: u32,
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.worker, self.number)
    }
}

/// The error for a text that does not name a [`Client`].
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a client; write its worker and its number, such as \"1/0\"")]
pub struct NotAClient(String);

impl FromStr for Client {
    type Err = NotAClient;

    fn from_str(text: &str) -> Result<Client, NotAClient> {
        let numbers = text.split_once('/').and_then(|(worker, number)| {
            Some((worker.trim().parse().ok()?, number.trim().parse().ok()?))
        });
        let (worker, number) = numbers.ok_or_else(|| NotAClient(text.into()))?;
        Ok(Client { worker, number })
    }
}

impl TryFrom<String> for Client {
    type Error = NotAClient;

    fn try_from(text: String) -> Result<Client, NotAClient> {
        text.parse()
    }
}

impl From<Client> for String {
    fn from(client: Client) -> String {
        client.to_string()
    }
}

impl Step {
    /// The client that carries the step out, if it needs one.
    pub fn client(&self) -> Option<Client> {
        match self {
            Step::Acquire { client, .. }
            | Step::Try { client, .. }
            | Step::Contend { client, .. }
            | Step::Read { client }
            | Step::Write { client }
            | Step::StartWrite { client }
            | Step::ResumeWrite { client }
            | Step::Renew { client }
            | Step::Release { client } => Some(*client),
            Step::AwaitGrant { .. }
            | Step::AwaitTries { .. }
            | Step::Inject { .. }
            | Step::AwaitLeader {}
            | Step::Heal {}
            | Step::Wait { .. } => None,
        }
    }

    /// The step's fault as a plan, so that it can be checked like the scenario's other faults.
    fn plan(&self) -> Option<Plan> {
        let Step::Inject {
            fault,
            target,
            params,
        } = self
        else {
            return None;
        };
        Some(Plan {
            fault: Some(fault.clone()),
            target: target.clone(),
            params: params.clone(),
            at: Some(Span::Ttl(0.0)),
            ..Plan::default()
        })
    }

    fn times(&self) -> Vec<&Span> {
        match self {
            Step::Acquire { ttl, .. } => ttl.iter().collect(),
            Step::Contend { every, hold, .. } => vec![every, hold],
            Step::Wait { time } => vec![time],
            _ => Vec::new(),
        }
    }
}

impl Scenario {
    fn steps(&self) -> impl Iterator<Item = &Step> {
        self.situations.iter().flat_map(|each| &each.steps)
    }

    /// A plan for each fault that a situation injects.
    pub fn situation_plans(&self) -> Vec<Plan> {
        self.steps().filter_map(Step::plan).collect()
    }

    /// The plans of the situations' faults, followed by those of `faults`.
    pub fn all_plans(&self) -> Vec<Plan> {
        [self.situation_plans(), self.faults.clone()].concat()
    }

    /// A rough estimate of how long the situations take: the waits of the longest one in each
    /// round, and half a lease for the other steps.
    pub fn situation_time(&self) -> Duration {
        let ttl = self.ttl();
        let mut rounds: BTreeMap<u32, Duration> = BTreeMap::new();
        for situation in &self.situations {
            let waits = situation.steps.iter().filter_map(|step| match step {
                Step::Wait { time } => Some(longest(time, ttl)),
                _ => None,
            });
            let round = rounds.entry(situation.round).or_default();
            *round = (*round).max(waits.sum::<Duration>() + ttl / 2);
        }
        rounds.values().sum()
    }

    /// The clients that the situations use.
    pub fn situation_clients(&self) -> BTreeSet<Client> {
        self.steps().filter_map(Step::client).collect()
    }

    /// The locks that the situations acquire in order to hold them or to write under them.
    pub fn situation_locks(&self) -> BTreeSet<&str> {
        let locks = self.steps().filter_map(|step| match step {
            Step::Acquire { lock, .. } => Some(lock.as_str()),
            _ => None,
        });
        locks.collect()
    }
}

/// Checks what the types of the situations do not enforce.
pub(super) fn validate(scenario: &Scenario) -> Result<(), String> {
    let is_scripted = !scenario.situations.is_empty() || scenario.audited;
    if is_scripted && scenario.mode != Mode::Exclusive {
        return Err("`situations` and `audited` need an exclusive lock; remove `mode`".into());
    }

    let mut users: BTreeMap<(u32, Client), usize> = BTreeMap::new();
    for (index, situation) in scenario.situations.iter().enumerate() {
        if situation.name.is_empty() || situation.name.contains(char::is_control) {
            return Err(format!("`situations[{index}]` needs a `name` of one line"));
        }
        if situation.steps.is_empty() {
            return Err(format!("`situations[{index}]` needs `steps`"));
        }

        for (position, step) in situation.steps.iter().enumerate() {
            let place = format!("situations[{index}].steps[{position}]");
            validate_step(step, &situation.steps[..position], scenario.workers)
                .map_err(|what| format!("`{place}` {what}"))?;

            let Some(client) = step.client() else {
                continue;
            };
            let user = *users.entry((situation.round, client)).or_insert(index);
            if user != index {
                return Err(format!(
                    "`{place}` uses client {client}, as `situations[{user}]` does in the same round; \
                     change the client or the round"
                ));
            }
        }
    }
    Ok(())
}

fn validate_step(step: &Step, earlier: &[Step], workers: u32) -> Result<(), String> {
    for time in step.times() {
        in_order(time).map_err(|why| format!("has the time \"{time}\", which {why}"))?;
    }

    if let Some(client) = step.client() {
        if client.worker >= workers || client.number >= MAX_CLIENTS {
            return Err(format!(
                "uses client {client}; the worker must be below {workers}, and the number below {MAX_CLIENTS}"
            ));
        }
        let own = || {
            earlier
                .iter()
                .filter(|other| other.client() == Some(client))
        };
        if own().any(|other| matches!(other, Step::Contend { .. })) {
            return Err(format!(
                "uses client {client}, which is a rival by then; use another client"
            ));
        }
        let needs_grant = !matches!(
            step,
            Step::Acquire { .. } | Step::Try { .. } | Step::Contend { .. }
        );
        if needs_grant && !own().any(|other| matches!(other, Step::Acquire { .. })) {
            return Err(format!(
                "needs a grant; let client {client} `acquire` a lock first"
            ));
        }
    }

    let is_contended = |lock: &String| {
        let mut earlier = earlier.iter();
        earlier.any(|other| matches!(other, Step::Contend { locks, .. } if locks.contains(lock)))
    };
    let no_rival =
        || Err("waits for a rival, so let a client `contend` for its locks first".into());
    match step {
        Step::Contend { locks, .. } if locks.is_empty() => Err("needs `locks`".into()),
        Step::AwaitGrant { lock } if !is_contended(lock) => no_rival(),
        Step::AwaitTries { locks } if !locks.iter().all(is_contended) => no_rival(),
        Step::Inject { target, .. } if target.0.is_empty() => Err("needs a `target`".into()),
        Step::Inject { fault, params, .. } => {
            let built = fencepost_nemesis::registry::build_fault(fault, params);
            built.map(drop).map_err(|why| format!("is invalid: {why}"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::scenario::parse;

    #[test]
    fn an_invalid_step_is_named() {
        let acquire = "{ do = 'acquire', client = '0/0', lock = 'x' }";
        for (steps, wanted) in [
            (
                "{ do = 'renew', client = '0/0' }",
                "steps[0]` needs a grant",
            ),
            ("{ do = 'read', client = 'A' }", "such as \"1/0\""),
            ("{ do = 'try', client = '9/0', lock = 'x' }", "below 3"),
            ("{ do = 'wait', for = '2s..1s' }", "ends before it starts"),
            ("{ do = 'inject', fault = 'x', target = 'all' }", "invalid"),
            ("{ do = 'heal', for = '1s' }", "`for`"),
            ("{ do = 'await-grant', lock = 'x' }", "`contend`"),
            (acquire, "in the same round"),
        ] {
            let text = format!(
                "situations = [{{ name = 'a', steps = [{acquire}] }}, {{ name = 'b', steps = [{steps}] }}]"
            );
            let error = parse("own.toml", &text).unwrap_err().to_string();
            assert!(error.contains(wanted), "{error}");
        }
    }
}
