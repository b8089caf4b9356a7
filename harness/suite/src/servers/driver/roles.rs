//! Starts the worker processes of a server case, and assigns their parts.
//!
//! | worker | part |
//! |---|---|
//! | A | holds and renews locks |
//! | B | tries the locks of others, waits, and renews late |
//! | C | holds and releases locks with a long lease |
//! | D, E, F, … | each reaches only one server, and does all of the above through it |
//! | the next | is the visitor, whose requests are sometimes late, and which is killed last |
//! | the rest | take locks, and are killed |

use std::path::Path;
use std::time::Duration;

use fencepost_systems::system::Params;
use futures_util::future::try_join_all;
use serde_json::json;

use crate::lock::{Actor, Lock, SLACK};
use crate::servers::cases::{Routing, Servers};
use crate::workers::recorder::Recorder;
use crate::workers::{Cluster, PING, WorkerSpec};

pub(super) const HOLDER: usize = 0;
pub(super) const RIVAL: usize = 1;
pub(super) const KEEPER: usize = 2;

/// The long lease outlasts a case, and every built-in service grants it.
const LONG_LEASE: Duration = Duration::from_secs(120);
/// How many clients request the long lease in a worker that can reach only one server.
const LONG_CLIENTS: u32 = 12;

/// Which lease a client requests. A client never switches to the other lease, because its session
/// may outlive a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lease {
    Ordinary,
    Long,
}

pub(super) struct WorkerRoles {
    /// Pairs of a node and the worker that can reach only that node.
    pub pinned: Vec<(usize, usize)>,
    first_doomed: usize,
    workers: usize,
    /// The most clients that one worker can run.
    pub clients: u32,
    ordinary: Option<Duration>,
    long: Option<Duration>,
    /// Whether one worker process can reliably request both the ordinary and the long lease.
    pub mixes_leases: bool,
}

impl WorkerRoles {
    pub(super) fn new(
        lock: &Lock,
        servers: &Servers,
        cluster: &Cluster,
        doomed: usize,
    ) -> WorkerRoles {
        let is_pinned = servers.routing != Routing::Unpinned;
        let nodes = servers.replicas.iter().copied().filter(|_| is_pinned);
        let pinned: Vec<(usize, usize)> = nodes.zip(KEEPER + 1..).collect();
        let first_doomed = KEEPER + 2 + pinned.len();

        let clients = lock.clients.min(Actor::CLIENTS);
        let is_truthful = lock.shows_lease || !cluster.foreign_worker;

        // Such a lock is safe only if its holder notices a lost session within the lock-delay.
        let relies_on_delay = servers.has_health_checks
            && Duration::from_millis(lock.facts.lock_delay_ms) > lock.lease;
        let long = |ttl: Duration| {
            if lock.has_fixed_lease || relies_on_delay {
                ttl
            } else {
                ttl.max(LONG_LEASE)
            }
        };

        WorkerRoles {
            pinned,
            first_doomed,
            workers: first_doomed + doomed,
            clients,
            ordinary: lock.ttl,
            long: lock.ttl.map(long),
            mixes_leases: is_truthful && clients == Actor::CLIENTS,
        }
    }

    pub(super) fn workers(&self) -> usize {
        self.workers
    }

    pub(super) fn visitor(&self) -> usize {
        self.first_doomed - 1
    }

    pub(super) fn doomed(&self, nth: usize) -> usize {
        self.first_doomed + nth
    }

    pub(super) fn node_of(&self, worker: usize) -> Option<usize> {
        let pinned = self.pinned.iter().find(|(_, own)| *own == worker);
        pinned.map(|(node, _)| *node)
    }

    /// The TTL that `worker` requests when `lease` is wanted. Some workers use only one length.
    pub(super) fn ttl(&self, worker: usize, lease: Lease) -> Option<Duration> {
        let has_both = self.mixes_leases && self.node_of(worker).is_some();
        if worker == KEEPER || (has_both && lease == Lease::Long) {
            self.long
        } else {
            self.ordinary
        }
    }

    /// Starts every worker, and adds its clients to `recorder`. Logs go to the folder `dir`.
    pub(super) async fn start(
        &self,
        recorder: &mut Recorder,
        lock: &Lock,
        cluster: &Cluster,
        dir: &Path,
    ) -> Result<(), String> {
        let specs = (0..self.workers).map(|worker| self.spec(worker, lock, dir));
        let started = try_join_all(specs.map(|spec| cluster.start_worker(spec))).await?;

        for (worker, (process, _)) in started.into_iter().enumerate() {
            let actors: Vec<Actor> = Actor::all_of(worker)
                .take(self.clients_of(worker))
                .collect();
            recorder.seat(&actors, process, 0, self.ttl(worker, Lease::Ordinary));

            let long = actors.rchunks(LONG_CLIENTS as usize).next();
            recorder.request_lease(long.unwrap_or_default(), self.ttl(worker, Lease::Long));
        }
        Ok(())
    }

    /// How many clients `worker` runs. Each may hold a connection, so it gets only what it needs.
    fn clients_of(&self, worker: usize) -> usize {
        let needed = match worker {
            HOLDER => 16,
            _ if worker == self.visitor() => 6,
            _ if worker >= self.first_doomed => 2,
            _ => Actor::CLIENTS,
        };
        needed.min(self.clients) as usize
    }

    /// A ping bounds the time of a worker's next renewal from below, so the workers that renew
    /// ordinary leases get the most. Pings are a large part of a case's processor time.
    fn ping_interval(&self, worker: usize, lock: &Lock) -> Duration {
        let renews = worker == HOLDER || self.node_of(worker).is_some();
        let pings_per_lease = if renews { 20 } else { 5 };
        (lock.lease / pings_per_lease).clamp(PING, SLACK)
    }

    fn spec(&self, worker: usize, lock: &Lock, dir: &Path) -> WorkerSpec {
        let mut params = Params::new();
        if worker == RIVAL && renews_on_request(lock) {
            // The case times these renewals, so the worker must neither renew nor give up.
            params.insert("watchdog".into(), false.into());
            params.insert("margin_ms".into(), json!(-(LONG_LEASE.as_millis() as i64)));
        }

        let others = self.pinned.iter().filter(|(_, own)| *own != worker);
        let closed = others.map(|(node, _)| *node);
        WorkerSpec {
            number: worker,
            clients: self.clients_of(worker) as u32,
            ttl: self.ttl(worker, Lease::Ordinary),
            // A renewal that hangs at a faulted server must leave time for another.
            timeout: match worker {
                HOLDER => (lock.lease / 4).max(10 * lock.latency),
                _ => lock.timeout(),
            },
            ping_interval: Some(self.ping_interval(worker, lock)),
            log: dir.join(format!("logs/worker-{worker}.log")),
            params,
            closed_nodes: closed.filter(|_| self.node_of(worker).is_some()).collect(),
            ..WorkerSpec::default()
        }
    }
}

pub(super) fn renews_on_request(lock: &Lock) -> bool {
    lock.renews && !lock.facts.self_renewing
}
