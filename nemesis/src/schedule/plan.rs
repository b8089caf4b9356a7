//! Parses and validates a scenario's `[[faults]]` tables. Each becomes a `Plan`, which states which
//! fault to inject, into which targets, when, and for how long.

use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::cue::{Cue, CueKind};
use super::serves::Demand;
use super::span::Span;
use crate::fault::Fault;
use crate::registry::{self, BuildError};
use crate::target::Targets;

/// One `[[faults]]` table.
///
/// `fault` (with `target` and `params`) or `mix` says what to inject, and `with` adds simultaneous
/// faults. `at`, `calm` or `on` says when. `for`, `until` and `at_most` say for how long.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Plan {
    /// The name of the fault, from `fencepost list faults`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
    /// The processes that the fault strikes.
    pub target: Targets,
    /// The fault's parameters.
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub params: Map<String, Value>,
    /// Use this instead of `fault` to give a list of faults. For each occurrence, Fencepost picks
    /// one entry at random, in proportion to its `weight`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mix: Vec<Choice>,
    /// Further faults that are injected and healed together with this one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub with: Vec<Piece>,
    /// The lock to which `until` and the targets `holder` and `waiter` refer. If an event such as
    /// a grant starts the fault, they refer to the lock of that event instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lock: Option<Arc<str>>,
    /// The time at which the fault starts, counted from the start of the load. If the scenario
    /// begins with a warm-up or situations, the time counts from their end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Span>,
    /// Repeats the fault, and waits this long before each occurrence. If `at` is also given, the
    /// first wait starts then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub calm: Option<Span>,
    /// Starts the fault on each matching event, unless the plan's previous fault is still active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<On>,
    /// The delay between the `on` event and the fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Span>,
    /// How long the fault lasts. If the plan also has `until`, the fault lasts at least this long.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    pub hold: Option<Span>,
    /// With `another-grant`, the fault ends once another worker has acquired the lock. With
    /// `another-write`, it ends once another worker has acquired the lock and written to the
    /// store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Until>,
    /// The longest time that the fault waits for its `until` condition; the default is 30 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_most: Option<Span>,
    /// The maximum number of occurrences. The default is 1 for a fault that is started by `at`
    /// alone, or by `on.point`. All other faults repeat until the load ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u32>,
    /// Requires the service to stay available during the fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serves: Option<Demand>,
}

/// One fault of `with`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Piece {
    pub fault: String,
    pub target: Targets,
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub params: Map<String, Value>,
}

/// One fault of `mix`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Choice {
    pub fault: String,
    #[serde(default)]
    pub target: Targets,
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub params: Map<String, Value>,
    /// Relative to the other weights (default 1).
    #[serde(default = "one")]
    pub weight: u32,
}

fn one() -> u32 {
    1
}

/// Selects the events that trigger a fault. An absent filter matches everything.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct On {
    /// The event that starts the fault: `acquire`, `queued`, `grant`, `renew`, `read`, `write`,
    /// `release`, `lost`, `exit` or `point`.
    pub event: CueKind,
    /// With `on.event = "point"`, the place in an operation at which the worker waits for the
    /// fault, such as `before-store-write`. If a worker lacks the point, its grant starts the
    /// fault instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<Arc<str>>,
    /// Only the events of this worker start the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<u32>,
    /// Only the events of this lock start the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<Arc<str>>,
    /// Only the events of this owner start the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Arc<str>>,
    /// Ignores early events. For example, `"1s"` ignores the events in the first second of the
    /// load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Span>,
    /// The number of matching events to ignore first.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub skip: u32,
}

fn is_zero(n: &u32) -> bool {
    *n == 0
}

impl On {
    /// Whether worker and lock pass the filters.
    pub(crate) fn concerns(&self, worker: u32, lock: Option<&str>) -> bool {
        self.worker.is_none_or(|w| w == worker)
            && self.lock.as_deref().is_none_or(|l| Some(l) == lock)
    }

