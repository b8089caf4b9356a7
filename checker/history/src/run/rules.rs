//! The `rules` of `run.json`. The controller works them out once, so that a verdict does not depend
//! on the command that recorded the history (docs/reference/outcomes.md).

use serde::{Deserialize, Serialize};

use crate::words;

/// What a run requires and tolerates, apart from `expect`, `allow` and the system's promises.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rules {
    /// The excuses that the scenario lists in `allow.excuses`.
    pub excuses: Vec<Excuse>,
    /// The excuses that follow from a declared weakness, such as `durable = false`.
    pub weaknesses: Vec<Excuse>,
    /// The names of the faults that must each take effect at least once.
    pub required_faults: Vec<String>,
    /// The lock cycles per second that the user asked for.
    pub required_rate: Option<f64>,
    /// The scenario tells the workers to ignore their deadlines, so only the service can tell a
    /// holder that its lease has ended.
    pub ignores_deadlines: bool,
    /// The lock for which the clients hold an election.
    pub election: Option<String>,
    /// The locks that situations use in another mode than the run's, which the model of
    /// `linearizable` does not know.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub locks_in_other_modes: Vec<String>,
    /// Present if the history is one case of `fencepost test`.
    pub case: Option<CaseKind>,
}

words! {
    /// What a case of `fencepost test` is about.
    CaseKind { Client = "client", Server = "server" }
}

words! {
    /// A reason for which a fault can excuse a violation.
    Excuse {
        /// A server crashed, and the system does not promise `durable`.
        Crash = "crash",
        /// Another server took over, and the system is `asynchronous`.
        Failover = "failover",
        /// A server's clock was skewed, which can end its leases early.
        Clock = "clock",
        /// A fault delayed a write past its lease, and the store cannot reject such a write.
        LateWrite = "late-write",
        /// A server failed its health check, which ends its sessions by design, and the lock-delay
        /// outlasts their leases.
        HealthCheck = "health-check",
    }
}

impl Excuse {
    /// The reason as a clause, for a person.
    pub fn describe(self) -> &'static str {
        match self {
            Excuse::Crash => "the system does not promise `durable`",
            Excuse::Failover => "the system is `asynchronous`, so a failover can lose writes",
            Excuse::Clock => "a server's clock decides when its leases end",
            Excuse::LateWrite => "the store cannot reject a late write",
            Excuse::HealthCheck => "the system promises `health_checks`, which can end a session",
        }
    }
}
