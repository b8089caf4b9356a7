//! The fields of a scenario, and their defaults.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use fencepost_checker::verdict::Excuse;
use fencepost_history::{Expected, HostKind, Mode, Workload};
use fencepost_nemesis::schedule::{Plan, Span};
use fencepost_workloads::protocol::Promises;
use fencepost_workloads::stores::witness;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::situation::Situation;
use crate::host::Placement;
use crate::system::{self, Which};

/// A parsed scenario, with all defaults filled in.
///
/// A gate compares a hash of the serialised scenario with that of its baseline, so a new field must
/// be skipped while it has its default.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Scenario {
    /// The name of the run, on one line. If it is empty, the run has the name of the file.
    /// Default: `""`.
    pub name: String,
    /// A short description. Default: `""`.
    pub about: String,
    /// The article or bug report that the scenario is based on. Default: `""`.
    pub source: String,
    /// The service under test: a name from `fencepost list systems`, the path of a system file, or
    /// a table with the keys of such a file. Default: `"raftlock"`.
    pub system: Which,
    /// Where the servers run: `local`, `docker` or `swarm`. `--on` overrides it. Default:
    /// `"local"`.
    pub host: HostKind,
    /// The machines of a swarm on which the servers (`placement.nodes`) and the workers
    /// (`placement.workers`) run.
    pub placement: Placement,
    /// The number of worker processes, each with its own network address. Default: `3`.
    pub workers: u32,
    /// The number of clients per worker that run the background load. Default: `4`.
    pub clients: u32,
    /// The mode in which clients acquire locks: `exclusive`, `shared` or `semaphore`. With
    /// `--worker`, Fencepost assumes that your lock supports the mode, unless its promises say
    /// otherwise. Default: `"exclusive"`.
    pub mode: Mode,
    /// The capacity of a semaphore. Default: `1`.
    pub permits: u32,
    /// Overrides the guarantees that the system and the worker declare. Default: `{}`.
    pub promises: Promises,
    /// The timeout of one request to the service; a request that times out has an unknown outcome.
    /// Default: `"2s"`.
    pub timeout: Span,
    /// How long a worker may take to start and respond to Fencepost's first request, `init`.
    /// Default: `"20s"`.
    pub start_timeout: Span,
    pub lease: Lease,
    pub load: Load,
    pub store: Store,
    pub story: StoryTable,
    /// Parameters of the system and its clients. Default: `{}`.
    pub params: serde_json::Map<String, serde_json::Value>,
    /// The fault plans, as `[[faults]]` tables. Default: `[]`.
    pub faults: Vec<Plan>,
    /// Runs the repeating fault plans (those with `calm`) in turn, in a loop, so that their faults
    /// do not overlap. Default: `false`.
    #[serde(skip_serializing_if = "is_default")]
    pub take_turns: bool,
    /// Adds a warm-up before the faults and an audit after them. Default: `false`.
    #[serde(skip_serializing_if = "is_default")]
    pub audited: bool,
    /// Fixed sequences of requests and faults that run before the fault plans. Default: `[]`.
    #[serde(skip_serializing_if = "is_default")]
    pub situations: Vec<Situation>,
    /// Notes on what the scenario does not test; they are printed with the run's result. Default:
    /// `[]`.
    #[serde(skip_serializing_if = "is_default")]
    pub untested: Vec<String>,
    /// Ends the run at the first proven violation that `expect` does not allow. Default: `false`.
    pub fail_fast: bool,
    /// The expected result of each check: `holds` (the check passes), `violated`, `not-violated`
    /// or `any`. The run's outcome depends on whether the results match. Default: `{}`.
    #[serde(deserialize_with = "expect")]
    #[schemars(with = "BTreeMap<String, Expectation>")]
    pub expect: BTreeMap<String, Expected>,
    pub allow: Allow,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Lease {
    /// The requested lease; the service may grant a longer one. Default: `"2s"`.
    pub ttl: Span,
}

