//! Describes the lock under test: its features, such as renewal or waiting, and its measured
//! timing. This description decides which test cases apply. For example, a lock without a lease
//! skips the cases about expiry.
//!
//! A worker is a process that runs clients of the lock, and the driver is the code that performs a
//! case on them.

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::{Baseline, Mode};
use fencepost_proxy::RequestId;
use fencepost_reports::suite::Frame;
use fencepost_systems::system::promises::merged;
use fencepost_systems::system::{Facts, Intervention, Operator};
use fencepost_workloads::protocol::{BEFORE_STORE_WRITE, Hello};
use tokio::sync::SetOnce;

/// The name under which `--system` accepts a lock without a server.
pub const NO_SYSTEM: &str = "none";

/// The lease that is requested unless the service needs a longer one. A case lasts a few leases.
const DEFAULT_TTL: Duration = Duration::from_secs(1);

/// How long an operation may take on a busy machine, beyond any lease or timeout.
pub(crate) const SLACK: Duration = Duration::from_secs(1);

/// The length of a `.long` lease, as a multiple of the usual lease. Even a client that renews after
/// a twelfth of the long lease then sends nothing for longer than a usual lease.
pub(crate) const LONG_LEASE: u32 = 20;

/// A lease as applications use it. Some bugs depend on a fixed timer that a short lease hides.
pub(crate) const REALISTIC_LEASE: Duration = Duration::from_secs(10);

/// How many leases an acquire waits so that it can see a lock unchanged for one whole lease.
pub(crate) const WATCHED_LEASES: u32 = 2;

/// The number of permits of a semaphore. Client C2 holds one of them throughout a case.
pub(crate) const PERMITS: u32 = 2;

/// The longest pause that a client is assumed to make between two requests, besides its latency.
const THINKING: Duration = Duration::from_millis(250);

/// A feature that a lock must have for a case to apply to it. `Lock::lacks` has the exact
/// conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    Lease,
    NoLease,
    Renewal,
    /// Its grants have fencing tokens.
    Tokens,
    Server,
    ThreeServers,
    NoServer,
    /// Fencepost has started the servers itself.
    OwnServers,
    Quorum,
    Reentrant,
    NotReentrant,
    Callback,
    Mode(Mode),
    Cancellation,
    /// One worker process can run two clients.
    TwoClients,
    /// The worker can stop just before it writes to the reference store.
    StopsBeforeWrite,
    LeasePerRequest,
    /// A client can keep the lock for as long as it likes.
    LastingHold,
    /// A try for a held lock returns, and does not block until the lock is free.
    Refusal,
    Waiting,
    Operator(Intervention),
    Maintenance,
    /// The lease is shorter than `REALISTIC_LEASE`, and a case can request another.
    ShortLease,
    /// Clients can use different leases, because no rival applies its own lease to the holder.
    UnequalLeases,
    /// The worker can keep one lock object for all acquires of a name.
    Reusable,
}

/// Properties of the lock that are measured while the first cases run.
#[derive(Debug, Default)]
pub(crate) struct Measured {
    /// The client's behaviour without faults, such as how long a handoff takes.
    pub baseline: SetOnce<Baseline>,
    /// For how many leases a crashed holder's lock stays taken, if it ever becomes free.
    pub expiry: SetOnce<Option<f64>>,
    /// Whether a crashed holder's lock expires only for an acquire that waits for a whole lease.
    pub needs_watching: SetOnce<bool>,
}

