//! `LockRecorder` lets a user's own Rust test record the acquires, renewals and releases of a lock.
//! It then applies, without the harness, those safety checks of `fencepost run` that need neither a
//! store nor a record of the faults, such as `double-holder`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fencepost_history::body::{Body, Call, Granted};
use fencepost_history::{Event, EventType, Expected, F, Process, Refusal, RunFile, Value, stamp};

use crate::checks::{self, COVERAGE, DOUBLE_HOLDER, FENCE_MONOTONIC, LINEARIZABLE, OWNER_ONLY};
use crate::judge::judge_events;
use crate::verdict::VerdictFile;

/// The checks that the recorder applies. The others need a store's log or a record of the faults.
const APPLIED: [&str; 5] = [
    DOUBLE_HOLDER,
    FENCE_MONOTONIC,
    OWNER_ONLY,
    LINEARIZABLE,
    COVERAGE,
];

/// Records the acquires, renewals and releases of exclusive locks. Clones share one history, and
/// may be used from any thread or task.
///
/// Record each invocation before sending its request, and its result after reading the response. If
/// a pending operation is dropped, for example after a timeout, its outcome is unknown.
#[derive(Clone)]
#[non_exhaustive]
pub struct LockRecorder {
    clock: Arc<dyn Fn() -> Duration + Send + Sync>,
    log: Arc<Mutex<Log>>,
}

#[derive(Default)]
struct Log {
    events: Vec<Event>,
    /// The latest time that the clock has shown, in nanoseconds.
    now: i64,
    /// The clock's first reading, which is time 0 in the history.
    start: Option<Duration>,
    has_leases: bool,
    has_tokens: bool,
}

/// A lock that a worker was granted.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Grant {
    worker: u32,
    lock: Arc<str>,
    owner: Value,
    token: Option<u64>,
}

impl LockRecorder {
    /// Creates an empty recorder. `clock` returns the time since any fixed instant. All workers
    /// must share that clock, and it must run at the speed of the lock service's clock.
    pub fn new(clock: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        LockRecorder {
            clock: Arc::new(clock),
            log: Arc::default(),
        }
    }

    /// Records that `worker` requests `lock`. `ttl` is the lease, or `None` if it never expires.
    pub fn acquire(&self, worker: u32, lock: &str, ttl: Option<Duration>) -> PendingAcquire {
        self.log().has_leases |= ttl.is_some();
        let grant = Grant {
            worker,
            lock: lock.into(),
            owner: Value::Null,
            token: None,
        };
        PendingAcquire(self.invoke(F::Acquire, grant, ttl))
    }

    /// Records a request to extend the lease of `grant` to `ttl` from now.
    pub fn renew(&self, grant: &Grant, ttl: Duration) -> PendingRenewal {
        PendingRenewal(self.invoke(F::Renew, grant.clone(), Some(ttl)))
    }

    /// Records a request to release `grant`.
    pub fn release(&self, grant: &Grant) -> PendingRelease {
        PendingRelease(self.invoke(F::Release, grant.clone(), None))
    }

    /// The events so far, in the format of a run's `history.jsonl`.
    pub fn events(&self) -> Vec<Event> {
        self.log().events.clone()
    }

    /// Applies the checks `double-holder`, `fence-monotonic`, `owner-only` and `linearizable`. If
    /// no lock was granted, the history does not pass.
    pub fn check(&self) -> VerdictFile {
        let is_applied = |name: &str| APPLIED.contains(&name.split('.').next().unwrap_or(name));
        let waived = checks::result_names().filter(|name| !is_applied(name));
        let mut run = RunFile {
            expect: waived.map(|name| (name.into(), Expected::Any)).collect(),
            ..RunFile::default()
        };
        let log = self.log();
        (run.system.lease, run.system.fence) = (log.has_leases, log.has_tokens);
        let mut verdict = judge_events(&run, &log.events);
        verdict.checks.retain(|name, _| is_applied(name));
        verdict
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the log and advances its time. Simulated hosts may disagree by a tick, so the time
    /// never goes back.
    fn log_at_present(&self) -> MutexGuard<'_, Log> {
        let mut log = self.log();
        let reading = (self.clock)();
        let elapsed = reading.saturating_sub(*log.start.get_or_insert(reading));
        let nanos = i64::try_from(elapsed.as_nanos()).unwrap_or(i64::MAX);
        log.now = log.now.max(stamp::within(nanos));
        log
    }

