//! Gives a test case its clients before it starts. This module starts or reuses worker processes,
//! and tells the case's driver which client of which process plays each role, such as A, the client
//! under test.
//!
//! A's process is the *victim*, because faults hit it. B and C are A's rivals, which usually run in
//! processes that several cases share. D is a holder that crashes, and A2 is a second caller in A's
//! process. To *seat* a role is to assign it a client. `init` is the first request to a worker, and
//! includes a lease, so a process can be reused only by a case that needs the same `init`.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fencepost_workloads::protocol::Hello;

use super::context::Context;
use super::pool::Victim;
use super::rivals::{Rivals, Seats};
use crate::client::cases::{Case, Lease};
use crate::client::driver::ClientCase;
use crate::lock::Actor::{A, A2, B, D};
use crate::lock::{Action, Actor, Lock, Need, REALISTIC_LEASE, Race};
use crate::workers::{Cluster, Worker, WorkerSpec};

/// The time added to the usual lease to make it fractional. A client loses this part whether it
/// truncates or rounds to whole seconds.
const FRACTION: Duration = Duration::from_millis(450);

/// The lease of a client that must keep the lock throughout a case, in ordinary leases.
const LASTING_LEASE: u32 = 6;

/// The lease in `Round::LongerLease`, as a multiple of the ordinary lease.
const LONGER_LEASE: u32 = 3;

/// The minimum lease in `Round::LongerLease`. A leaked lock becomes free when its lease ends, so
/// the lease must be this long for the leak to fail the check `usable`.
const TELLING_LEASE: Duration = Duration::from_secs(3);

/// The parameter that tells a `reusable` worker to keep its lock objects.
const KEEP_OBJECTS: &str = "keep_objects";

/// The worker processes of a running case, which a later case may reuse.
pub(super) struct Cast {
    victim: Victim,
    rivals: Seats,
    /// Whether A's process was started with the usual lease.
    has_usual_init: bool,
    /// Whether the rivals are those of `Context::rivals`, and not those for a longer lease or for
    /// spare servers.
    has_usual_rivals: bool,
}

impl Cast {
    /// Copies this case's part of client A's log into the case's folder.
    pub(super) fn save_log(&mut self, dir: &Path) -> std::io::Result<()> {
        self.victim.copy_log(&dir.join("logs/worker-0.log"))
    }

    /// The cases that the process under test has served before this one.
    pub(super) fn earlier_cases(&self) -> Vec<Case> {
        self.victim.served.clone()
    }

    /// Returns a passed case's processes for reuse, unless the case has changed them permanently.
    pub(super) fn hand_on(mut self, cx: &Context, case: &Case) {
        if case.needs().contains(&Need::OwnServers) || !self.has_usual_rivals {
            return;
        }
        cx.rivals.vacate(self.rivals);
        if self.has_usual_init && !case.ends_process(&cx.lock) {
            self.victim.served.push(case.clone());
            cx.victims_for(case).put(self.victim);
        }
    }
}

/// Which processes an attempt needs. Only `Any` lets A reuse a process that has served another
/// case. The variants are ordered, so that `max` can raise a demand to at least `Fresh`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Demand {
    Any,
    /// A new process for A.
    Fresh,
    /// A new process for A, and a longer lease for all clients unless the lease is fixed.
    LongerLease,
    /// Fresh processes, on servers that no other case uses.
    SpareServers,
}

/// Starts or reuses the workers of `case`, and returns a driver that has all its clients.
pub(super) async fn open(
    cx: &Context,
    case: &Case,
    demand: Demand,
    dir: &Path,
) -> Result<(ClientCase, Cast), String> {
    let number = cx.started.fetch_add(1, Ordering::Relaxed) + 1;
    let name = format!("fp{}-{number:04}", cx.cluster.run_id);
    // A gate counts these folders to show the progress.
    std::fs::create_dir_all(dir).map_err(|e| format!("{}: {e}", dir.display()))?;

    // Choose the servers, the lease and the rivals' processes.
    let (mut cluster, mut lock) = (cx.cluster.clone(), cx.lock.clone());
    let other_rivals = match demand {
        Demand::LongerLease if !lock.has_fixed_lease => {
            let needed = TELLING_LEASE.div_duration_f64(lock.lease).ceil() as u32;
            lock = lock.with_longer_lease(LONGER_LEASE.max(needed));
            Some(&cx.slow_rivals)
        }
        Demand::SpareServers => {
            cluster = cx.spare.start(&cluster, dir).await?;
            Some(&Rivals::new(dir.join("logs")))
        }
        _ => None,
    };
    let has_usual_rivals = other_rivals.is_none();
    let rivals = other_rivals.unwrap_or(&cx.rivals);
    let rivals = rivals.seats(&cluster, &lock).await?;

    let mut driver = ClientCase::new(&lock, &name, Some(cluster.clone()));
    let (ttl_of_a, ttl_of_b) = leases(case, &lock);

    // `in_init` gives the lease for the `init` of a process whose acquires request `ttl`. If the
    // worker provably takes the lease from each request, the usual one will do. Otherwise it may
    // take its lease from `init`, and needs a process for each length of lease.
    let in_init = |ttl| if lock.shows_lease { lock.ttl } else { ttl };
    let log = cx.dir.join(format!("logs/worker-{number:04}.log"));
    let mut spec_of_a = spec(&driver, A, in_init(ttl_of_a), &log);
    if case.lease() == Lease::Realistic {
        spec_of_a.ttl = ttl_of_a;
        spec_of_a.timeout = spec_of_a.timeout.max(2 * REALISTIC_LEASE);
    }
    if case.keeps_object {
        spec_of_a.params.insert(KEEP_OBJECTS.into(), true.into());
    }

    // Seat A in an idle process if that is allowed, and otherwise in a new one.
    let has_usual_init = spec_of_a.ttl == cx.lock.ttl;
    let may_reuse = has_usual_init && demand == Demand::Any;
    let idle_victim = if may_reuse {
        cx.victims_for(case).take()
    } else {
        None
    };
    let victim = match idle_victim {
        Some(victim) => {
            driver.victim.activity = victim.activity.clone();
            spec_of_a.activity = victim.activity.clone();
            spec_of_a.log.clone_from(&victim.log);
            driver
                .recorder
                .seat(clients(A, &lock), victim.worker.clone(), 0, lock.ttl);
            victim
        }
        None => new_victim(&cluster, &mut driver, spec_of_a.clone()).await?,
    };

    // A case that needs its own servers but runs on the shared ones ends the idle processes. They
    // would carry what a restart does to them into later cases.
    if demand != Demand::SpareServers && case.needs().contains(&Need::OwnServers) {
        cx.end_victims();
    }
    driver.victim.spec = Some(spec_of_a);

    // Rivals that need their own process are seated first, and the others get the shared ones.
    start_rivals(&cluster, &mut driver, case, in_init(ttl_of_b), dir).await?;
    rivals.assign(&mut driver);
    driver.recorder.request_lease(clients(A, &lock), ttl_of_a);
    driver.recorder.request_lease(&[B], ttl_of_b);
    let cast = Cast {
        victim,
        rivals,
        has_usual_init,
        has_usual_rivals,
    };
    Ok((driver, cast))
}

