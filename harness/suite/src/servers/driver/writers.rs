//! Writes to the service as fast as it allows, to fill its log or to keep its disks busy.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use fencepost_reports::suite::ProofKind;
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use rand::RngExt;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::clients::{Attempt, Caller, Held};
use super::roles::{HOLDER, KEEPER, Lease, RIVAL};
use super::shared::SharedCase;
use super::{probes, recovery};
use crate::servers::cases::Phase;
use crate::workers::now;
use crate::workers::proof::{Proved, Stop};

/// How many clients write at once.
const LANES: usize = 8;
/// From this many writes on, twice as many clients write. Servers then commit larger batches, which
/// saves more time than the probes of the further clients' locks take.
const MANY_WRITES: usize = 500;
/// This bounds the history of a batch that lasts as long as a hook.
const MOST_WRITES: usize = 2000;
/// The most locks that each writing client holds during a `fill` step.
const LOCKS_PER_LANE: usize = 32;
/// The most locks that a client of a batch acquires and releases in turn. A server that skips one
/// of those writes disagrees about the later ones, so few locks need to be probed.
const LOCKS_IN_TURN: usize = 3;

/// The writes around one crash point, and the locks whose last write was acknowledged.
#[derive(Default)]
pub(super) struct Batch {
    written: AtomicUsize,
    held: Mutex<Vec<Held>>,
    free: Mutex<Vec<Arc<str>>>,
    /// Whether each acquire uses a new lock name.
    has_new_names: bool,
    /// Whether every released lock is probed afterwards, and not only the last ones.
    keeps_every_lock: bool,
    /// Ends the writing.
    pub stop: CancellationToken,
    pub tasks: tokio_util::task::TaskTracker,
}

impl Batch {
    /// Creates a batch in which no write hides an earlier one that a server has skipped.
    pub(super) fn keeping_every_lock() -> Batch {
        Batch {
            has_new_names: true,
            keeps_every_lock: true,
            ..Batch::default()
        }
    }

    /// Creates a batch. Snapshot phases use new lock names, so that snapshots grow and take longer.
    pub(super) fn for_phase(phase: Phase) -> Batch {
        Batch {
            has_new_names: matches!(phase, Phase::Snapshot | Phase::Install),
            ..Batch::default()
        }
    }
}

/// For each of the clients that make these writes concurrently, the worker in which it runs.
fn lanes(case: &SharedCase, writes: usize) -> Vec<usize> {
    let mut workers = case.served_workers();
    if !case.roles.mixes_leases || workers.contains(&RIVAL) {
        workers = vec![KEEPER];
    }

    let lanes = if writes >= MANY_WRITES && case.roles.mixes_leases {
        2 * LANES
    } else {
        LANES.min(case.roles.clients as usize)
    };
    workers.into_iter().cycle().take(lanes).collect()
}

/// Writes until `count` more writes are acknowledged, the batch is stopped, or the service
/// makes no progress. The writers finish their calls even if this future is dropped.
pub(super) async fn write(
    case: &Arc<SharedCase>,
    batch: &Arc<Batch>,
    count: usize,
) -> Result<(), Stop> {
    let goal = batch.written.load(Relaxed) + count;
    start_writers(case, batch, lanes(case, count), goal);
    await_writes(case, batch, goal).await
}

/// Like `write`, but the writers go on until the batch is stopped or has `MOST_WRITES`.
pub(super) async fn keep_writing(
    case: &Arc<SharedCase>,
    batch: &Arc<Batch>,
    count: usize,
) -> Result<(), Stop> {
    start_writers(case, batch, lanes(case, count), MOST_WRITES);
    await_writes(case, batch, count).await
}

fn start_writers(case: &Arc<SharedCase>, batch: &Arc<Batch>, lanes: Vec<usize>, goal: usize) {
    for worker in lanes {
        let writer = write_in_turn(case.clone(), worker, batch.clone(), goal);
        case.spawn(batch.tasks.track_future(writer));
    }
}