    pub(super) fn passes(&self, cue: &Cue) -> bool {
        self.concerns(cue.worker, cue.lock.as_deref())
            && self
                .owner
                .as_deref()
                .is_none_or(|o| Some(o) == cue.owner.as_deref())
    }
}

/// What ends a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Until {
    /// A worker that is not a target has been granted the lock since the fault took effect.
    AnotherGrant,
    /// Like `AnotherGrant`, followed by an acknowledged write by that worker under that lock.
    AnotherWrite,
}

/// Why a plan is invalid.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error("faults[{at}]: {text}")]
    Shape { at: usize, text: &'static str },
    #[error("faults[{at}]: {source}")]
    Fault { at: usize, source: BuildError },
}

impl Plan {
    /// The name, parameters and targets of every fault that this plan may install.
    fn pieces(&self) -> impl Iterator<Item = (&str, &Map<String, Value>, &Targets)> {
        let own = self.fault.as_deref();
        let own = own.map(|f| (f, &self.params, &self.target));
        let mix = self.mix.iter().map(|c| (&*c.fault, &c.params, &c.target));
        let with = self.with.iter().map(|p| (&*p.fault, &p.params, &p.target));
        own.into_iter().chain(mix).chain(with)
    }

    /// Builds every fault that this plan may install, skipping those that cannot be built.
    pub fn faults(&self) -> impl Iterator<Item = (Box<dyn Fault>, &Targets)> {
        let build = |name, params| registry::build_fault(name, params).ok();
        self.pieces()
            .filter_map(move |(name, params, hit)| Some((build(name, params)?, hit)))
    }

    /// How long before their planned start the faults are issued: the longest time that one needs
    /// to prepare.
    pub(super) fn lead(&self) -> Duration {
        self.faults()
            .map(|(f, _)| f.lead())
            .max()
            .unwrap_or_default()
    }

    /// Rejects meaningless combinations of keys, unknown faults and invalid parameters.
    ///
    /// # Errors
    /// Describes the problem. `at` is the plan's zero-based position in the scenario.
    pub fn check(&self, at: usize) -> Result<(), PlanError> {
        let wrong = |text| Err(PlanError::Shape { at, text });
        if self.fault.is_some() != self.mix.is_empty() {
            return wrong("needs either `fault` or `mix`");
        }
        if !self.mix.is_empty() && (!self.target.0.is_empty() || !self.params.is_empty()) {
            return wrong("with `mix`, each choice has its own `target` and `params`");
        }
        if self.mix.iter().map(|c| u64::from(c.weight)).sum::<u64>() == 0 && !self.mix.is_empty() {
            return wrong("every weight of `mix` is zero");
        }
        if self.on.is_some() && (self.at.is_some() || self.calm.is_some()) {
            return wrong("needs one of `on`, `at` and `calm`, not several (use on.not_before)");
        }
        if self.on.is_none() && self.at.is_none() && self.calm.is_none() {
            return wrong("needs a time: `at`, `calm` or `on`");
        }
        if self.after.is_some() && self.on.is_none() {
            return wrong("`after` needs `on`");
        }
        if self.calm.is_some() && self.hold.is_none() && self.until.is_none() {
            return wrong("a repeating fault (`calm`) needs `for` or `until`");
        }
        if self.at_most.is_some() && self.until.is_none() {
            return wrong("`at_most` needs `until`");
        }
        if let Some(on) = &self.on
            && (on.event == CueKind::Point) != on.point.is_some()
        {
            return wrong("`on.event = \"point\"` and `on.point` must be set together");
        }
        for (name, params, _) in self.pieces() {
            registry::build_fault(name, params)
                .map_err(|source| PlanError::Fault { at, source })?;
        }
        if self.pieces().any(|(.., hit)| hit.0.is_empty()) {
            return wrong("needs a `target`");
        }
        Ok(())
    }
}
