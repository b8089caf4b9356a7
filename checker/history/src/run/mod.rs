//! The contents of `run.json`: what was run, what the service promises, and how the run ended.
//!
//! The harness, the checker and the reports share the `RunFile` type. `run.json` also holds the
//! resolved scenario, which `RunFile` omits because the scenario's type is in the harness.

mod rules;
mod upgrade;

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

pub use self::rules::{CaseKind, Excuse, Rules, Waiver};
use self::upgrade::upgrade;
use crate::{stamp, words};

/// The share of a target rate that counts as holding it.
pub const RATE_HELD: f64 = 0.9;
/// A cycle that was due this many seconds before the end of the load should have ended.
const LONGEST_CYCLE: f64 = 2.0;

/// The contents of `run.json` without `scenario`, as docs/reference/fields.md describes
/// them. A missing field gets the value that assumes the least.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct RunFile {
    pub format: u32,
    pub run_id: String,
    /// The name of the scenario.
    pub name: String,
    pub seed: u64,
    pub host: Option<HostKind>,
    #[schemars(with = "serde_json::Value")]
    pub system: Facts,
    #[schemars(with = "serde_json::Value")]
    pub store: StoreFacts,
    #[schemars(with = "serde_json::Value")]
    pub lease: LeaseFacts,
    pub workers: u32,
    /// The number of clients that each worker has for the load.
    pub clients: u32,
    /// Whether the user supplied the worker. A verdict then applies to its library and the service
    /// together.
    pub foreign_worker: bool,
    /// The worker, the scenario or the user's system file declared a fencing token, so a grant
    /// without one is a violation. Otherwise `system.fence` is only that of a built-in system.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub fence_declared: bool,
    /// The number of clients in each worker, including those of the scenario's `[story]`. Clients
    /// are numbered across all workers, and process `p` belongs to client `p % total`.
    pub slots: Vec<u32>,
    /// The strictest mode in which locks are acquired.
    pub mode: Mode,
    /// All modes in which locks are acquired.
    pub modes: Vec<Mode>,
    pub permits: Option<u64>,
    pub workload: Option<Workload>,
    pub expect: BTreeMap<String, Expected>,
    #[schemars(with = "serde_json::Value")]
    pub allow: Allow,
    pub rules: Rules,
    /// The target number of lock cycles per second.
    pub target_rate: f64,
    pub achieved_rate: Option<f64>,
    /// How much of the load was served. It is `None` until the load has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub served: Option<Served>,
    pub faults_planned: u64,
    /// The number of server processes that the run monitored, or `None` if it did not monitor
    /// them.
    pub nodes: Option<u64>,
    /// The version of Fencepost.
    pub fencepost: String,
    /// The names and versions of the other software involved: images, their base, and worker
    /// programs.
    pub versions: BTreeMap<String, String>,
    pub command: Vec<String>,
    /// The start time, in RFC 3339 format.
    pub started: String,
    /// The time of day from which the history's times count, in RFC 3339 format. The report needs
    /// it to match the lines of logs with events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    pub ended: Option<String>,
    pub status: Status,
    pub failure: Option<String>,
    /// The machines of a run that used several, starting with `engine:0`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub machines: Vec<MachineFacts>,
    /// If a machine stopped responding during the run, the time of its last response, in
    /// nanoseconds since the run began. Later events are not checked, because the outage could
    /// cause false positives.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known_until: Option<i64>,
}

/// The rate that the load reached while no fault was active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Served {
    /// The cycles per second that got their lock or found it busy.
    pub rate: f64,
    /// The cycles per second that ended in an error or a rejected token.
    pub failed_rate: f64,
    /// For how long the rates were measured.
    pub seconds: f64,
    /// The share of the machine's processor time that was in use while cycles were overdue, from 0
    /// to 1. It is `None` if that was never measured.
    pub machine_busy: Option<f64>,
}

impl Served {
    /// The rates of a period in which the load offered `offered` cycles per second.
    ///
    /// After a fault, the load catches up on the cycles that it delayed. Those must not make up for
    /// failed cycles, so the rate of all cycles counts as at most the rate that was offered.
    pub fn of_cycles(served: u64, failed: u64, seconds: f64, offered: f64) -> Served {
        let cycles = served as f64 + failed as f64;
        let per_cycle = if seconds > 0.0 && cycles > 0.0 {
            (cycles / seconds).min(offered) / cycles
        } else {
            0.0
        };

        Served {
            rate: served as f64 * per_cycle,
            failed_rate: failed as f64 * per_cycle,
            seconds,
            machine_busy: None,
        }
    }
}

/// One machine of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct MachineFacts {
    pub name: String,
    pub cores: u64,
    /// The processes that ran on it, such as `controller` (which includes the reference store),
    /// `node:0` and `worker:1`.
    pub parts: Vec<String>,
}

impl std::fmt::Display for MachineFacts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} ({} cores): {}",
            self.name,
            self.cores,
            self.parts.join(", ")
        )
    }
}