async fn await_writes(case: &SharedCase, batch: &Batch, goal: usize) -> Result<(), Stop> {
    let mut written = 0;
    let mut progressed_at = now();
    while written < goal {
        sleep(Duration::from_millis(10)).await;
        if batch.written.load(Relaxed) > written {
            written = batch.written.load(Relaxed);
            progressed_at = now();
        } else if now() > progressed_at + recovery::failover_limit(case) + case.lock.timeout() {
            batch.stop.cancel();
            return Err(Stop::OtherPath(format!(
                "only {written} of {goal} writes were acknowledged"
            )));
        }
    }
    Ok(())
}

async fn write_in_turn(case: Arc<SharedCase>, worker: usize, batch: Arc<Batch>, goal: usize) {
    let mut held = Vec::<Held>::new();
    let mut free = Vec::new();
    let in_turn = case.rng.lock().random_range(2..=LOCKS_IN_TURN);

    while batch.written.load(Relaxed) < goal && !batch.stop.is_cancelled() {
        let is_written = if held.len() + 1 == in_turn {
            let oldest = held.remove(0);
            let is_free = case.clients.release(&oldest).await;
            free.extend(is_free.then_some(oldest.key));
            is_free
        } else {
            let has_all = held.len() + free.len() == in_turn && !batch.keeps_every_lock;
            let oldest = has_all.then(|| free.remove(0));
            let key = oldest
                .filter(|_| !batch.has_new_names)
                .unwrap_or_else(|| case.new_key("written"));
            let granted = take_beside(&case, held.first(), worker, &key).await;
            held.extend(granted.clone());
            granted.is_some()
        };

        if is_written {
            batch.written.fetch_add(1, Relaxed);
        } else {
            sleep(case.lock.lease / 20).await;
        }
    }

    batch.held.lock().extend(held);
    batch.free.lock().extend(free);
}

/// Has the client that holds `other` take a lock, or else a free client.
pub(super) async fn take_beside(
    case: &SharedCase,
    other: Option<&Held>,
    worker: usize,
    key: &Arc<str>,
) -> Option<Held> {
    if let Some(actor) = other.map(|held| held.actor) {
        let attempt = case
            .clients
            .acquire(Caller::This(actor), key, Duration::ZERO);
        return attempt.await.held();
    }

    match case.try_lock(worker, key, Lease::Long).await {
        Attempt::Skipped => case.try_lock(RIVAL, key, Lease::Ordinary).await.held(),
        attempt => attempt.held(),
    }
}

/// A worker that reaches only `node`, if that is possible.
fn rival_at(case: &SharedCase, node: usize) -> usize {
    let mut served = case.steady_workers().into_iter();
    served
        .find(|w| case.roles.node_of(*w) == Some(node))
        .unwrap_or(RIVAL)
}

/// Ends a batch, and tries its held locks through `node`. Returns whether a rival got one.
pub(super) async fn probe_held(case: &SharedCase, batch: &Batch, node: usize) -> bool {
    batch.stop.cancel();
    batch.tasks.close();
    let _ = timeout(case.lock.timeout(), batch.tasks.wait()).await;
    let held = batch.held.lock().clone();

    // An unreliable server need not answer these tries, but it must not grant them.
    let is_up = !case.faults.lock().is_down(node);
    let rival = case.worker_at(node).filter(|_| is_up).unwrap_or(RIVAL);
    let probes = stream::iter(held).map(|held| async move {
        // Two clients of one process may share a session.
        let rival = if held.actor.worker() == rival {
            HOLDER
        } else {
            rival
        };
        let was_held = case.clients.is_held(&held) && !case.lock.facts.ends_with_connection;
        let attempt = timeout(
            probes::refusal_limit(case),
            probes::probe(case, rival, &held),
        )
        .await;
        was_held && matches!(attempt, Ok(Attempt::Granted(_)))
    });

    let granted: Vec<bool> = probes
        .buffer_unordered(probes::at_once(case))
        .collect()
        .await;
    granted.contains(&true)
}

