//! The `LockClient` trait, which represents one caller of a lock service, and the types that it
//! uses.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::Refusal;
use serde::de::DeserializeOwned;

use crate::protocol::{Fence, Mode, Params, SystemConf};

/// The parameters of an acquire.
#[derive(Clone, Debug)]
pub struct Want {
    pub key: Arc<str>,
    pub mode: Mode,
    /// The requested lease, or `None` for locks without one.
    pub ttl: Option<Duration>,
    /// How long to wait while the lock is busy; zero tries once.
    pub wait: Duration,
    pub permits: Option<u32>,
    /// The request id, which the client passes to [`Signals::queued`].
    pub request: u64,
}

/// A grant as the service returned it.
#[derive(Clone, Debug)]
pub struct Grant {
    pub key: Arc<str>,
    pub mode: Mode,
    /// Unique among all grants of all clients.
    pub owner: Arc<str>,
    pub fence: Option<Fence>,
    /// The lease as granted, or `None` for a lock without a lease.
    pub ttl: Option<Duration>,
    /// When the request that started or last extended the lease was sent.
    pub sent: Instant,
}

/// How a call to a service or store went wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The call provably had no effect, and never will.
    #[error("{0}")]
    Definite(Arc<str>),
    /// The call may have had an effect, or may still have one. Every timeout is of this kind.
    #[error("unknown: {0}")]
    Unknown(Arc<str>),
}

impl CallError {
    pub fn definite(why: impl AsRef<str>) -> Self {
        CallError::Definite(why.as_ref().into())
    }

    pub fn unknown(why: impl AsRef<str>) -> Self {
        CallError::Unknown(why.as_ref().into())
    }

    /// Converts the error to `Unknown`, for an operation in which an earlier step may have had an
    /// effect.
    pub(crate) fn into_unknown(self) -> Self {
        let (CallError::Definite(why) | CallError::Unknown(why)) = self;
        CallError::Unknown(why)
    }

    /// Another client holds the lock.
    pub fn busy() -> Self {
        Self::definite(Refusal::Busy.name())
    }

    /// This client no longer holds the grant.
    pub fn not_held() -> Self {
        Self::definite(Refusal::NotHeld.name())
    }
}

/// One sequential caller of a lock service.
///
/// The methods take `&self` because the watchdog may call `renew` while another call is in
/// progress.
#[async_trait]
pub trait LockClient: Send + Sync {
    /// Takes the lock, waiting up to `want.wait` while it is busy.
    ///
    /// # Errors
    /// Returns the definite error `busy` if the lock stayed busy, and an unknown error if the
    /// response was lost.
    async fn acquire(&self, want: &Want) -> Result<Grant, CallError>;

    /// Extends a grant's lease, and returns the new lease as granted.
    ///
    /// # Errors
    /// Returns the definite error `not-held` if the service reports that the grant has ended.
    async fn renew(&self, grant: &Grant, ttl: Duration) -> Result<Duration, CallError>;

    /// Releases the lock, and returns whether it was still held.
    ///
    /// # Errors
    /// Returns an unknown error if the response was lost.
    async fn release(&self, grant: &Grant) -> Result<bool, CallError>;

    /// Ends the session, if the service has sessions.
    async fn close(&self) {}
}

/// Something that a client learned between calls.
#[derive(Clone, Debug)]
pub enum Signal {
    /// The acquire of this request id is in the service's queue.
    Queued(u64),
    /// The service sent a message about this queued request.
    Woken(u64),
    /// This owner's grant has ended.
    Lost { owner: Arc<str>, reason: Arc<str> },
}

/// The sink through which a client reports what it learns between calls.
#[derive(Clone)]
pub struct Signals(Arc<dyn Fn(Signal) + Send + Sync>);

impl Signals {
    pub fn new(sink: impl Fn(Signal) + Send + Sync + 'static) -> Self {
        Signals(Arc::new(sink))
    }

    pub fn queued(&self, request: u64) {
        (self.0)(Signal::Queued(request));
    }

    /// Reports a wake-up. Call it for every such message, even one that leads to no grant, because
    /// the count reveals a thundering herd.
    pub fn woken(&self, request: u64) {
        (self.0)(Signal::Woken(request));
    }

    pub fn lost(&self, owner: &Arc<str>, reason: &str) {
        (self.0)(Signal::Lost {
            owner: owner.clone(),
            reason: reason.into(),
        });
    }
}

/// The inputs for creating a lock client.
#[derive(Clone)]
pub struct LockContext {
    pub system: SystemConf,
    pub worker: u32,
    pub client: u32,
    /// The seed for the client's own choices, such as retry delays. Owner ids do not depend on it.
    pub seed: u64,
    /// The timeout for one call to the service.
    pub timeout: Duration,
    pub signals: Signals,
    /// The connections to raftlock that this client shares with the others of its worker.
    pub streams: raftlock_client::Streams,
    /// The name of this client's seeded bug, if any. [`open`](super::open) fills it in.
    pub mistake: Option<&'static str>,
}

impl LockContext {
    /// Returns true if this client must have that seeded bug.
    pub fn errs(&self, mistake: &str) -> bool {
        self.mistake == Some(mistake)
    }

    /// Reads a parameter, or returns `default` if it is absent.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn param<T: DeserializeOwned>(&self, name: &str, default: T) -> Result<T, ConfError> {
        param(&self.system.params, name, default)
    }

    /// Reads a parameter as a duration in milliseconds.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn millis(&self, name: &str, default: u64) -> Result<Duration, ConfError> {
        self.param(name, default).map(Duration::from_millis)
    }
}

/// A configuration that a client or store cannot work with.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConfError(pub String);

pub type BoxedLock = Box<dyn LockClient>;

/// One kind of lock client. Clients connect on first use, so a service that is down makes calls
/// fail but does not prevent startup.
pub struct LockKind {
    pub name: &'static str,
    /// One line for `fencepost list`.
    pub about: &'static str,
    /// Its own parameters (docs/reference/lock-clients.md).
    pub params: &'static [&'static str],
    pub new: fn(LockContext) -> Result<BoxedLock, ConfError>,
}

/// Creates a client that has a seeded bug.
pub type Open = fn(&LockContext) -> Result<BoxedLock, ConfError>;

/// A seeded bug, modelled on a public report. It is the only difference between the buggy client or
/// holder and a correct one.
pub struct Mistake {
    /// The value of `system.params.bug` that selects it.
    pub name: &'static str,
    /// Its ids in the list of known bugs, which also select it.
    pub ids: &'static [&'static str],
    /// The lock client that has the bug. `None` means that the bug is in the worker and applies to
    /// any client.
    pub of: Option<&'static str>,
    pub about: &'static str,
    /// Parameters that only this bug has.
    pub params: &'static [&'static str],
    /// The bug's own client, or `None` if the bug is a small switch in the ordinary client or the
    /// worker.
    pub client: Option<Open>,
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)?;
        match self.ids {
            [] => Ok(()),
            ids => write!(f, " ({})", ids.join(", ")),
        }
    }
}

/// Reads a parameter, or returns `default` if it is absent.
///
/// # Errors
/// Fails if the value has the wrong type.
pub fn param<T: DeserializeOwned>(params: &Params, name: &str, default: T) -> Result<T, ConfError> {
    match params.get(name) {
        None => Ok(default),
        Some(v) => serde_json::from_value(v.clone())
            .map_err(|e| ConfError(format!("parameter \"{name}\" = {v}: {e}"))),
    }
}