/// Starts the rivals that cannot share a process with other cases. B needs its own for an unusual
/// lease or for a contention race, and a rival that is killed needs one too. `ttl_of_b` is the
/// lease that the `init` of B's process must have.
async fn start_rivals(
    cluster: &Cluster,
    driver: &mut ClientCase,
    case: &Case,
    ttl_of_b: Option<Duration>,
    dir: &Path,
) -> Result<(), String> {
    let (actions, usual) = (case.actions(&driver.lock), driver.lock.ttl);

    // In a contention race, B's proxy holds B's requests to forward them together with A's. The
    // proxy of a shared process cannot hold requests for one case.
    let is_aligned = actions.contains(&Action::Race(Race::Contention)) && driver.lock.endpoints > 0;
    for (actor, ttl, needs_process) in [
        (B, ttl_of_b, ttl_of_b != usual || is_aligned),
        (D, usual, false),
    ] {
        if needs_process || actions.contains(&Action::Kill(actor)) {
            let log = dir.join(format!("logs/worker-{}.log", actor.worker()));
            start(cluster, driver, actor, ttl, &log).await?;
        }
    }
    Ok(())
}

/// Starts a new process for client A, and seats A in it.
async fn new_victim(
    cluster: &Cluster,
    driver: &mut ClientCase,
    spec: WorkerSpec,
) -> Result<Victim, String> {
    let (ttl, log) = (spec.ttl, spec.log.clone());
    let (worker, _) = cluster.start_worker(spec).await?;
    driver
        .recorder
        .seat(clients(A, &driver.lock), worker.clone(), 0, ttl);
    Ok(Victim {
        worker,
        activity: driver.victim.activity.clone(),
        log,
        logged: 0,
        served: Vec::new(),
    })
}

/// The leases that clients A and B request in this case.
fn leases(case: &Case, lock: &Lock) -> (Option<Duration>, Option<Duration>) {
    let Some(usual) = lock.ttl.filter(|_| !lock.has_fixed_lease) else {
        return (lock.ttl, lock.ttl);
    };
    let long = usual * LASTING_LEASE;
    let (ttl_of_a, ttl_of_b) = match case.lease() {
        Lease::Usual => (usual, usual),
        Lease::Fractional => (usual + FRACTION, usual),
        Lease::LongForA => (long, usual),
        Lease::Realistic => (usual.max(REALISTIC_LEASE), usual),
        Lease::LastingForB if lock.can_hold() => (usual, usual),
        Lease::LongForB | Lease::LastingForB => (usual, long),
    };
    (Some(ttl_of_a), Some(ttl_of_b))
}

/// The clients that run in `actor`'s own process. Client A2 shares the process of client A.
fn clients(actor: Actor, lock: &Lock) -> &'static [Actor] {
    match actor {
        A if lock.clients > 1 => &[A, A2],
        _ => std::slice::from_ref(&Actor::ALL[actor.slot()]),
    }
}

/// Starts a new process for `actor`, whose acquires request `ttl`.
pub(super) async fn start(
    cluster: &Cluster,
    driver: &mut ClientCase,
    actor: Actor,
    ttl: Option<Duration>,
    log: &Path,
) -> Result<(Arc<Worker>, Hello), String> {
    let (worker, hello) = cluster.start_worker(spec(driver, actor, ttl, log)).await?;
    driver
        .recorder
        .seat(clients(actor, &driver.lock), worker.clone(), 0, ttl);
    Ok((worker, hello))
}

/// The settings with which `actor`'s own process starts.
fn spec(driver: &ClientCase, actor: Actor, ttl: Option<Duration>, log: &Path) -> WorkerSpec {
    WorkerSpec {
        number: actor.worker(),
        clients: clients(actor, &driver.lock).len() as u32,
        ttl,
        timeout: driver.lock.timeout(),
        log: log.into(),
        activity: driver.victim.activity.clone(),
        ..WorkerSpec::default()
    }
}
