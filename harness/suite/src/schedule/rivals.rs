//! Starts and shares the worker processes of B and C, the clients that compete with the client
//! under test. No fault hits these processes, so several cases use them at once, each with its own
//! clients.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;

use crate::cases::{Actor, Lock};
use crate::driver::{ClientCase, Cluster, Process, Worker, WorkerSpec};

/// How many cases share one pair of rival processes at a time. Clients are reused only after a case
/// has passed, because other cases may leave them stuck in a call.
const CASES: u32 = 16;

/// The clients that one case uses in the two shared rival processes.
#[derive(Clone)]
pub(super) struct Seats {
    workers: [Arc<Worker>; 2],
    first_client: u32,
    clients: u32,
    /// The value of `Rivals::generation` when these processes started. Retiring increments it.
    generation: u32,
}

impl Seats {
    /// Assigns these clients to the driver's rivals, except those that have their own process.
    pub(super) fn assign(&self, driver: &mut ClientCase) {
        use Actor::{B, B2, C, C2};
        for (actors, worker) in [[B, B2], [C, C2]].iter().zip(&self.workers) {
            if driver.recorder.process(actors[0]).is_none() {
                let actors = &actors[..self.clients as usize];
                driver
                    .recorder
                    .seat(actors, worker.clone(), self.first_client, driver.lock.ttl);
            }
        }
    }
}

pub(super) struct Rivals {
    logs: PathBuf,
    /// The rival clients that were assigned last. The next case gets the clients that follow them.
    last: Mutex<Option<Seats>>,
    /// Rival clients that can be reused, because their cases have passed.
    vacant: parking_lot::Mutex<Vec<Seats>>,
    generation: AtomicU32,
}

impl Rivals {
    pub(super) fn new(logs: PathBuf) -> Rivals {
        Rivals {
            logs,
            last: Mutex::default(),
            vacant: Default::default(),
            generation: AtomicU32::new(0),
        }
    }

    /// How late the newest rivals or their servers respond, or `None` while rivals are starting.
    pub(super) fn lag(&self) -> Option<Duration> {
        let last = self.last.try_lock().ok()?;
        let workers = last.iter().flat_map(|seats| &seats.workers);
        let lags = workers.filter(|w| w.is_running());
        let lags = lags.map(|w| w.lag().max(w.proxy().capture().server_lag()));
        Some(lags.max().unwrap_or_default())
    }

    /// Stops reusing the current processes, so that the next case starts new ones.
    pub(super) async fn retire(&self) {
        *self.last.lock().await = None;
        self.generation.fetch_add(1, Ordering::Relaxed);
        self.vacant.lock().clear();
    }

    /// Offers the seats to a later case. Retired processes end with their last case instead.
    pub(super) fn vacate(&self, seats: Seats) {
        if seats.generation == self.generation.load(Ordering::Relaxed) {
            self.vacant.lock().push(seats);
        }
    }

    fn vacant_seats(&self) -> Option<Seats> {
        let mut vacant = self.vacant.lock();
        vacant.retain(|seats| seats.workers.iter().all(|w| w.can_serve_again()));
        vacant.pop()
    }

    pub(super) async fn seats(&self, cluster: &Cluster, lock: &Lock) -> Result<Seats, String> {
        if let Some(seats) = self.vacant_seats() {
            return Ok(seats);
        }
        let clients = lock.clients.min(2);
        let capacity = lock.clients.min(CASES * clients);
        let mut last = self.last.lock().await;
        if let Some(seats) = last.as_mut()
            && seats.first_client + 2 * clients <= capacity
            && seats.workers.iter().all(|worker| worker.can_serve_again())
        {
            seats.first_client += clients;
            return Ok(seats.clone());
        }
        let start = |rival: Actor| {
            cluster.start_worker(WorkerSpec {
                number: rival.worker(),
                clients: capacity,
                ttl: lock.ttl,
                timeout: lock.timeout(),
                log: self.logs.join(format!("rival-{rival}.log")),
                ..WorkerSpec::default()
            })
        };
        let ((b, _), (c, _)) = tokio::try_join!(start(Actor::B), start(Actor::C))?;
        let seats = Seats {
            workers: [b, c],
            first_client: 0,
            clients,
            generation: self.generation.load(Ordering::Relaxed),
        };
        Ok(last.insert(seats).clone())
    }
}