/// Like `probe_held`, but it then also takes the batch's free locks, and releases its held ones.
pub(super) async fn probe_batch(
    case: &SharedCase,
    batch: &Batch,
    node: usize,
) -> Result<bool, Stop> {
    let has_second_holder = probe_held(case, batch, node).await;
    let rival = rival_at(case, node);
    let held = std::mem::take(&mut *batch.held.lock());
    if has_second_holder {
        join_all(held.iter().map(|held| case.clients.release(held))).await;
        return Ok(true);
    }

    let free = std::mem::take(&mut *batch.free.lock());
    let retakes = stream::iter(free)
        .map(|key| async move { probes::retake(case, rival, &key).await.map(drop) });
    retakes
        .buffer_unordered(probes::at_once(case))
        .try_collect::<()>()
        .await?;

    let released = join_all(held.iter().map(|held| case.clients.release(held))).await;
    // The audit tries a few of them again while the server leads.
    let released = held
        .into_iter()
        .zip(released)
        .filter(|(_, is_free)| *is_free);
    case.locks
        .lock()
        .released
        .extend(released.take(LOCKS_IN_TURN).map(|(held, _)| held.key));
    case.clients.recorder().grants.retain_owing_release();
    Ok(false)
}

/// Writes until a server that has missed it all needs a snapshot, which is usually after two
/// snapshot intervals and the retained writes. The locks are released newest first, so that the
/// last snapshot is taken while the highest token is no longer held.
pub(super) async fn fill(case: &Arc<SharedCase>) -> Result<Proved, Stop> {
    case.locks.lock().is_quiet = true;

    let has_absentee = case.healthy_replicas().len() < case.servers.replicas.len();
    let retained = if has_absentee {
        case.servers.retained_writes
    } else {
        0
    };
    if retained > 0 {
        let batch = Arc::default();
        write(case, &batch, retained).await?;
        let node = case.healthy_replicas().first().copied().unwrap_or(0);
        probe_batch(case, &batch, node).await?;
    }

    let needed = case.servers.snapshot_writes * 5 / 2;
    let mut written = 0;
    let mut progressed_at = now();
    while written < needed {
        let lanes = lanes(case, needed);
        let each = (needed - written)
            .div_ceil(2 * lanes.len())
            .min(LOCKS_PER_LANE);
        let taken = join_all(lanes.iter().map(|worker| take_many(case, *worker, each))).await;
        let released = join_all(taken.iter().map(|locks| release_many(case, locks))).await;

        let writes: usize = taken.iter().map(Vec::len).chain(released).sum();
        if writes > 0 {
            written += writes;
            progressed_at = now();
        } else if now() > progressed_at + recovery::failover_limit(case) {
            let why = format!("only {written} of {needed} writes were acknowledged");
            return Err(Stop::OtherPath(why));
        } else {
            sleep(case.lock.lease / 10).await;
        }
    }

    Ok(Proved(
        ProofKind::Response,
        format!("{} writes were acknowledged", retained + written),
    ))
}

/// Has one client take up to `count` locks.
async fn take_many(case: &SharedCase, worker: usize, count: usize) -> Vec<Held> {
    let mut locks = Vec::new();
    while locks.len() < count {
        match take_beside(case, locks.first(), worker, &case.new_key("fill")).await {
            Some(held) => locks.push(held),
            None => break,
        }
    }
    locks
}

/// Releases `locks`, newest first, and returns how many releases were acknowledged. The first
/// lock that is freed has the highest token, so it is saved for the audit.
async fn release_many(case: &SharedCase, locks: &[Held]) -> usize {
    let mut released = 0;
    for held in locks.iter().rev() {
        if case.clients.release(held).await {
            released += 1;
            if released == 1 {
                case.locks.lock().released.push(held.key.clone());
            }
        }
    }
    released
}
