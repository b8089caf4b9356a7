//! The machine-readable `details` of a violation in `verdict.json`: the grants involved, the
//! operation that caused it, and the faults that were active. Reports display these facts instead
//! of deriving them from the history again.

use fencepost_history::run::Excuse;
use fencepost_history::{FaultKind, Stamp, words};
use serde::{Deserialize, Serialize};

use crate::fold::{Fault, Grant, GrantId, LeaseBounds, Op, Who};
use crate::leadership::Leadership;

/// The grants, the operation and the faults of one violation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Details {
    /// The event at which the history first shows the violation.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub at: Option<Stamp>,
    /// The grants involved. The earlier holder's comes first, and its rival's last.
    pub grants: Vec<GrantRecord>,
    /// The operation that caused the violation, if the history has evidence for one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<Culprit>,
    /// The faults that were active on the servers or on a worker involved, at some time between
    /// the first grant's acquire and `at`.
    pub faults: Vec<FaultRecord>,
    /// For how long each lock of a leader election had two leaders, or none. Only the
    /// `double-holder` check fills this in, and it does so even if it finds no violation.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "serde_json::Value")]
    pub leadership: Vec<Leadership>,
    /// Whether the order of the grants was inferred from their fencing tokens alone. If so, the
    /// real bug may instead be that the service issued the tokens out of order.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub assumes_token_order: bool,
    /// How the lock stopped working. Only the checks `usable` and `servers-run-on` set this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub symptom: Option<Symptom>,
    /// The violations of this check that a fault excuses, counted for each fault.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub excused: Vec<Excused>,
    /// Whether every violation is excused. Otherwise the one that is shown has no excuse.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub all_excused: bool,
    /// What the run should have tested, and did not. Only the check `coverage` sets this.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub untested: Vec<Untested>,
    /// When and where the check's first violations without an excuse were complete.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moments: Vec<Moment>,
    /// The check's violations that have no excuse, on their way from the check to the judge.
    #[serde(skip)]
    pub(crate) occurrences: Vec<Example>,
}

/// The time at which a violation was complete, and its lock if it has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Moment {
    pub time: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<String>,
}

/// One violation, which stands for `count` similar ones.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Example {
    pub reason: String,
    pub evidence: Vec<u64>,
    pub story: Vec<Step>,
    pub details: Details,
    pub count: u64,
}

/// One step in the trace of a violation, with the event that it describes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Step {
    pub index: u64,
    /// Nanoseconds since the run began.
    pub time: i64,
    pub text: String,
}

/// A part of a run that did not take place.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Untested {
    /// `fault/NAME`, `faults`, `situation/NAME`, `audit`, `connections`, `grants` or `rate`.
    pub name: String,
    pub reason: String,
}

impl Untested {
    pub(crate) fn new(name: impl Into<String>, reason: impl Into<String>) -> Untested {
        Untested {
            name: name.into(),
            reason: reason.into(),
        }
    }
}

/// The violations of one check that one fault excuses.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Excused {
    pub excuse: Excuse,
    /// Whether a declared weakness allows the excuse, and not the scenario.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub declared: bool,
    pub fault: FaultRecord,
    pub count: u64,
}

impl Details {
    pub fn is_empty(&self) -> bool {
        *self == Details::default()
    }

    /// If a coarse timer of the service would explain the violation, the nanoseconds by which the
    /// first grant's lease ended early. Timers are seldom coarser than a second or half a lease.
    pub fn timer_shortfall(&self) -> Option<i64> {
        const COARSEST: i64 = 1_000_000_000;

        let lease = self.grants.first()?.lease?;
        let shortfall = lease.earliest_expiry.time.saturating_sub(self.at?.time);
        let is_stale = |op: Culprit| matches!(op.role, Role::StaleRelease | Role::StaleRenewal);
        let has_other_cause = self.operation.is_some_and(is_stale)
            || self.faults.iter().any(|fault| {
                fault.servers && fault.start.index > lease.earliest_expiry.event.index
            });

        let fits = (1..=COARSEST.min(lease.length / 2)).contains(&shortfall);
        (fits && !has_other_cause).then_some(shortfall)
    }
}

