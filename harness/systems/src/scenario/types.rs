//! The fields of a scenario, and their defaults.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use fencepost_checker::verdict::Excuse;
use fencepost_history::{Expected, HostKind, Mode, Workload};
use fencepost_nemesis::schedule::{Plan, Span};
use fencepost_workloads::protocol::Promises;
use fencepost_workloads::stores::witness;
use serde::{Deserialize, Deserializer, Serialize};

use super::situation::Situation;
use crate::host::Placement;
use crate::system::{self, Which};

/// A parsed scenario, with all defaults filled in.
///
/// A gate compares a hash of the serialised scenario with that of its baseline, so a new field must
/// be skipped while it has its default.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Scenario {
    pub name: String,
    pub about: String,
    pub source: String,
    pub system: Which,
    pub host: HostKind,
    pub placement: Placement,
    pub workers: u32,
    pub clients: u32,
    pub mode: Mode,
    pub permits: u32,
    /// Overrides of the guarantees that the service and the worker declare.
    pub promises: Promises,
    pub timeout: Span,
    pub start_timeout: Span,
    pub lease: Lease,
    pub load: Load,
    pub store: Store,
    pub story: StoryTable,
    pub params: serde_json::Map<String, serde_json::Value>,
    pub faults: Vec<Plan>,
    /// Whether the repeating fault plans run one after another, instead of independently.
    #[serde(skip_serializing_if = "is_default")]
    pub take_turns: bool,
    /// Whether the run begins with a warm-up, and ends with an audit.
    #[serde(skip_serializing_if = "is_default")]
    pub audited: bool,
    /// The scripts that run before the fault plans.
    #[serde(skip_serializing_if = "is_default")]
    pub situations: Vec<Situation>,
    /// Notes on what the scenario does not test, which the result repeats.
    #[serde(skip_serializing_if = "is_default")]
    pub untested: Vec<String>,
    pub fail_fast: bool,
    #[serde(deserialize_with = "expect")]
    pub expect: BTreeMap<String, Expected>,
    pub allow: Allow,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Lease {
    pub ttl: Span,
}

/// The background load. Lock cycles start at a fixed rate, however slowly the service responds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Load {
    pub rate: f64,
    /// Whether `rate` is only an upper limit, so that a lower rate is no gap.
    #[serde(skip_serializing_if = "is_default")]
    pub best_effort: bool,
    pub locks: u32,
    pub workload: Workload,
    pub work: Span,
    pub wait: Span,
    pub duration: Span,
    pub calm: Span,
    /// The kinds of lock cycle to mix. If there are none, all cycles use the scenario's settings.
    pub mix: Vec<Kind>,
    /// Whether each worker also holds one lock throughout, and tries to take those of the others.
    pub held: bool,
    /// The length to which the name of every fourth lock is padded.
    #[serde(skip_serializing_if = "is_default")]
    pub long_names: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Store {
    pub kind: String,
    pub fenced: bool,
    pub raise_on_read: bool,
    pub sequencer: bool,
    pub faulted: bool,
    /// Whether a worker that has a store of its own uses it.
    pub own: bool,
    /// The service of that store, unless it is the lock's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub system: Option<Which>,
    pub params: serde_json::Map<String, serde_json::Value>,
}

/// One kind of cycle in `load.mix`. Settings that are `None` come from the scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Kind {
    /// The frequency of this kind, relative to the other kinds.
    pub share: f64,
    pub mode: Option<Mode>,
    pub ttl: Option<Span>,
    pub work: Option<Span>,
    pub wait: Option<Span>,
    /// The number of locks that the cycle acquires in turn and then holds together.
    pub holds: u32,
    /// Whether the cycle acquires its locks in sorted order.
    pub ordered: bool,
    /// How many times the cycle acquires and releases each lock.
    pub takes: u32,
    /// Whether the client sends the release a second time, before its next cycle.
    pub again: bool,
}

impl Default for Kind {
    fn default() -> Self {
        Kind {
            share: 1.0,
            mode: None,
            ttl: None,
            work: None,
            wait: None,
            holds: 1,
            ordered: true,
            takes: 1,
            again: false,
        }
    }
}

/// The `[story]` table: extra clients that compete for one lock, so that a takeover is certain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StoryTable {
    pub lock: String,
    pub rivals: u32,
    pub writes: NonZeroU32,
    pub work: Span,
    pub wait: Span,
    pub pause: Span,
    pub again: bool,
    /// Whether the clients run an election, in which a holder works until it loses the lock.
    pub election: bool,
}

/// The thresholds of the liveness and coverage checks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Allow {
    pub freed_factor: f64,
    pub recovery: Span,
    pub min_grants: u64,
    /// The reasons for which a violation that a fault caused is not counted as a failure.
    pub excuses: Vec<Excuse>,
}

