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
    /// The check `usable` requires the usual times that the history's `baseline` event records,
    /// and does not apply without that event. Otherwise it checks only lost locks, because a
    /// client that polls is slow but not wrong.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub requires_baseline: bool,
    /// A lock that is still taken when the history ends, but before its deadline, does not make
    /// `freed-in-time` unknown, because the controller decides such deadlines in its own audit.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tolerates_open_deadlines: bool,
    /// A released lock must be free as soon as a fault ends, unless a request or a holder may have
    /// left something behind. The clients leave released locks alone, so only the service can have
    /// brought one back.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub requires_lasting_releases: bool,
    /// A release may be refused once a quarter of the lease has passed. The worker's own renewal
    /// may then be under way, and a lock that compares versions refuses one of the two.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tolerates_renewal_races: bool,
    /// After a renewal of unknown outcome, a refusal proves an early revocation only if the lock
    /// is then granted again. That renewal may have taken effect, and outdated the client's
    /// version of the lock.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tolerates_outdated_versions: bool,
    /// A violation is reported as the service's even with a user's worker, because the faults are
    /// aimed at the servers. Otherwise its reason names the library too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub blames_service: bool,
    /// Messages call the clients A, B and so on, so that they match the trace.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub names_clients_by_letter: bool,
    /// Present if the history is one case of `fencepost test`. It does not affect the verdict.
    pub case: Option<CaseKind>,
}

impl Rules {
    /// Marks the history as a case of `fencepost test`, and adds the rules of that kind of case.
    pub fn set_case(&mut self, kind: CaseKind) {
        self.case = Some(kind);
        self.requires_baseline = true;
        self.tolerates_open_deadlines = true;
        self.names_clients_by_letter = true;

        let faults_servers = kind == CaseKind::Server;
        self.requires_lasting_releases = faults_servers;
        self.tolerates_renewal_races = faults_servers;
        self.tolerates_outdated_versions = faults_servers;
        self.blames_service = faults_servers;
    }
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
