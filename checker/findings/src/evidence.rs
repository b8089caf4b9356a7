//! Defines `evidence.json`, which `fencepost test` writes for each case. It lists the
//! case's actions, each with the record that proves it happened, such as a client's response.

use std::ops::Range;
use std::path::Path;

use fencepost_history::{FaultName, words};
use serde::{Deserialize, Serialize};

use super::crash_points::CrashPoint;
use super::noise::Noise;

pub const EVIDENCE_FILE: &str = "evidence.json";

words! {
    /// What kind of record completes an action.
    ProofKind {
        /// A client's response, or its report about a grant.
        Response = "response",
        /// A client's call reached the service, and did not return.
        Waiting = "waiting",
        /// The proxy's or the kernel's record that a fault took effect.
        Fault = "fault",
        /// The same for the end of a fault.
        Heal = "heal",
        /// A rival's attempt that began and ended while the holder provably held the lock.
        Probe = "probe",
        /// Time passed, for example until the latest possible expiry of a lease.
        Time = "time",
        /// The rounds of a race.
        Rounds = "rounds",
        /// The lock was already in the state that the action leads to.
        State = "state",
    }
}

words! {
    /// The condition that triggers a bug, from the most serious to the least.
    #[derive(PartialOrd, Ord)]
    Trigger {
        OrdinaryUse = "ordinary-use",
        /// A lost, delayed or refused request, or a crash, within the lease.
        Fault = "fault",
        ExpiredLease = "expired-lease",
        ClockOrRestart = "clock-or-restart",
        /// A call that a correct application does not make, such as a second release.
        Misuse = "misuse",
        /// An operator ended a hold, or ran the servers' maintenance.
        Operator = "operator",
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Proof {
    pub kind: ProofKind,
    /// When it was complete, in nanoseconds since the case began.
    pub time: i64,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Step {
    /// The action, as a sentence without its full stop.
    pub action: String,
    /// When the action began, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<i64>,
    /// The evidence that the action took place, with `kind`, `time` and `text`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub proof: Option<Proof>,
    /// The trigger that the action adds to ordinary use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<Trigger>,
    /// The kind of fault that the action of a server case injects, such as `partition`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::upgrade::fault_names::deserialize")]
    #[schemars(with = "serde_json::Value")]
    pub fault: Option<FaultName>,
    /// The time from that fault, or from the end of an outage, to the next grant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unavailable_ms: Option<u64>,
}

words! {
    /// Why an action has no proof.
    GapKind {
        /// The expected evidence never appeared.
        Missing = "missing",
        /// The record shows that this client cannot reach the required state.
        Impossible = "impossible",
        /// Nobody could acquire a lock that should have been free.
        Stuck = "stuck",
        /// The machine cannot inject the action's fault.
        Unsupported = "unsupported",
        /// The system's description lacks what the action needs.
        Undeclared = "undeclared",
        /// The client did not reach the required state, and a bug can be the reason.
        Suspect = "suspect",
    }
}

words! {
    /// Why a case left something untested.
    GapCause {
        /// The set-up forbids it, as a running cluster forbids a power cut. The test can still pass.
        Setup = "setup",
        /// This machine cannot do it.
        Machine = "machine",
        /// The case ran, but an action has no evidence.
        NotReached = "not-reached",
        /// The user named the case, and it cannot run.
        Named = "named",
        /// The client behaved in a way that is either its design or a bug. The test can still pass.
        Client = "client",
    }
}

impl GapCause {
    /// Whether such a gap fails a test unless it is accepted.
    pub fn needs_acceptance(self) -> bool {
        !matches!(self, GapCause::Setup | GapCause::Client)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Gap {
    pub kind: GapKind,
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Evidence {
    /// The lease of this attempt, if the lock has one.
    pub lease_ms: Option<u64>,
    /// Every action that the case planned, in order.
    pub steps: Vec<Step>,
    /// Explains the first step that has no `proof`, with a `reason` in words and a `kind`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub gap: Option<Gap>,
    /// The position in `steps` at which the ending begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ending: Option<usize>,
    /// The longest stall of a worker or a server, if it exceeded 5% of the lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_ms: Option<u64>,
    /// When and how the process under test ended by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub crash: Option<Proof>,
    /// The last lines that the crashed process printed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crash_output: Vec<String>,
    /// What the machine did that may have disturbed the case.
    #[serde(default)]
    pub noise: Noise,
    /// The crash points at which a server case injected its faults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crash_points: Vec<CrashPoint>,
    /// The time of each power cut, and the data that was lost in it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub power_cuts: Vec<(i64, Vec<String>)>,
    /// The name of each server in its Compose project.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// The commonest response of a service that failed while no fault was active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<String>,
    /// Present if an action took place, but missed its purpose. For example, the case made many
    /// writes to force a snapshot, and the server took none. It has the same fields as `gap`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub shortfall: Option<Gap>,
    /// The time and the kind of each fault that is no step of the case, such as one with which the
    /// audit changed the leader.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "crate::upgrade::fault_names::deserialize")]
    #[schemars(with = "serde_json::Value")]
    pub audit_faults: Vec<(i64, FaultName)>,
    /// The server cases that ran one after another in this attempt, if there were several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
}

/// One server case in a chain of cases that share a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Link {
    /// The name of the case.
    pub case: String,
    /// The range of the case's actions in `steps`.
    pub steps: Range<usize>,
    /// The notes that were made during those actions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// How much evidence a case has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub actions: usize,
    pub faults: usize,
    pub probes: usize,
}

impl Proof {
    pub fn new(kind: ProofKind, time: i64, text: String) -> Proof {
        Proof { kind, time, text }
    }
}

impl Step {
    /// An action that has not begun.
    pub fn new(action: String) -> Step {
        Step {
            action,
            began: None,
            proof: None,
            trigger: None,
            fault: None,
            unavailable_ms: None,
        }
    }
}

impl Gap {
    pub fn new(kind: GapKind, reason: String) -> Gap {
        Gap { kind, reason }
    }
}

impl Evidence {
    /// Saves the evidence in a case's folder.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, dir: &Path) -> std::io::Result<()> {
        crate::file::write_whole(&dir.join(EVIDENCE_FILE), serde_json::to_vec_pretty(self)?)
    }

    /// Why the case has not passed. There is no gap only if every action has its proof.
    pub fn first_gap(&self) -> Option<Gap> {
        let reason = match self.steps.iter().find(|step| step.proof.is_none()) {
            Some(step) => format!("the action \"{}\" has no evidence", step.action),
            None if self.steps.is_empty() => "no action was recorded".into(),
            None => return self.shortfall.clone(),
        };
        let unexplained = Gap::new(GapKind::Missing, reason);
        Some(self.gap.clone().unwrap_or(unexplained))
    }

    /// The steps that had begun by this time.
    fn begun_by(&self, time: i64) -> impl Iterator<Item = &Step> {
        let has_begun = move |step: &&Step| step.began.is_some_and(|began| began <= time);
        self.steps.iter().filter(has_begun)
    }

    /// The trigger of a failure at this time. A later action can have played no part in it.
    pub fn trigger_at(&self, time: i64) -> Trigger {
        let triggers = self.begun_by(time).filter_map(|step| step.trigger);
        triggers.max().unwrap_or(Trigger::OrdinaryUse)
    }

    /// The action of the ending that was under way at this time, unless it is the first probe.
    pub fn ending_at(&self, time: i64) -> Option<&str> {
        let mut ending = self.steps.iter().skip(self.ending?.saturating_add(1));
        let step = ending.rfind(|step| step.began.is_some_and(|began| began <= time))?;
        Some(&step.action)
    }

    /// The distinct kinds of fault that had been injected into the servers by this time.
    pub fn faults_at(&self, time: i64) -> Vec<FaultName> {
        let mut kinds = Vec::new();
        for kind in self.begun_by(time).filter_map(|step| step.fault) {
            if !kinds.contains(&kind) {
                kinds.push(kind);
            }
        }
        kinds
    }

    /// The position of the link that was running at this time.
    pub fn link_at(&self, time: i64) -> usize {
        let begun = self.begun_by(time).count();
        let position = self.links.iter().rposition(|link| link.steps.start < begun);
        position.unwrap_or(0)
    }

    /// Whether a note of this attempt was made in another link than that of `case`.
    pub fn is_note_of_other_link(&self, case: &str, note: &String) -> bool {
        (self.links.iter()).any(|link| link.case != case && link.notes.contains(note))
    }

    pub fn tally(&self) -> Tally {
        Tally::of(&self.steps)
    }

    /// The tally of the case with this name. In a chain, only its own actions count.
    pub fn tally_of(&self, case: &str) -> Tally {
        let link = self.links.iter().find(|link| link.case == case);
        let steps = link.and_then(|link| self.steps.get(link.steps.clone()));
        Tally::of(steps.unwrap_or(&self.steps))
    }
}

impl Tally {
    fn of(steps: &[Step]) -> Tally {
        let proofs = steps.iter().filter_map(|step| step.proof.as_ref());
        let count = |kind| proofs.clone().filter(|proof| proof.kind == kind).count();
        Tally {
            actions: proofs.clone().count(),
            faults: count(ProofKind::Fault),
            probes: count(ProofKind::Probe),
        }
    }
}
