//! Starts and shares the worker processes of B and C, the rivals that compete with the client under
//! test. No fault hits these processes, so several cases use them at once, each with its own
//! clients.
//!
//! A worker process runs numbered clients. The *seats* of a case are the client numbers that it
//! uses in both processes. For example, the second case gets clients 2 and 3. In B's process they
//! play B and its second caller B2, and in C's process they play C and C2.
//!
//! Seats are reused only after their case has passed, because any other case may leave a client
//! stuck in a call. If no seats are left, a new pair of processes starts.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;

use crate::client::driver::ClientCase;
use crate::lock::{Actor, Lock};
use crate::workers::{Cluster, Process, Worker, WorkerSpec};

/// The maximum number of cases that share one pair of rival processes at a time.
const CASES_PER_PROCESS: u32 = 16;

/// The clients that one case uses in the two shared rival processes.
#[derive(Clone)]
pub(crate) struct Seats {
    /// The processes of B and C, in that order.
    workers: [Arc<Worker>; 2],
    /// The number of the case's first client, which is the same in both processes.
    first_client: u32,
    /// How many consecutive clients the case has in each process: 2, or 1 if the worker supports
    /// only one client.
    clients_per_case: u32,
    /// The value of `Rivals::generation` when these processes started. Retiring increments it.
    generation: u32,
}

impl Seats {
    /// Assigns these clients to the driver's rivals, except those that have their own process.
    pub(crate) fn assign(&self, driver: &mut ClientCase) {
        use Actor::{B, B2, C, C2};
        for (actors, worker) in [[B, B2], [C, C2]].iter().zip(&self.workers) {
            if driver.recorder.process(actors[0]).is_none() {
                let actors = &actors[..self.clients_per_case as usize];
                driver
                    .recorder
                    .seat(actors, worker.clone(), self.first_client, driver.lock.ttl);
            }
        }
    }
}

/// Hands out the seats in the shared rival processes, and starts those processes on demand.
pub(crate) struct Rivals {
    /// The folder for the processes' log files.
    logs: PathBuf,
    /// The rival clients that were assigned last. The next case gets the clients that follow them.
    last: Mutex<Option<Seats>>,
    /// Rival clients that can be reused, because their cases have passed.
    vacant: parking_lot::Mutex<Vec<Seats>>,
    /// How many times the processes have been retired.
    generation: AtomicU32,
}

impl Rivals {
    pub(crate) fn new(logs: PathBuf) -> Rivals {
        Rivals {
            logs,
            last: Mutex::default(),
            vacant: Default::default(),
            generation: AtomicU32::new(0),
        }
    }

    /// How late the newest rivals or their servers respond, or `None` while rivals are starting.
    pub(crate) fn lag(&self) -> Option<Duration> {
        let last = self.last.try_lock().ok()?;
        let workers = last.iter().flat_map(|seats| &seats.workers);
        let lags = workers.filter(|w| w.is_running());
        let lags = lags.map(|w| w.lag().max(w.proxy().capture().server_lag()));
        Some(lags.max().unwrap_or_default())
    }

    /// Stops reusing the current processes, so that the next case starts new ones.
    pub(crate) async fn retire(&self) {
        *self.last.lock().await = None;
        self.generation.fetch_add(1, Ordering::Relaxed);
        self.vacant.lock().clear();
    }

    /// Offers the seats to a later case. Retired processes end with their last case instead.
    pub(crate) fn vacate(&self, seats: Seats) {
        if seats.generation == self.generation.load(Ordering::Relaxed) {
            self.vacant.lock().push(seats);
        }
    }

    /// Takes the seats of a case that has passed, if their processes can still serve a case.
    fn vacant_seats(&self) -> Option<Seats> {
        let mut vacant = self.vacant.lock();
        vacant.retain(|seats| seats.workers.iter().all(|w| w.can_serve_again()));
        vacant.pop()
    }

    /// Returns the seats for one case. It prefers vacant seats, then unused clients of the newest
    /// processes, and otherwise starts a new pair of processes.
    pub(crate) async fn seats(&self, cluster: &Cluster, lock: &Lock) -> Result<Seats, String> {
        if let Some(seats) = self.vacant_seats() {
            return Ok(seats);
        }

        // A case uses two clients of each process, such as B and B2, if the worker supports that.
        let supported_clients = lock.clients;
        let clients_per_case = supported_clients.min(2);
        let clients_per_process = supported_clients.min(CASES_PER_PROCESS * clients_per_case);

        // The next seats follow the last ones, if they fit. For example, after clients 2 and 3 come
        // clients 4 and 5, which need a process with at least 6 clients.
        let mut last = self.last.lock().await;
        if let Some(seats) = last.as_mut() {
            let next_client = seats.first_client + clients_per_case;
            let has_room = next_client + clients_per_case <= clients_per_process;
            if has_room && seats.workers.iter().all(|worker| worker.can_serve_again()) {
                seats.first_client = next_client;
                return Ok(seats.clone());
            }
        }

        // `last` stays locked while the processes start, so that other cases wait and share them.
        let start = |rival: Actor| {
            cluster.start_worker(WorkerSpec {
                number: rival.worker(),
                clients: clients_per_process,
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
            clients_per_case,
            generation: self.generation.load(Ordering::Relaxed),
        };
        Ok(last.insert(seats).clone())
    }
}