/// The guarantees that a lock service declares.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    pub name: String,
    /// The version that a server reported. It is empty until a server has started.
    pub version: String,
    pub lease: bool,
    pub fence: bool,
    pub fifo: bool,
    pub shared: bool,
    pub semaphore: bool,
    pub reentrant: bool,
    #[serde(deserialize_with = "ms")]
    pub granularity_ms: u64,
    #[serde(deserialize_with = "ms")]
    pub min_ttl_ms: u64,
    #[serde(deserialize_with = "ms")]
    pub lock_delay_ms: u64,
    pub ends_with_connection: bool,
    /// The server ends a session and frees its locks after it has been idle for this long.
    #[serde(deserialize_with = "some_ms", skip_serializing_if = "Option::is_none")]
    pub idle_limit_ms: Option<u64>,
    /// Acknowledged operations survive a server crash.
    pub durable: bool,
    /// A failover may promote a server that lacks acknowledged operations.
    pub asynchronous: bool,
    /// The library renews its lease by itself. Its worker reports only the grants that it believes
    /// it holds.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub self_renewing: bool,
    /// The worker can cancel an acquire.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cancellable: bool,
}

/// The store to which clients write while they hold a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreFacts {
    pub kind: String,
    pub fenced: bool,
    pub raise_on_read: bool,
    /// A fault targets the store itself, so it may lose data.
    pub faulted: bool,
    /// Present if the store is the worker's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own: Option<OwnStore>,
}

/// A store that the user has written: the code of a worker that reads and writes the protected
/// data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnStore {
    /// The name that the worker gave it.
    pub name: String,
    /// The service that keeps its data, unless that is the lock's service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// Its writes do not depend on what the writer has read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub blind_writes: bool,
    /// No lock took part, and Fencepost chose the tokens.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub without_lock: bool,
}

impl StoreFacts {
    /// The `kind` of the store that keeps nothing.
    pub const NONE: &str = "none";