/// What is known about the lock under test, from its service, from the declarations of its worker,
/// and from measurements.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lock {
    /// What the service and the worker promise, such as a lease or fencing tokens.
    pub facts: Facts,
    /// Whether the worker has declared that its grants have fencing tokens.
    pub fence_declared: bool,
    /// The lease that acquires request, if the lock has one.
    pub ttl: Option<Duration>,
    /// The lease that the service grants. Waits are multiples of it, so it is set even for a lock
    /// without a lease.
    pub lease: Duration,
    /// The lock is a command, so each hold has a process of its own.
    pub is_command: bool,
    /// The lock is a command that is not told which lease to request.
    pub has_fixed_lease: bool,
    /// The worker takes the lease from each request, and not from `init`.
    pub takes_any_lease: bool,
    /// Whether the worker's requests to the server contain the requested lease. That is the only
    /// proof, because a worker may report the requested lease while it uses the one from `init`.
    pub shows_lease: bool,
    /// The worker has declared that its acquire cannot wait.
    pub cannot_wait: bool,
    pub renews: bool,
    /// Whether the worker passes a `renew` request on to the service. It may only renew by itself.
    pub takes_renew_requests: bool,
    /// Whether the client may implement expiry, so that faults await [`Measured::needs_watching`].
    pub may_need_watching: bool,
    /// How long it takes to acquire a free lock or to release it, whichever is longer.
    pub latency: Duration,
    /// How long it takes to be refused a held lock. `None` if the client blocks instead.
    pub refusal: Option<Duration>,
    /// The client reports a held lock as an error.
    pub refuses_with_error: bool,
    /// How long a try may wait. It is zero, unless the client cannot get even a free lock without
    /// waiting.
    pub least_wait: Duration,
    /// Whether the lock's name is visible in the requests of an acquire.
    pub requests_contain_key: bool,
    /// The requests that an acquire of a free lock sends.
    pub acquire: Vec<RequestId>,
    /// The requests that an explicit renewal sends.
    pub renewal: Vec<RequestId>,
    /// The requests that a release sends.
    pub release: Vec<RequestId>,
    /// The signatures of the requests that the worker sends to check that it still holds a lock,
    /// in order.
    pub polls: Vec<String>,
    /// The number of server addresses. It is zero for a lock without a server.
    pub endpoints: usize,
    /// How many clients one worker process supports.
    pub clients: u32,
    pub stops_before_write: bool,
    /// The lock runs a callback, and the worker can make that throw.
    pub can_throw: bool,
    /// Like `facts`, but for a user's worker it omits the modes that only the service promises.
    pub promised: Facts,
    /// Whether the lock declares that it relies on synchronised wall clocks.
    pub synchronised_clocks: bool,
    /// Whether Fencepost has started the servers itself.
    pub owns_servers: bool,
    /// Whether the client asks several servers, and a majority of them decides.
    pub uses_quorum: bool,
    /// Whether the service ends leases. Otherwise a rival decides when one has expired.
    pub service_ends_leases: bool,
    /// How an operator can end a hold on this service.
    pub operator: Operator,
    /// Whether the service has maintenance tasks, such as a compaction.
    pub has_maintenance: bool,
    /// The worker can keep one lock object for all acquires of a name.
    pub is_reusable: bool,
    /// The stack frames that all requests share. They are omitted from reported call sites.
    pub helpers: Vec<Frame>,
    pub measured: Arc<Measured>,
}

impl Lock {
    /// Describes a lock from the service's facts alone, before any worker has started.
    pub(crate) fn of_service(facts: Facts, endpoints: usize, ttl: Option<Duration>) -> Lock {
        let shortest = Duration::from_secs(facts.min_ttl_ms.div_ceil(1000));
        let lease = ttl.unwrap_or(DEFAULT_TTL.max(shortest));
        Lock {
            ttl: facts.lease.then_some(lease),
            lease,
            endpoints,
            clients: 1,
            promised: facts.clone(),
            facts,
            ..Lock::default()
        }
    }

    /// Whether a renewal or a poll of `is_held` also sends a request with this signature.
    pub(crate) fn sends_in_background(&self, request: &RequestId) -> bool {
        let mut renewal = self.renewal.iter();
        renewal.any(|own| own.signature == request.signature)
            || self.polls.contains(&request.signature)
    }

    /// Returns a copy that includes what the worker declared in its response to `init`.
    pub(crate) fn declared(&self, hello: &Hello, ttl: Option<Duration>) -> Lock {
        let facts = merged(&self.facts, &[&hello.promises]);
        Lock {
            fence_declared: hello.promises.fence == Some(true),
            clients: hello.clients,
            stops_before_write: hello.points.iter().any(|p| **p == *BEFORE_STORE_WRITE),
            can_throw: hello.points.contains(&"throw".into()),
            ..Lock::of_service(facts, self.endpoints, ttl)
        }
    }

    /// Returns a copy whose lease is `factor` times as long.
    pub(crate) fn with_longer_lease(&self, factor: u32) -> Lock {
        Lock {
            ttl: self.ttl.map(|ttl| ttl * factor),
            lease: self.lease * factor,
            ..self.clone()
        }
    }

    /// The duration of `factor` leases. For example, `leases(0.5)` is half a lease.
    pub(crate) fn leases(&self, factor: f64) -> Duration {
        self.lease.mul_f64(factor)
    }

    /// Whether a client can keep the lock for as long as it likes.
    pub(crate) fn can_hold(&self) -> bool {
        self.renews || !self.facts.lease
    }

    /// Whether the lock's session is its connection, so that closing that revokes the lock.
    pub(crate) fn is_bound_to_connection(&self) -> bool {
        self.facts.ends_with_connection && !self.facts.lease && self.endpoints > 0
    }

    /// Whether the lock of a dead holder is ever freed.
    pub(crate) fn can_expire(&self) -> bool {
        self.facts.lease || self.facts.ends_with_connection
    }

    /// How long an acquire must wait to take over an abandoned lock, or `None` if a try suffices.
    pub(crate) fn takeover_wait(&self) -> Option<Duration> {
        (self.measured.needs_watching.get() == Some(&true)).then(|| self.lease * WATCHED_LEASES)
    }