/// A [`Grant`] as it stood when the violation was found.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct GrantRecord {
    #[schemars(with = "serde_json::Value")]
    pub id: GrantId,
    pub lock: String,
    #[schemars(with = "serde_json::Value")]
    pub who: Who,
    pub fence: Option<u64>,
    /// The invocation of the acquire.
    #[schemars(with = "serde_json::Value")]
    pub acquire: Stamp,
    /// The response to the acquire.
    #[schemars(with = "serde_json::Value")]
    pub granted: Stamp,
    /// The last request whose response shows that the service still knew the grant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub upheld: Option<Stamp>,
    /// The bounds on when the lease expires, or `None` if the lock is held until it is released.
    #[schemars(with = "serde_json::Value")]
    pub lease: Option<LeaseBounds>,
}

impl From<&Grant> for GrantRecord {
    fn from(grant: &Grant) -> GrantRecord {
        GrantRecord {
            id: grant.id,
            lock: grant.name.to_string(),
            who: grant.who,
            fence: grant.fence,
            acquire: grant.acquire,
            granted: grant.ok,
            upheld: grant.last_upheld(),
            lease: grant.lease().copied(),
        }
    }
}

words! {
    /// What is wrong with a [`Culprit`].
    Role {
        /// A release by a client that did not hold the lock.
        StaleRelease = "stale-release",
        /// A renewal by a client that did not hold the lock.
        StaleRenewal = "stale-renewal",
        /// The holder's renewal succeeded, but the lock was granted again within the renewed lease.
        IgnoredRenewal = "ignored-renewal",
        /// A write by a client whose lock had passed to another.
        LateWrite = "late-write",
        /// A write under a grant that no acquire returned.
        UnheldWrite = "unheld-write",
        /// A renewal that the service refused although the lease cannot have expired.
        RefusedRenewal = "refused-renewal",
        /// A release that found the lock not held although the lease cannot have expired.
        RefusedRelease = "refused-release",
    }
}

words! {
    /// How a lock stopped working although no fault was active or recent.
    Symptom {
        /// A holder lost its lock, or its release reported that the lock was not held.
        Lost = "lost",
        /// A released lock stayed taken.
        Leak = "leak",
        /// A wait lasted much longer than its timeout.
        Timeout = "timeout",
        /// A waiter slept through a release.
        Wakeup = "wakeup",
        /// A client could not get a free lock.
        Refused = "refused",
        /// A wait was refused long before its timeout.
        EarlyTimeout = "early-timeout",
        /// A server did not serve again after its faults had ended.
        NoRecovery = "no-recovery",
    }
}

/// The operation that caused a violation.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Culprit {
    pub role: Role,
    #[schemars(with = "serde_json::Value")]
    pub who: Who,
    pub fence: Option<u64>,
    /// The invocation. For a renewal that a worker made by itself, the last event before it.
    #[schemars(with = "serde_json::Value")]
    pub invoke: Stamp,
    /// The completion, or `None` if no response had arrived.
    #[schemars(with = "serde_json::Value")]
    pub completion: Option<Stamp>,
}

impl Culprit {
    pub(crate) fn new(role: Role, op: &Op, completion: Option<Stamp>) -> Culprit {
        Culprit {
            role,
            who: op.who,
            fence: op.fence,
            invoke: op.invoke,
            completion,
        }
    }

    /// An operation by the holder of `grant`.
    pub(crate) fn under(role: Role, grant: &Grant, invoke: Stamp, end: Option<Stamp>) -> Culprit {
        Culprit {
            role,
            who: grant.who,
            fence: grant.fence,
            invoke,
            completion: end,
        }
    }
}

/// A [`Fault`] that began before the violation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct FaultRecord {
    pub id: String,
    pub name: String,
    pub kind: Option<FaultKind>,
    pub workers: Vec<u32>,
    /// Whether it affected the servers or the store, and no worker in particular.
    pub servers: bool,
    #[schemars(with = "serde_json::Value")]
    pub start: Stamp,
    /// Whether the fault took effect after the violation's first grant was requested, and was not
    /// healed before that acquire returned. Only such a fault can make a server forget the grant.
    pub after_grant: bool,
    /// Whether it may have kept the first holder from noticing that its lease expired.
    pub hid_expiry: bool,
}

impl FaultRecord {
    pub(crate) fn new(fault: &Fault, first: Option<&GrantRecord>) -> FaultRecord {
        let after = |event: Option<Stamp>, s: Stamp| event.is_none_or(|e| e.index > s.index);
        FaultRecord {
            id: fault.id.to_string(),
            name: fault.fault.to_string(),
            kind: fault.kind,
            workers: fault.workers.clone(),
            servers: fault.is_on_servers(),
            start: fault.start,
            after_grant: first
                .is_some_and(|g| after(fault.sure, g.acquire) && after(fault.heal, g.granted)),
            hid_expiry: false,
        }
    }
}