impl Default for Scenario {
    fn default() -> Self {
        Scenario {
            name: String::new(),
            about: String::new(),
            source: String::new(),
            system: system::DEFAULT.into(),
            host: HostKind::Local,
            placement: Placement::default(),
            workers: 3,
            clients: 4,
            mode: Mode::Exclusive,
            permits: 1,
            promises: Promises::default(),
            timeout: millis(2000),
            start_timeout: millis(20_000),
            lease: Lease::default(),
            load: Load::default(),
            store: Store::default(),
            story: StoryTable::default(),
            params: serde_json::Map::new(),
            faults: Vec::new(),
            take_turns: false,
            audited: false,
            situations: Vec::new(),
            untested: Vec::new(),
            fail_fast: false,
            expect: BTreeMap::new(),
            allow: Allow::default(),
        }
    }
}

impl Default for Lease {
    fn default() -> Self {
        Lease { ttl: millis(2000) }
    }
}

impl Default for Load {
    fn default() -> Self {
        Load {
            rate: 50.0,
            best_effort: false,
            locks: 4,
            workload: Workload::Register,
            work: millis(5),
            wait: millis(500),
            duration: millis(10_000),
            calm: millis(2000),
            mix: Vec::new(),
            held: false,
            long_names: 0,
        }
    }
}

impl Scenario {
    /// Why the workers must write to one of Fencepost's stores, even if they have their own.
    pub fn why_not_own_store(&self) -> Option<&'static str> {
        if !self.store.own {
            Some("--unfenced or `store.own = false` selects Fencepost's store")
        } else if self.store.kind != witness::KIND.name || self.store.sequencer {
            Some("the scenario is about one of Fencepost's stores")
        } else if self.modes() != [Mode::Exclusive] {
            Some("the scenario's locks are not exclusive")
        } else {
            None
        }
    }
}

impl Default for Store {
    fn default() -> Self {
        Store {
            kind: witness::KIND.name.into(),
            fenced: true,
            raise_on_read: true,
            sequencer: false,
            faulted: false,
            own: true,
            system: None,
            params: serde_json::Map::new(),
        }
    }
}

impl Default for StoryTable {
    fn default() -> Self {
        StoryTable {
            lock: String::new(),
            rivals: 1,
            writes: NonZeroU32::MIN,
            work: millis(20),
            wait: Span::Ttl(3.0),
            pause: Span::Ttl(0.25),
            again: false,
            election: false,
        }
    }
}

impl Default for Allow {
    fn default() -> Self {
        Allow {
            freed_factor: 2.0,
            recovery: millis(10_000),
            min_grants: 10,
            excuses: Vec::new(),
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

const fn millis(ms: u64) -> Span {
    Span::Fixed(Duration::from_millis(ms))
}

impl Scenario {
    /// The faults that must each take effect at least once, if the plans take turns. The load may
    /// then end before every plan has had its turn.
    pub fn required_faults(&self) -> Option<BTreeSet<String>> {
        let names = self.faults.iter().filter_map(|plan| plan.fault.clone());
        self.take_turns.then(|| names.collect())
    }

    pub fn ttl(&self) -> Duration {
        longest(&self.lease.ttl, Duration::from_secs(1))
    }

    /// The timeout of one request to the service.
    pub fn timeout(&self) -> Duration {
        longest(&self.timeout, self.ttl())
    }
}

/// The duration of a span, or its lower bound if it is a range.
pub(crate) fn shortest(span: &Span, ttl: Duration) -> Duration {
    match span {
        Span::Between(a, b) => shortest(a, ttl).min(shortest(b, ttl)),
        one => longest(one, ttl),
    }
}

/// The duration of a span, or its upper bound if it is a range.
pub fn longest(span: &Span, ttl: Duration) -> Duration {
    match span {
        Span::Fixed(d) => *d,
        Span::Ttl(x) => ttl.mul_f64(*x),
        Span::Between(a, b) => longest(a, ttl).max(longest(b, ttl)),
    }
}

/// Deserializes `[expect]`. TOML reads `double-holder.limit = "violated"` as a nested table, so
/// this flattens the names.
fn expect<'de, D: Deserializer<'de>>(d: D) -> Result<BTreeMap<String, Expected>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Entry {
        Flat(Expected),
        Nested(BTreeMap<String, Expected>),
    }
    let mut flat = BTreeMap::new();
    for (name, entry) in BTreeMap::<String, toml::Value>::deserialize(d)? {
        let entry: Entry = entry.try_into().map_err(|_| {
            serde::de::Error::custom(format!(
                "`expect.{name}` must be \"holds\", \"violated\", \"any\" or \"not-violated\""
            ))
        })?;
        match entry {
            Entry::Flat(e) => drop(flat.insert(name, e)),
            Entry::Nested(inner) => {
                flat.extend(inner.into_iter().map(|(k, e)| (format!("{name}.{k}"), e)))
            }
        }
    }
    Ok(flat)
}
