//! What the lock under test offers, and which cases therefore apply to it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use fencepost_history::{Baseline, Mode};
use fencepost_reports::suite::Frame;
use fencepost_workloads::protocol::{BEFORE_STORE_WRITE, Hello};
use tokio::sync::SetOnce;

use crate::system::Facts;
use crate::system::promises::merged;

/// The name under which `--system` accepts a lock without a server.
pub(crate) const NO_SYSTEM: &str = "none";

/// The lease that is requested unless the service needs a longer one. A case lasts a few leases.
const DEFAULT_TTL: Duration = Duration::from_secs(1);

/// Something without which a case does not apply to a lock.
#[derive(Clone, Copy, Debug)]
pub(super) enum Need {
    Lease,
    Renewal,
    RenewalOnRequest,
    Server,
    ThreeServers,
    NoServer,
    OwnServers,
    Quorum,
    Reentrant,
    Mode(Mode),
    Cancellation,
    TwoClients,
}

/// What is measured beside the first cases.
#[derive(Debug, Default)]
pub(super) struct Measured {
    pub baseline: SetOnce<Baseline>,
    /// How long a crashed holder's lease really lasts, if it ends.
    pub expiry: SetOnce<Option<Duration>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Lock {
    pub facts: Facts,
    pub fence_declared: bool,
    /// The lease that acquires request, if the lock has one.
    pub ttl: Option<Duration>,
    /// The lease that it grants. Every wait in a case is a multiple of this, so a lock without a
    /// lease has one too.
    pub lease: Duration,
    pub renews: bool,
    pub endpoints: usize,
    /// How many clients a worker can carry.
    pub clients: u32,
    pub stops_before_write: bool,
    /// The facts without the modes of the service that a user's worker has not promised itself.
    pub promised: Facts,
    pub synchronised_clocks: bool,
    pub owns_servers: bool,
    pub uses_quorum: bool,
    /// The frames of the client that send every request.
    pub helpers: Vec<Frame>,
    pub measured: Arc<Measured>,
    /// Set once an attempt just after a holder's death has been granted. All cases share it.
    pub grants_early_attempts: Arc<AtomicBool>,
}

impl Lock {
    /// What is known from the service alone.
    pub(super) fn of_service(facts: Facts, endpoints: usize, ttl: Option<Duration>) -> Lock {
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

    /// With what the worker declares.
    pub(super) fn declared(&self, hello: &Hello, ttl: Option<Duration>) -> Lock {
        let facts = merged(&self.facts, &[&hello.promises]);
        Lock {
            fence_declared: hello.promises.fence == Some(true),
            clients: hello.clients,
            stops_before_write: hello.points.iter().any(|p| **p == *BEFORE_STORE_WRITE),
            ..Lock::of_service(facts, self.endpoints, ttl)
        }
    }

    /// The timeout that clients are given for one call. It outlasts a delay past the lease and the
    /// lock-delay.
    pub(super) fn timeout(&self) -> Duration {
        (self.lease + Duration::from_millis(self.facts.lock_delay_ms)) * 2
    }

    /// How long a holder's lock may stay taken after its last renewal.
    pub(super) fn expiry(&self) -> Duration {
        self.lease + Duration::from_millis(self.facts.lock_delay_ms + self.facts.granularity_ms)
    }

    /// Why the lock does not meet `need`, if it does not.
    pub(super) fn lacks(&self, need: Need) -> Option<&'static str> {
        let facts = &self.facts;
        let (is_met, why) = match need {
            Need::Lease | Need::Renewal if !facts.lease => (false, "the lock has no lease"),
            Need::Lease => return None,
            Need::Renewal => (self.renews, "the lock does not renew its lease"),
            Need::RenewalOnRequest => (!facts.self_renewing, "the library renews by itself"),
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
        };
        (!is_met).then_some(why)
    }
}
