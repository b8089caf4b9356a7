//! Waits for the evidence that a service works: that a majority grants a lock during a fault, and
//! that every server serves again afterwards.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use fencepost_history::names;
use fencepost_testbed::record::events;
use futures_util::future::join_all;
use tokio::sync::SetOnce;
use tokio::time::{sleep, timeout};

use super::clients::Attempt;
use super::monitor;
use super::roles::{KEEPER, Lease, RIVAL};
use super::shared::SharedCase;
use crate::lock::SLACK;
use crate::workers::now;
use crate::workers::proof::Stop;

/// The shortest pause between two attempts to get a lock. They overlap, because one may hang at an
/// old leader.
const INTERVAL: Duration = Duration::from_millis(100);
/// The most locks that one wait keeps for the audit.
const KEPT: usize = 6;

#[derive(PartialEq, Eq)]
pub(super) enum NoGrant {
    NotServed,
    /// No client was free to try.
    NotTried,
}

/// What the attempts of one wait for a grant share.
#[derive(Default)]
struct Wait {
    granted: SetOnce<Instant>,
    /// How many attempts found a free client.
    tries: AtomicUsize,
    kept: AtomicUsize,
}

/// How long the service may take to replace a server.
pub(super) fn failover_limit(case: &SharedCase) -> Duration {
    let measured = case.servers.failover;
    measured.map_or(case.lock.lease, |time| 2 * time + 3 * SLACK)
}

/// How long the servers may take from now until they all serve again.
pub(super) fn recovery_limit(case: &SharedCase) -> Duration {
    case.servers.recovery + case.faults.lock().backoff(now())
}

/// Tries new locks through these workers in turn, and returns when the first was granted. Long
/// leases are kept for the audit, because a new leader's first writes are the likeliest to be
/// lost.
pub(super) async fn await_grant(
    case: &Arc<SharedCase>,
    workers: &[usize],
    lease: Lease,
    within: Duration,
) -> Result<Instant, NoGrant> {
    let began = now();
    let wait = Arc::new(Wait::default());

    // A server that recovers is given time to respond, so that it gets few writes.
    let shortest = if lease == Lease::Long {
        INTERVAL
    } else {
        3 * INTERVAL
    };
    let attempts = async {
        for worker in workers.iter().copied().cycle() {
            case.spawn(try_for_grant(case.clone(), worker, lease, wait.clone()));
            sleep((began.elapsed() / 8).clamp(shortest, SLACK)).await;
        }
    };

    tokio::select! {
        at = wait.granted.wait() => Ok(*at),
        _ = timeout(within, attempts) => match wait.tries.load(Ordering::Relaxed) {
            0 => Err(NoGrant::NotTried),
            _ => Err(NoGrant::NotServed),
        }
    }
}

async fn try_for_grant(case: Arc<SharedCase>, worker: usize, lease: Lease, wait: Arc<Wait>) {
    for lease in [lease, Lease::Ordinary] {
        wait.tries.fetch_add(1, Ordering::Relaxed);
        match case.take(worker, "held", lease).await {
            Attempt::Granted(held) => {
                let _ = wait.granted.set(now());
                if lease == Lease::Long && wait.kept.fetch_add(1, Ordering::Relaxed) < KEPT {
                    case.locks.lock().held.push(held);
                } else {
                    case.clients.release(&held).await;
                }
                return;
            }
            Attempt::Refused | Attempt::Failed => return,
            Attempt::Skipped => wait.tries.fetch_sub(1, Ordering::Relaxed),
        };
    }
}

/// Waits until the healthy replicas have a leader and grant a lock, and returns when they did.
pub(super) async fn await_majority(case: &Arc<SharedCase>, within: Duration) -> Option<Instant> {
    let end = now() + within;
    let left = || end.saturating_duration_since(now());

    // Otherwise the grant could come from the faulted server.
    if case.servers.has_leader && !case.serves_anywhere() {
        monitor::await_leader(case, left()).await?;
    }

    let mut workers = case.served_workers();
    for worker in workers.iter_mut().filter(|worker| **worker == RIVAL) {
        *worker = KEEPER;
    }
    let lease = if case.roles.clients > 1 {
        Lease::Long
    } else {
        Lease::Ordinary
    };
    await_grant(case, &workers, lease, left()).await.ok()
}

/// Waits until every server passes the system's readiness checks and serves its clients, and
/// returns when the first lock was granted. A server that does not is recorded as overdue.
pub(super) async fn await_recovery(case: &Arc<SharedCase>) -> Result<Instant, Stop> {
    let limit = recovery_limit(case);
    let workers = case.steady_workers();
    let each = workers.chunks(1);
    let grants = join_all(each.map(|worker| await_grant(case, worker, Lease::Ordinary, limit)));
    let (grants, ready) = tokio::join!(grants, await_readiness(case, limit));

    let last_hit = case.faults.lock().last_hit.first().copied().unwrap_or(0);
    let seconds = limit.as_secs();
    for (worker, grant) in workers.iter().zip(&grants) {
        let (node, what) = match (grant, case.roles.node_of(*worker)) {
            (Ok(_), _) => continue,
            (Err(NoGrant::NotTried), _) => {
                return Err(Stop::Missing("no client was free to try a lock".into()));
            }
            (Err(NoGrant::NotServed), Some(node)) => (node, "granted no lock"),
            (Err(NoGrant::NotServed), None) => {
                (last_hit, "had a fault, and no server granted a lock")
            }
        };

        let since = if case.faults.lock().active.is_empty() {
            "the faults had ended"
        } else {
            "a majority had returned"
        };
        let what = format!("{what} within {seconds} s after {since}");
        return Err(give_up_on(case, node, what));
    }
    if let Err(why) = ready {
        let what = format!("had a fault, after which {why}");
        return Err(give_up_on(case, last_hit, what));
    }

    let mut faults = case.faults.lock();
    faults.is_unavailable = false;
    faults.changed_at = Some(now());
    Ok(grants.into_iter().flatten().min().unwrap_or_else(now))
}

/// Waits until the system's readiness checks pass. They are skipped during a fault and with an
/// unreliable server, because they ask every server.
async fn await_readiness(case: &SharedCase, limit: Duration) -> Result<(), String> {
    let is_whole = {
        let faults = case.faults.lock();
        faults.active.is_empty() && faults.unreliable.is_none()
    };
    let Some(system) = case.cluster.service.as_ref().filter(|_| is_whole) else {
        return Ok(());
    };

    let joined = system.join(&case.cluster.host, limit).await;
    // If a server has exited, the monitor is about to record that.
    if joined.is_err() && case.crashed_node().is_some() {
        case.crash.wait().await;
    }
    joined.map(drop).map_err(|e| e.to_string())
}

pub(super) fn give_up_on(case: &SharedCase, node: usize, what: String) -> Stop {
    if !case.crash.initialized() {
        let ended = case.env.ended(node, format!("{}{what}", names::OVERDUE));
        case.clients.record(events::node_exit(&ended));
    }
    Stop::Stuck(format!("server {node} {what}"))
}