    /// Whether rivals should try a dead holder's lock before its takeover. A client that blocks
    /// until the lock is free must not, because its try would be the takeover.
    pub(crate) fn may_need_inspection(&self) -> bool {
        let can_try = self.refusal.is_some() && self.takeover_wait().is_none();
        self.facts.lease && !self.facts.ends_with_connection && can_try
    }

    /// Whether the lease is so long that load on the machine cannot affect a case.
    pub(crate) fn mostly_sleeps(&self) -> bool {
        self.lease >= 10 * SLACK
    }

    /// How long a client must send no new command before the driver assumes that it has finished.
    pub(crate) fn silence(&self) -> Duration {
        THINKING.min(self.lease / 4) + self.latency
    }

    /// How long the driver needs to confirm that a client is waiting for the lock.
    pub(crate) fn queueing(&self) -> Duration {
        self.silence() + self.latency
    }

    /// The timeout that clients are given for one call. It outlasts a delay past the lease and the
    /// lock-delay.
    pub(crate) fn timeout(&self) -> Duration {
        (self.lease + Duration::from_millis(self.facts.lock_delay_ms)) * 2
    }

    /// How long a holder's lock may stay taken after its last renewal.
    pub(crate) fn expiry(&self) -> Duration {
        self.lease + Duration::from_millis(self.facts.lock_delay_ms + self.facts.granularity_ms)
    }

    /// Whether the worker offers the feature `need`, so that its absence may be a bug. For example,
    /// a worker that passes renewals on to the service should be able to keep its lock.
    pub(crate) fn should_meet(&self, need: Need) -> bool {
        match need {
            Need::Renewal | Need::LastingHold => self.takes_renew_requests,
            Need::Refusal => !self.is_command,
            _ => false,
        }
    }

    /// Returns the reason why the lock does not meet `need`, or `None` if it does.
    pub(crate) fn lacks(&self, need: Need) -> Option<&'static str> {
        let facts = &self.facts;
        let (is_met, why) = match need {
            Need::Lease | Need::Renewal if !facts.lease => (false, "the lock has no lease"),
            Need::Lease => return None,
            Need::NoLease => (!facts.lease, "the lock has a lease"),
            Need::Renewal => (self.renews, "the lock does not renew its lease"),
            Need::Tokens => (facts.fence, "the lock has no fencing tokens"),
            Need::Server => (self.endpoints > 0, "the lock has no server"),
            Need::ThreeServers => (self.endpoints >= 3, "there are fewer than three servers"),
            Need::NoServer => (
                self.endpoints == 0,
                "the request cases cover a lock with a server",
            ),
            Need::OwnServers => (self.owns_servers, "Fencepost did not start the servers"),
            Need::Quorum => (
                self.uses_quorum,
                "the client does not ask several servers for a quorum",
            ),
            Need::Reentrant => (
                self.promised.reentrant,
                "the worker does not promise `reentrant`",
            ),
            Need::NotReentrant => (!self.promised.reentrant, "the worker promises `reentrant`"),
            Need::Callback => (self.can_throw, "the lock runs no callback that can throw"),
            Need::Mode(Mode::Exclusive) => return None,
            Need::Mode(Mode::Shared) => {
                (self.promised.shared, "the worker does not promise `shared`")
            }
            Need::Mode(Mode::Semaphore) => (
                self.promised.semaphore && self.clients > 1,
                "the worker does not promise `semaphore`, or has only one client",
            ),
            Need::Cancellation => (facts.cancellable, "the worker cannot cancel an acquire"),
            Need::TwoClients => (self.clients > 1, "the worker has only one client"),
            Need::LeasePerRequest => (
                self.takes_any_lease,
                "the worker grants only one length of lease",
            ),
            Need::LastingHold => (self.can_hold(), "a hold does not outlast its lease"),
            Need::Refusal => (
                self.refusal.is_some(),
                "the client blocks until the lock is free",
            ),
            Need::Waiting => (!self.cannot_wait, "the worker promises that it cannot wait"),
            Need::Operator(intervention @ Intervention::Delete) => (
                self.operator.offers(intervention),
                "the system has no `delete` hook",
            ),
            Need::Operator(intervention) => (
                self.operator.offers(intervention) || self.is_bound_to_connection(),
                "the system has no `revoke` hook",
            ),
            Need::Maintenance => (self.has_maintenance, "the system has no maintenance hook"),
            Need::ShortLease => (
                self.lease < REALISTIC_LEASE && !self.has_fixed_lease,
                "the lease is fixed, or realistic already",
            ),
            Need::UnequalLeases => (
                self.service_ends_leases || self.shows_lease,
                "a rival may apply its own lease to the holder",
            ),
            Need::Reusable => (self.is_reusable, "the worker does not promise `reusable`"),
            Need::StopsBeforeWrite => (
                self.stops_before_write,
                "the worker cannot stop before a write",
            ),
        };
        (!is_met).then_some(why)
    }
}