    /// The facts of a worker's own store, which must reject a lower token on a write.
    pub fn of_own(own: OwnStore) -> StoreFacts {
        StoreFacts {
            kind: "own".into(),
            fenced: true,
            raise_on_read: false,
            faulted: false,
            own: Some(own),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseFacts {
    /// The lease duration, or `None` if locks have no lease.
    #[serde(deserialize_with = "some_ms")]
    pub ttl_ms: Option<u64>,
}

/// The thresholds of the liveness and coverage checks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Allow {
    pub freed_factor: f64,
    #[serde(deserialize_with = "ms")]
    pub recovery_ms: u64,
    pub min_grants: u64,
}

impl Default for Allow {
    fn default() -> Self {
        Allow {
            freed_factor: 2.0,
            recovery_ms: 10_000,
            min_grants: 1,
        }
    }
}

words! {
    /// The mode of a lock, which determines how many holders it admits.
    #[derive(Default)]
    Mode {
        #[default]
        Exclusive = "exclusive",
        Shared = "shared",
        Semaphore = "semaphore",
    }
}

words! {
    /// Where servers and workers run.
    HostKind { Local = "local", Docker = "docker", Swarm = "swarm" }
}

words! {
    /// What a client does while it holds a lock.
    Workload {
        Register = "register",
        Set = "set",
        Mixed = "mixed",
        /// Each lock is a job. The holder reads the job's result and, if there is none, does the
        /// work and writes one.
        Jobs = "jobs",
        /// Acquire and release only.
        Lock = "lock",
    }
}

words! {
    /// Whether a run is still in progress, or how it ended.
    #[derive(Default)]
    Status {
        /// The run is in progress, or its controller was killed before it could update the status.
        Running = "running",
        #[default]
        Complete = "complete",
        Interrupted = "interrupted",
        Failed = "failed",
    }
}

words! {
    /// What a scenario expects of one check.
    #[derive(Default)]
    Expected {
        Holds = "holds",
        Violated = "violated",
        Any = "any",
        /// The check may pass or be unknown. This is the default for a check that the scenario does
        /// not name.
        #[default]
        NotViolated = "not-violated",
    }
}

impl RunFile {
    /// Parses the text of `run.json`.
    ///
    /// # Errors
    /// If the text is not JSON, a field has the wrong type, or the format is newer than this
    /// version supports. The message is a lower-case phrase.
    pub fn parse(text: &str) -> Result<RunFile, String> {
        let mut json: serde_json::Value = serde_json::from_str(text).map_err(|e| e.to_string())?;
        upgrade(&mut json);
        drop_nulls(&mut json);
        let run: RunFile = serde_json::from_value(json).map_err(|e| e.to_string())?;
        if run.format > 1 {
            return Err(format!(
                "format {} is newer than this program knows; use the version that wrote it",
                run.format
            ));
        }
        Ok(run)
    }

    /// Reads as much of a `run.json` as possible. Fields of the wrong type keep their defaults, and
    /// their names are returned.
    pub fn salvage(json: &serde_json::Value) -> (RunFile, Vec<String>) {
        let mut json = json.clone();
        upgrade(&mut json);
        drop_nulls(&mut json);
        salvage(RunFile::default(), &json)
    }

    /// Whether this is one case of `fencepost test`, and not the run of a scenario. A report may
    /// depend on that, but a verdict must not.
    pub fn is_test_case(&self) -> bool {
        self.rules.case.is_some()
    }

    /// Whether the load missed the rate that the user asked for by more than a tenth. The cycles
    /// that may have been in progress at the end do not count as missed.
    pub fn has_missed_rate(&self) -> bool {
        let Some((required, served)) = self.rules.required_rate.zip(self.served) else {
            return false;
        };

        let missing_cycles = (required * RATE_HELD - served.rate) * served.seconds;
        let unfinished = (required - served.rate - served.failed_rate) * served.seconds;
        let clients = f64::from(self.workers) * f64::from(self.clients);
        let in_progress = unfinished.min(clients).min(required * LONGEST_CYCLE);
        missing_cycles > in_progress.max(1.0)
    }

    /// The safety margin before a lease's end, in nanoseconds, in which the checks do not rely on
    /// the lease. It is 1% of the TTL, plus 5 ms, plus the granularity of the server's expiry.
    pub fn margin(&self, ttl_ns: i64) -> i64 {
        ttl_ns / 100 + 5_000_000 + stamp::millis(self.system.granularity_ms)
    }
}

impl Facts {
    /// The facts of an exclusive lock with a lease, millisecond granularity and no fencing token.
    #[must_use]
    pub fn leased(name: &str) -> Self {
        Facts {
            name: name.into(),
            lease: true,
            granularity_ms: 1,
            min_ttl_ms: 1,
            durable: true,
            ..Facts::default()
        }
    }
}

/// Deserializes the object `json`, and takes each missing or invalid field from `least` instead.
/// Also returns the names of the invalid fields.
pub fn salvage<T: Serialize + DeserializeOwned>(
    least: T,
    json: &serde_json::Value,
) -> (T, Vec<String>) {
    let blank = serde_json::to_value(&least).unwrap_or_default();
    let (mut all, mut odd) = (blank.clone(), Vec::new());
    for (name, value) in json.as_object().into_iter().flatten() {
        let mut alone = blank.clone();
        alone[name] = value.clone();
        match T::deserialize(&alone) {
            Ok(_) => all[name] = alone[name].take(),
            Err(_) => odd.push(name.clone()),
        }
    }
    (T::deserialize(&all).unwrap_or(least), odd)
}

/// Removes null fields, which mean the same as absent ones.
fn drop_nulls(json: &mut serde_json::Value) {
    if let Some(object) = json.as_object_mut() {
        object.retain(|_, v| !v.is_null());
        object.values_mut().for_each(drop_nulls);
    }
}

/// Deserializes milliseconds, and rounds a fraction up.
fn ms<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    let given = serde_json::Number::deserialize(from)?;
    let up = |ms: f64| (ms >= 0.0).then(|| ms.ceil() as u64);
    let whole = given.as_u64().or_else(|| given.as_f64().and_then(up));
    whole
        .ok_or_else(|| serde::de::Error::custom(format!("{given} is not a number of milliseconds")))
}

fn some_ms<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    #[derive(Deserialize)]
    struct Millis(#[serde(deserialize_with = "ms")] u64);
    Ok(Option::<Millis>::deserialize(from)?.map(|ms| ms.0))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_file_claims_nothing_that_it_does_not_say() {
        let run = RunFile::parse(r#"{"system":{"lease":null},"lease":{"ttl_ms":1999.5}}"#).unwrap();
        assert_eq!(run.lease.ttl_ms, Some(2000));
        assert!(!run.system.lease && run.nodes.is_none());
        assert_eq!((run.status, run.mode), (Status::Complete, Mode::Exclusive));
        assert_eq!(run.margin(1_000_000_000), 15_000_000);
        let newer = RunFile::parse(r#"{"format":2}"#).unwrap_err();
        assert!(newer.contains("format 2 is newer"), "{newer}");
        let unknown = RunFile::parse(r#"{"mode":"both"}"#).unwrap_err();
        assert!(unknown.contains("exclusive"), "{unknown}");
        assert!(RunFile::parse(r#"{"lease":{"ttl_ms":-1}}"#).is_err());
    }

    #[test]
    fn a_member_of_the_wrong_type_costs_only_itself() {
        let odd =
            serde_json::json!({"name": 7, "seed": 3, "system": {"name": "redis", "version": null}});
        let (run, unread) = RunFile::salvage(&odd);
        assert_eq!((run.seed, run.system.name.as_str()), (3, "redis"));
        assert_eq!(unread, ["name"]);
        assert_eq!(
            RunFile::salvage(&serde_json::json!([1])).0,
            RunFile::default()
        );
    }

    #[test]
    fn what_is_written_is_read() {
        let run = RunFile {
            system: Facts::leased("redis"),
            host: Some(HostKind::Docker),
            expect: [("fair".to_owned(), Expected::NotViolated)].into(),
            ..RunFile::default()
        };
        let text = serde_json::to_string(&run).unwrap();
        assert!(text.contains(r#""host":"docker""#) && text.contains(r#""fair":"not-violated""#));
        assert_eq!(RunFile::parse(&text).unwrap(), run);
    }
}