/// The background load. Lock cycles start at a fixed rate, however slowly the service responds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Load {
    /// The number of cycles started per second; the rate does not drop if the service responds
    /// slowly. Default: `50.0`.
    pub rate: f64,
    /// Treats `load.rate` as an upper limit. Otherwise, a run that misses the rate by more than a
    /// tenth has a gap. A scenario without `load.rate` requires no rate. Default: `false`.
    #[serde(skip_serializing_if = "is_default")]
    pub best_effort: bool,
    /// The number of locks (`L0`, `L1`, …), used evenly. Default: `4`.
    pub locks: u32,
    /// What a cycle does while it holds the lock (`fencepost list workloads`). Default:
    /// `"register"`.
    pub workload: Workload,
    /// How long a client works between its read from the store and its write. It may be a range.
    /// Default: `"5ms"`.
    pub work: Span,
    /// How long an acquire waits for a busy lock. Default: `"500ms"`.
    pub wait: Span,
    /// The length of the period in which the fault plans run. Default: `"10s"`.
    pub duration: Span,
    /// The length of the fault-free period after `load.duration`. Default: `"2s"`.
    pub calm: Span,
    /// The kinds of cycle, as `[[load.mix]]` tables. Fencepost picks one kind at random for each
    /// cycle. Default: `[]`.
    pub mix: Vec<Kind>,
    /// Tests locks that are held for a long time. Worker N holds and renews the lock `held-N` for
    /// the whole run, while the other workers keep trying to acquire it. Default: `false`.
    pub held: bool,
    /// Tests long lock names by padding the name of every fourth lock to this many characters (at
    /// most 1,024). Default: `0`.
    #[serde(skip_serializing_if = "is_default")]
    pub long_names: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Store {
    /// The resource that the locks protect (`fencepost list stores`). Default: `"witness"`.
    pub kind: String,
    /// Makes the store reject a fencing token that is lower than the highest token it has
    /// accepted. Default: `true`.
    pub fenced: bool,
    /// Makes the store remember the fencing tokens of reads too. For example, after a read with
    /// token 34, the store rejects a write with token 33. Default: `true`.
    pub raise_on_read: bool,
    /// Makes Fencepost's built-in store (`witness`) ask raftlock whether each token is still
    /// current, instead of comparing tokens itself. Default: `false`.
    pub sequencer: bool,
    /// Set this if a fault targets the store itself. Such a fault may lose data, so the checks of
    /// the store report `unknown`. Default: `false`.
    pub faulted: bool,
    /// Makes a worker use its own store, if it has one. That store must lose no update, whatever
    /// `store.fenced` and `expect` say about Fencepost's. Default: `true`.
    pub own: bool,
    /// The service of the worker's own store, as with `--store`. By default, it is the lock's
    /// service. Default: `null`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub system: Option<Which>,
    /// Parameters of the store, such as `cas` and `guarded` (`fencepost explain lock-clients`).
    /// Default: `{}`.
    pub params: serde_json::Map<String, serde_json::Value>,
}

/// One kind of cycle in `load.mix`. Settings that are `None` come from the scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Kind {
    /// How often this kind is picked, relative to the other kinds. Default: `1`.
    pub share: f64,
    /// The lock mode. A `shared` cycle only reads. One load can have both `shared` and `exclusive`
    /// cycles. Default: the scenario's.
    pub mode: Option<Mode>,
    /// The lease length. Default: `lease.ttl`.
    pub ttl: Option<Span>,
    /// Overrides `load.work` for this kind.
    pub work: Option<Span>,
    /// Overrides `load.wait` for this kind.
    pub wait: Option<Span>,
    /// The number of locks that the cycle holds at once; if one acquire is refused, the cycle
    /// releases the locks that it already has. Default: `1`.
    pub holds: u32,
    /// Makes a cycle that holds several locks acquire them in numerical order. Default: `true`.
    pub ordered: bool,
    /// How many times the cycle acquires and releases each lock; a number above 1 needs a
    /// re-entrant lock. Default: `1`.
    pub takes: u32,
    /// Sends the release a second time, before the client's next cycle. Default: `false`.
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
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StoryTable {
    /// The name of the lock; if it is empty, these clients do not run. Default: `""`.
    pub lock: String,
    /// The number of rivals. For example, with 2, workers 0, 1 and 2 each run one client that
    /// competes for the lock. Default: `1`.
    pub rivals: u32,
    /// How many times a client writes to the store each time that it holds the lock. Default: `1`.
    pub writes: NonZeroU32,
    /// How long a client works before each write. It may be a range. Default: `"20ms"`.
    pub work: Span,
    /// How long an acquire waits. Default: `"3 ttl"`.
    pub wait: Span,
    /// How long a client waits between its cycles. It may be a range. Default: `"0.25 ttl"`.
    pub pause: Span,
    /// Makes each client send its release a second time, just before its next cycle. This tests
    /// that a duplicate release does not free the next holder's lock. Default: `false`.
    pub again: bool,
    /// Makes these clients candidates in a leader election. Default: `false`.
    pub election: bool,
}

/// The thresholds of the liveness and coverage checks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Allow {
    /// A dead holder's lock must be freed within (lease + lock-delay) × this factor. For example,
    /// with a lease of 2 s and no lock-delay, the default allows 4 s. Default: `2.0`.
    pub freed_factor: f64,
    /// How long the service may take to recover after the faults are healed. If the lock has no
    /// lease, this is also how long the service may take to free a dead holder's lock. Default:
    /// `"10s"`.
    pub recovery: Span,
    /// If a run has fewer grants than this, its outcome is `unknown`. Default: `10`.
    pub min_grants: u64,
    /// The excuses that the run accepts for a violation. For example, `crash` tolerates a lock
    /// that a non-durable service lost in a crash. Default: `[]`.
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

/// The expected result of a check, or the results of the classes of its violations.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged)]
enum Expectation {
    Flat(Expected),
    Nested(BTreeMap<String, Expected>),
}

/// Deserializes `[expect]`. TOML reads `double-holder.limit = "violated"` as a nested table, so
/// this flattens the names.
fn expect<'de, D: Deserializer<'de>>(d: D) -> Result<BTreeMap<String, Expected>, D::Error> {
    let mut flat = BTreeMap::new();
    for (name, entry) in BTreeMap::<String, toml::Value>::deserialize(d)? {
        let entry: Expectation = entry.try_into().map_err(|_| {
            serde::de::Error::custom(format!(
                "`expect.{name}` must be \"holds\", \"violated\", \"any\" or \"not-violated\""
            ))
        })?;
        match entry {
            Expectation::Flat(e) => drop(flat.insert(name, e)),
            Expectation::Nested(inner) => {
                flat.extend(inner.into_iter().map(|(k, e)| (format!("{name}.{k}"), e)))
            }
        }
    }
    Ok(flat)
}
