//! The `rules` of `run.json`. The controller works them out once, so that a verdict does not depend
//! on the command that recorded the history (docs/reference/outcomes.md).

use serde::{Deserialize, Serialize};

use crate::words;

/// What a run requires and tolerates, apart from `expect`, `allow` and the system's promises.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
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
    /// `lost-update` and `stale-fence-accepted` may be violated after a lease has expired or its
    /// holder was paused. The test forces that late write, and its store cannot reject it unless
    /// the lock has tokens.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tolerates_late_writes: bool,
    /// A holder without a lease need not notice in any given time that a fault has ended its hold.
    /// It sends nothing while it holds, and the test decides how long that lasts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tolerates_silent_holders: bool,
    /// `lost-early` and `herd` may be violated, because they find only wasted time.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tolerates_wasted_work: bool,
    /// `revoked-early` may be violated, because `usable` reports the same lost lock, and does not
    /// assume that the service has caused it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tolerates_early_revocations: bool,
    /// `available` and `coverage` do not count, because they measure a steady load. The controller
    /// directs the calls instead, and saves evidence for each of its actions.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub waives_load_checks: bool,
    /// `returns-in-time`, `deadlock` and `double-holder.client` may be violated, because the
    /// service is under test and not its client. The last still counts for a lock that renews
    /// itself, because a lost renewal shows only in its client's claims.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub waives_client_checks: bool,
    /// The holders ignore their deadlines in order to test a store. Only the store's checks count,
    /// and those that no store can make up for: `fence-monotonic` and, for a lock with a lease,
    /// `double-holder.service`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub requires_only_fencing: bool,
    /// The reasons why no client of this lock can satisfy some checks in this case, such as
    /// `lost-state`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waivers: Vec<Waiver>,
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
    /// Marks the history as a case of `fencepost test`, and adds the rules that every case of that
    /// kind has.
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
    /// A reason why no client can satisfy some checks in a case of `fencepost test`.
    Waiver {
        /// A client's wall clock is skewed, and its worker promises `synchronised_clocks`.
        SynchronisedClocks = "synchronised-clocks",
        /// All servers restart, and the system is not `durable` or is `asynchronous`. The promise
        /// of a built-in system is enough, because the client is under test and not the service.
        LostState = "lost-state",
        /// A lock that renews itself is acquired again by its holder. Session locks and elections
        /// grant that by design, and the first release then ends both holds.
        NestedAcquire = "nested-acquire",
        /// An operator ends a hold. That may remove the counter of tokens too, and may leave a
        /// session that a late release then ends successfully.
        PartlyRemoved = "partly-removed",
        /// An operator deletes the lock of a client that renews only its session.
        UnnoticedDeletion = "unnoticed-deletion",
        /// An operator ends a hold that has no lease, and so no renewal that could notice it.
        NoRenewal = "no-renewal",
        /// An operator must guess which keys to delete, and those that remain may block the lock.
        GuessedKeys = "guessed-keys",
        /// A request of a store's holder fails. The store may then refuse that holder to be safe.
        FailedRequest = "failed-request",
    }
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