    fn invoke(&self, f: F, mut grant: Grant, ttl: Option<Duration>) -> Operation {
        let mut log = self.log_at_present();
        // Each operation is its own process, so that a worker's operations may overlap.
        let process = log.events.len() as u64;
        if f == F::Acquire {
            grant.owner = Value::Int(process.into());
        }
        let ttl_ms = ttl.map(|ttl| ttl.as_secs_f64() * 1e3);
        let call = Body::Call(Call {
            f,
            worker: Some(grant.worker),
            owner: grant.owner.clone(),
            fence: grant.token,
            ttl_ms,
            ..Call::default()
        });
        let operation = Operation {
            recorder: self.clone(),
            process,
            f,
            grant,
            ttl_ms,
            is_open: true,
        };
        operation.append(&mut log, EventType::Invoke, Ok(call));
        operation
    }
}

struct Operation {
    recorder: LockRecorder,
    process: u64,
    f: F,
    grant: Grant,
    ttl_ms: Option<f64>,
    is_open: bool,
}

impl Operation {
    fn append(&self, log: &mut Log, kind: EventType, result: Result<Body, &str>) {
        log.events.push(Event {
            index: log.events.len() as u64,
            time: log.now,
            process: Process::Client(self.process),
            kind,
            f: self.f.name().into(),
            key: Some(self.grant.lock.clone()),
            error: result.as_ref().err().map(|error| (*error).into()),
            value: result.map_or(Value::Null, Body::encode),
        });
    }

    fn complete(mut self, result: Result<Body, Refusal>) {
        self.is_open = false;
        let kind = match result {
            Ok(_) => EventType::Ok,
            Err(_) => EventType::Fail,
        };
        let mut log = self.recorder.log_at_present();
        self.append(&mut log, kind, result.map_err(Refusal::name));
    }
}

impl Drop for Operation {
    /// The clock is not read here, because a simulation may have ended already.
    fn drop(&mut self) {
        if self.is_open {
            self.append(
                &mut self.recorder.log(),
                EventType::Info,
                Err("no response"),
            );
        }
    }
}

/// An acquire that awaits its response.
#[must_use = "the outcome is unknown unless `granted` or `refused` is called"]
#[non_exhaustive]
pub struct PendingAcquire(Operation);

impl PendingAcquire {
    /// Records the grant, with its fencing token if the lock has one.
    pub fn granted(self, token: Option<u64>) -> Grant {
        let grant = Grant {
            token,
            ..self.0.grant.clone()
        };
        self.0.recorder.log().has_tokens |= token.is_some();
        let granted = Granted {
            owner: grant.owner.clone(),
            fence: token,
            negative_fence: None,
            ttl_ms: Some(self.0.ttl_ms),
            after: None,
        };
        self.0.complete(Ok(Body::Granted(granted)));
        grant
    }

    /// Records that the lock was certainly not granted.
    pub fn refused(self) {
        self.0.complete(Err(Refusal::Busy));
    }
}

/// A renewal that awaits its response.
#[must_use = "the outcome is unknown unless `renewed` or `refused` is called"]
#[non_exhaustive]
pub struct PendingRenewal(Operation);

impl PendingRenewal {
    /// Records that the lease was extended.
    pub fn renewed(self) {
        let ttl_ms = self.0.ttl_ms;
        self.0.complete(Ok(Body::Renewed { ttl_ms }));
    }

    /// Records that the service no longer knows the grant.
    pub fn refused(self) {
        self.0.complete(Err(Refusal::NotHeld));
    }
}

/// A release that awaits its response.
#[must_use = "the outcome is unknown unless `released` is called"]
#[non_exhaustive]
pub struct PendingRelease(Operation);

impl PendingRelease {
    /// Records the response. `held` is whether the grant was still held, or `None` if the service
    /// does not report that.
    pub fn released(self, held: Option<bool>) {
        self.0.complete(Ok(Body::Released { held }));
    }
}
