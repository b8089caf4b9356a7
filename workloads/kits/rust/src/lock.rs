//! The `Lock` trait, which the author of a worker implements, and the types that it uses.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::grants::{Grants, HoldId, Loss, locked};

/// The error of a lock operation. Unless it is [`NoEffect`], the operation's outcome is unknown.
pub type Error = Box<dyn std::error::Error + Send + Sync>;
pub type Result<T> = std::result::Result<T, Error>;

/// The error to return if the operation certainly had no effect, and never will.
#[derive(Debug)]
pub struct NoEffect(pub String);

impl std::fmt::Display for NoEffect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for NoEffect {}

pub(crate) fn no_effect<T>(why: &str) -> Result<T> {
    Err(NoEffect(why.into()).into())
}

/// The error of the default `renew`.
pub(crate) const NO_RENEWAL: &str = "this lock has no renew method";

/// One client of the lock under test. Its `acquire` and `release` calls never overlap, but `renew`
/// and `is_held` may be called from other threads at the same time.
pub trait Lock: Send + Sync + 'static {
    /// Whatever `renew` and `release` need, such as the library's guard.
    type Guard: Send + Sync + 'static;

    /// Declares the guarantees in which this lock differs from the defaults for its service, such
    /// as `json!({"self_renewing": true})`.
    fn promises(&self) -> Value {
        json!({})
    }

    /// Makes one attempt to acquire the lock, and returns `None` if another client holds it.
    fn acquire(&self, ask: &Acquire) -> Result<Option<Held<Self::Guard>>>;

    /// Extends the lease, and returns false if the grant has ended.
    fn renew(&self, _held: &Held<Self::Guard>) -> Result<bool> {
        no_effect(NO_RENEWAL)
    }

    /// Releases the lock. Returns whether it was still held, or `None` if the library does not
    /// report that. This is also called for a lost grant, and may be called twice for one grant.
    fn release(&self, held: &Held<Self::Guard>) -> Result<Option<bool>>;

    /// Whether a self-renewing library believes that it holds the grant.
    fn is_held(&self, _held: &Held<Self::Guard>) -> Result<bool> {
        Ok(true)
    }

    /// For how long the library considers the grant valid. The worker asks after the acquire and
    /// after each renewal, and then uses this deadline instead of its own.
    fn lease_left(&self, _held: &Held<Self::Guard>) -> Option<Duration> {
        None
    }
}

/// Takes the place of the lock if a worker has none, or if Fencepost chooses the tokens.
pub(crate) struct NoLock;

impl Lock for NoLock {
    type Guard = ();

    fn acquire(&self, _ask: &Acquire) -> Result<Option<Held<()>>> {
        no_effect("this worker has no lock")
    }

    fn release(&self, _held: &Held<()>) -> Result<Option<bool>> {
        no_effect("this worker has no lock")
    }
}

/// The settings from which a worker creates one client.
#[derive(Clone)]
#[non_exhaustive]
pub struct Setup {
    /// The servers, each as `host:port`.
    pub endpoints: Vec<String>,
    pub params: Value,
    /// The servers of the worker's own store, each as `host:port`. Without `--store`, they are
    /// those of the lock.
    pub store_endpoints: Vec<String>,
    /// What a client of those servers needs, such as a password.
    pub store_params: Value,
    /// The lease that will be requested, if the service or the lock promises one.
    pub ttl: Option<Duration>,
    /// The longest that one call to the service may take.
    pub timeout: Duration,
    /// A handle for reporting that this client has lost all its locks, as when its session
    /// expires.
    pub loss: Loss,
}

impl Setup {
    /// Calls `make` once in this process, such as for a pool or a schema, and gives every client a
    /// clone of its result.
    pub fn once<T: Clone + Send + 'static>(
        &self,
        name: &str,
        make: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        // Each name has its own mutex, because a lock and a store can be created at the same time,
        // and `make` may call `once` for another name.
        type Slot = Arc<Mutex<Option<Box<dyn Any + Send>>>>;
        static SHARED: Mutex<BTreeMap<String, Slot>> = Mutex::new(BTreeMap::new());
        let slot = locked(&SHARED).entry(name.into()).or_default().clone();
        let mut slot = locked(&slot);

        if let Some(known) = slot.as_ref().and_then(|any| any.downcast_ref::<T>()) {
            return Ok(known.clone());
        }
        let value = make()?;
        *slot = Some(Box::new(value.clone()));
        Ok(value)
    }
}

/// A request for a lock.
#[derive(Clone)]
#[non_exhaustive]
pub struct Acquire {
    pub key: String,
    /// The lease to request. It is zero if the service has no leases.
    pub ttl: Duration,
    /// How much longer this acquire may wait, for a library that blocks until the lock is free.
    pub wait: Duration,
    /// `exclusive`, `shared` or `semaphore`.
    pub mode: String,
    pub permits: u64,
    /// A handle for reporting the loss of the grant that this acquire returns.
    pub loss: Loss,
    pub(crate) call: Arc<Call>,
    /// The owner of the hold that this acquire re-enters.
    pub(crate) outer: Option<String>,
}

/// One acquire request of the controller.
pub(crate) struct Call {
    pub id: u64,
    pub grants: Arc<Grants>,
    /// From when the lease counts, and the last request that had been read by then.
    pub stamp: Mutex<(Instant, u64)>,
    pub is_cancelled: AtomicBool,
    pub waker: Mutex<Option<Waker>>,
}

impl Acquire {
    /// Makes the worker measure the lease from now, instead of from the call of `acquire`. If the
    /// client waited in a queue, call this just before the request that starts or renews its lease.
    pub fn stamp(&self) {
        *locked(&self.call.stamp) = self.call.grants.now();
    }

    /// Reports that the service has put the caller into its queue.
    pub fn queued(&self) {
        self.call
            .grants
            .state()
            .write(&json!({"event": "queued", "id": self.call.id}));
    }

    /// Whether the acquire should give up. That happens only if the lock promises `cancellable`.
    pub fn is_cancelled(&self) -> bool {
        self.call.is_cancelled.load(Ordering::SeqCst)
    }

    /// Creates the grant that `acquire` returns, with the requested lease and no fencing token.
    /// Its owner is new, except for a re-entry. [`Held::with_fence`] adds a token.
    pub fn held<G>(&self, guard: G) -> Held<G> {
        static GRANTS: AtomicU64 = AtomicU64::new(0);
        let number = GRANTS.fetch_add(1, Ordering::Relaxed);
        Held {
            key: self.key.clone(),
            owner: (self.outer.clone()).unwrap_or(format!("{:x}-{number}", self.call.grants.nonce)),
            id: HoldId::default(),
            fence: None,
            ttl: self.ttl,
            guard,
        }
    }
}

/// A grant: one successful acquire of a lock. Create it with [`Acquire::held`].
#[non_exhaustive]
pub struct Held<G> {
    pub key: String,
    /// The library's name for the holder, which a re-entry repeats.
    pub owner: String,
    pub fence: Option<u64>,
    /// The lease that was granted, or zero if the lock has no lease.
    pub ttl: Duration,
    pub guard: G,
    pub(crate) id: HoldId,
}

impl<G> Held<G> {
    pub fn with_fence(self, fence: u64) -> Self {
        Held {
            fence: Some(fence),
            ..self
        }
    }

    pub(crate) fn ttl_ms(&self) -> Option<u64> {
        Some(self.ttl.as_millis() as u64).filter(|ms| *ms > 0)
    }
}
