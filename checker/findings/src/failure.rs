//! The part of `test.json` or `findings.json` that describes one violation.

use fencepost_checker::checks;
use fencepost_checker::verdict::Symptom;
use fencepost_history::FaultName;
use serde::{Deserialize, Serialize};

use super::app::AppFailure;
use super::crash_points::CrashPoint;
use super::evidence::Trigger;
use super::faults::FaultNames;
use super::incident::Incident;
use super::source::Hang;

/// The [`Failure::check`] of a case in which the process under test ended by itself.
pub const CLIENT_CRASH: &str = "client-crash";
/// The [`Failure::check`] of a case in which a client took a late response for that of a later
/// request.
pub const STALE_RESPONSE: &str = "stale-response";
/// The [`Failure::check`] of a case in which a client kept sending requests for a released grant.
pub const STRAY_REQUESTS: &str = "stray-requests";

/// The `method` of the cases of `fencepost test --servers`, and of their failures.
pub const SERVICE: &str = "service";

/// The `method` of the cases that test a worker's own store, and the name of the simplest one.
pub const STORE: &str = "store";

/// The name of the case that stands for a server test's run under all faults.
pub const ALL_FAULTS: &str = "server/all-faults";

/// The name of the case that repeats ordinary calls, to expose a leak.
pub const MANY_CALLS: &str = "many-calls";

/// Formats nodes as `server 1` or `servers 1, 2`, or as `server 1 (lock2)` if they have services.
pub fn name_servers(nodes: &[usize], services: &[String]) -> String {
    let name = |node: &usize| {
        services
            .get(*node)
            .map_or(node.to_string(), |service| format!("{node} ({service})"))
    };
    let noun = if nodes.len() == 1 {
        "server"
    } else {
        "servers"
    };
    format!(
        "{noun} {}",
        Vec::from_iter(nodes.iter().map(name)).join(", ")
    )
}

/// The violation that failed a case.
#[derive(Clone, Default, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Failure {
    /// The name of the violated check. It can also be `client-crash`, `stale-response` if the
    /// client mistook a late response for the response to its next request, or `stray-requests` if
    /// it kept sending requests for a lease after a release.
    pub check: String,
    /// The operation that probably has the bug: `acquire`, `renew`, `release` or `store`.
    pub method: String,
    /// The check's reason, with the clients named as in the trace.
    pub explanation: String,
    /// When the violation was complete, in nanoseconds since the case began.
    pub time: i64,
    /// True if the violation has a second possible explanation: the service issued its fencing
    /// tokens out of order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub assumes_token_order: bool,
    /// For the check `usable`, how the lock stopped working, such as `leak`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub symptom: Option<Symptom>,
    /// The kind of event that provoked the failure. Server cases and the files of earlier releases
    /// have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<Trigger>,
    /// In a race, the start time of the round in which the violation occurred.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<i64>,
    /// True if the earlier of two holders had been killed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holder_was_killed: bool,
    /// True if the lock has no lease, so that the trigger `expired-lease` stands for the end of
    /// its holder's session.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_lease: bool,
    /// True if the lock was held as a semaphore, which may have several holders.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_semaphore: bool,
    /// A trigger that may have occurred by chance. It is `expired-lease` if a stall of the machine
    /// may have let the lease expire, or `fault` if a race or a stall may have delayed a request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chance: Option<Trigger>,
    /// In a server case, the kinds of fault that came before the violation, joined by `+`, or
    /// `none`. In a run, the kind that explains it best, or all kinds that explain it equally
    /// well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::upgrade::fault_names::deserialize")]
    pub fault: Option<FaultNames>,
    #[serde(flatten)]
    pub server: ServerCause,
    /// The lock whose trace shows the violation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<String>,
    /// Present if a call never returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hang: Option<Hang>,
    /// A detail that distinguishes the failure from others with the same symptom, such as the
    /// error message of a crash. It has no line numbers, times or ids, so it survives an
    /// unrelated edit. The files of earlier releases have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// Other checks that probably failed as a result of this violation. For example, two holders
    /// can cause a `lost-update`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consequences: Vec<String>,
    /// In a run, and in the case `server/all-faults`, the violation's evidence and the faults that
    /// could have caused it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<Box<Incident>>,
    /// In the test of an application, the `harm`, its `cause` and its evidence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<Box<AppFailure>>,
}

/// What the servers went through before a violation. It is empty unless the case tests the servers.
#[derive(Clone, Default, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct ServerCause {
    /// In a server case, the last crash point before the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crash_point: Option<CrashPoint>,
    /// In a server case, the data that was lost in the last power cut.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<Vec<String>>,
    /// The name of each server in its Compose project.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// Present if the service does not promise to prevent this failure. It completes the sentence
    /// "The service does not promise …".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unpromised: Option<String>,
    /// The commonest response of a service that failed while no fault was active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<String>,
    /// The kinds in `fault` that only the audit injected, to make another server the leader.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "crate::upgrade::fault_names::deserialize")]
    #[schemars(with = "serde_json::Value")]
    pub audit_faults: Vec<FaultName>,
}

impl Failure {
    pub fn new(check: &str, method: &str, explanation: String, time: i64) -> Failure {
        Failure {
            check: check.into(),
            method: method.into(),
            explanation,
            time,
            ..Failure::default()
        }
    }

    /// Its incident, if the rules of a run decide how it is grouped and accepted. The run inside a
    /// server test follows the rules of that test's cases instead.
    pub(crate) fn incident_of_run(&self) -> Option<&Incident> {
        self.incident.as_deref().filter(|_| self.method != SERVICE)
    }

    /// Whether a server or the client under test has exited by itself. No delay can cause that.
    pub fn is_crash(&self) -> bool {
        let is_exit =
            self.check == checks::SERVERS_RUN_ON && self.symptom != Some(Symptom::NoRecovery);
        is_exit || self.check == CLIENT_CRASH
    }
}
