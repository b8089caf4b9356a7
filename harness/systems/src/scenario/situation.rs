//! A scenario's `[[situations]]`: scripts that bring a lock into a state in which a kind of bug
//! must show, such as a holder that renews after its lease (docs/reference/situations.md).

use std::fmt;
use std::str::FromStr;

use fencepost_nemesis::Targets;
use fencepost_nemesis::schedule::{Plan, Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The worker whose writes can be stopped between their requests.
pub const WATCHED_WORKER: usize = 0;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Situation {
    pub name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// Situations with the same round run at the same time. The rounds run in numerical order.
    pub round: u32,
    /// Whether the situation is left out if the lock has no lease.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_lease: bool,
    /// The situation is left out unless the lock or its worker has this feature.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needs: Option<Feature>,
    pub steps: Vec<Step>,
}

/// A way to use a lock that only some locks offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Feature {
    Shared,
    /// Every lock of the situation is a semaphore.
    Semaphore,
    Reentrant,
    /// The worker has a store of its own, and the run uses it.
    OwnStore,
}

impl Situation {
    /// The locks that its steps request.
    pub(super) fn locks(&self) -> impl Iterator<Item = &String> {
        self.steps.iter().flat_map(|step| match step {
            Step::Acquire { lock, .. } | Step::Try { lock, .. } | Step::StartWait { lock, .. } => {
                std::slice::from_ref(lock)
            }
            Step::Contend { locks, .. } => locks,
            _ => &[],
        })
    }
}

/// One step of a situation. Each step begins when the one before it has its evidence.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Step {
    /// Tries the lock until it is granted.
    Acquire {
        client: Client,
        lock: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl: Option<Span>,
        /// Asks the worker not to renew the grant, so that the later steps decide when it is
        /// renewed.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        unattended: bool,
        /// Acquires the lock as a reader.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        shared: bool,
    },
    /// Acquires the lock that the client holds once more, with the scenario's lease. The client's
    /// next release ends that inner hold.
    Reenter {
        client: Client,
    },
    /// Sends an acquire that may wait for this long, and does not wait for its response.
    StartWait {
        client: Client,
        lock: String,
        #[serde(rename = "for")]
        time: Span,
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
    /// Begins a write to the worker's own store, and stops it after its first request. The
    /// situation then runs again for each further request of the write.
    InterruptWrite {
        client: Client,
    },
    /// Reads and then writes, and waits at most this long. The store may refuse either, or make it
    /// wait for a stopped write.
    TryUpdate {
        client: Client,
        #[serde(rename = "for")]
        time: Span,
    },
    /// Lets a stopped write continue, and does not wait for it.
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
    /// Sends a renewal, and does not wait for its response.
    StartRenew {
        client: Client,
    },
    /// Sends the renewal of an unattended grant once this share of its lease has passed, and does
    /// not wait for the response.
    RenewAt {
        client: Client,
        age: f64,
    },
    /// Renews an unattended grant again and again, until the service refuses or the situation ends.
    KeepRenewing {
        client: Client,
        every: Span,
    },
    /// Sends a release, and does not wait for its response.
    StartRelease {
        client: Client,
    },
    /// Waits until the client's operation has ended.
    AwaitResponse {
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
    Heal {
        /// Heals only the faults of this name.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        fault: Option<String>,
    },
    /// Keeps the load from beginning further cycles, until the situation ends.
    Silence {},
    Wait {
        #[serde(rename = "for")]
        time: Span,
    },
}

/// One of the clients that a worker keeps for situations. A scenario writes client 0 of worker 3 as
/// `"3/0"`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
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
            | Step::Reenter { client }
            | Step::StartWait { client, .. }
            | Step::Try { client, .. }
            | Step::Contend { client, .. }
            | Step::Read { client }
            | Step::Write { client }
            | Step::StartWrite { client }
            | Step::InterruptWrite { client }
            | Step::TryUpdate { client, .. }
            | Step::ResumeWrite { client }
            | Step::Renew { client }
            | Step::Release { client }
            | Step::StartRenew { client }
            | Step::RenewAt { client, .. }
            | Step::KeepRenewing { client, .. }
            | Step::StartRelease { client }
            | Step::AwaitResponse { client } => Some(*client),
            Step::AwaitGrant { .. }
            | Step::AwaitTries { .. }
            | Step::Inject { .. }
            | Step::AwaitLeader {}
            | Step::Heal { .. }
            | Step::Silence {}
            | Step::Wait { .. } => None,
        }
    }

    /// The step's fault as a plan, so that it can be checked like the scenario's other faults.
    pub(super) fn plan(&self) -> Option<Plan> {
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

    pub(super) fn times(&self) -> Vec<&Span> {
        match self {
            Step::Acquire { ttl, .. } => ttl.iter().collect(),
            Step::Contend { every, hold, .. } => vec![every, hold],
            Step::Wait { time }
            | Step::StartWait { time, .. }
            | Step::TryUpdate { time, .. }
            | Step::KeepRenewing { every: time, .. } => vec![time],
            _ => Vec::new(),
        }
    }
}
