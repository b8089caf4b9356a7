//! Keeps three workers contending for a lock throughout a server case.
//!
//! A [walk](crate::servers::cases::walk) is a random list of moves on a new lock, such as
//! `A.acquire+B.wait+A.release`. One walk follows another, while the faults come and go. The seed
//! also chooses the workers, the pauses between the moves, which requests are late, and which locks
//! stay held for the audit.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::clients::{Attempt, Caller, Held};
use super::roles::{HOLDER, KEEPER, Lease};
use super::shared::SharedCase;
use super::{bursts, shared, visitor};
use crate::lock::{Actor, Move, Verb};
use crate::servers::cases::walk;

/// How long a waiter waits. It is short, so that many waits end during one case.
const WAIT: Duration = Duration::from_millis(600);
/// How many of the locks of one task's walks stay held.
const KEPT: usize = 3;

/// The real state of one walk, which a fault can make differ from the model's.
struct Walk {
    key: Arc<str>,
    /// The last acquire of each worker, unless that worker has released the lock since.
    acquires: HashMap<usize, AbortOnDropHandle<Attempt>>,
    /// Whether every call has had a definite outcome.
    is_certain: bool,
}

impl Walk {
    /// Waits for the last acquire of a worker, and returns its grant.
    async fn grant_of(&mut self, worker: usize) -> Option<Held> {
        let attempt = self.acquires.remove(&worker)?.await.ok()?;
        self.is_certain &= !matches!(attempt, Attempt::Failed);
        attempt.held()
    }
}

/// Starts two series of walks. In one, client A is the visitor, whose requests can be late. In the
/// other, it is an ordinary worker, so that the walks go on while the visitor is silent.
pub(super) fn start_walks(case: &Arc<SharedCase>) {
    // A worker with few clients needs them all for the locks that it holds, renews and tries.
    if case.roles.clients < Actor::CLIENTS {
        return;
    }
    for first in [case.roles.visitor(), KEEPER] {
        let rng = ChaCha8Rng::from_rng(&mut *case.rng.lock());
        case.spawn_load(keep_walking(case.clone(), first, rng));
    }
}

/// Plays walks whenever no audit is under way. The worker `first` plays the model's client A.
async fn keep_walking(case: Arc<SharedCase>, first: usize, mut rng: ChaCha8Rng) {
    let mut kept = Vec::<Held>::new();
    loop {
        shared::until(&case, |locks| !locks.has_audit_begun).await;

        // Make room for the lock that this walk may leave held.
        if kept.len() >= KEPT {
            let held = kept.swap_remove(rng.random_range(0..kept.len()));
            case.locks.lock().held.retain(|other| other.key != held.key);
            case.locks.lock().of_visitor.retain(|key| *key != held.key);
            case.clients.release(&held).await;
        }

        let mut workers = [case.served_workers(), vec![HOLDER, KEEPER]].concat();
        workers.shuffle(&mut rng);
        workers.retain(|worker| *worker != first);
        workers.insert(0, first);

        let mut walk = Walk {
            key: case.new_key("shared"),
            acquires: HashMap::new(),
            is_certain: true,
        };
        for Move { who, verb, .. } in walk::draw(&case.lock, &mut rng) {
            play(&case, &mut walk, workers[who.slot()], verb, &mut rng).await;
        }
        kept.extend(finish(&case, walk, &workers, rng.random()).await);

        // A fault that begins or ends starts the next walk at once.
        let pause = case.lock.lease.mul_f64(rng.random_range(0.0..0.2));
        let _ = timeout(pause, case.transition.notified()).await;
        shared::until_load_allowed(&case).await;
    }
}

/// Makes one move. An acquire runs in a task of its own, so that a waiter can still be waiting at
/// the next move.
async fn play(
    case: &Arc<SharedCase>,
    walk: &mut Walk,
    worker: usize,
    verb: Verb,
    rng: &mut ChaCha8Rng,
) {
    // This waits while the tries are suspended.
    drop(case.tries.read().await);

    let is_visitor = worker == case.roles.visitor();
    let delay = WAIT.mul_f64(rng.random_range(0.1..0.5));

    // The move `pause` makes a client miss the end of its lease. Only the visitor can afford that,
    // because the other workers hold locks that must survive. Its requests are held back for this.
    if verb == Verb::Pause {
        if is_visitor && rng.random() {
            bursts::aim_at_end_of_lease(case, rng).await;
        } else if is_visitor {
            visitor::delay_visitor(case, case.lock.expiry() + case.lock.lease / 4).await;
        }
        return;
    }

    // Every other move begins with a release, if the worker has the lock. That is all that
    // `release` does. The others need it because a fault can give a worker a lock that the
    // model does not.
    if let Some(held) = walk.grant_of(worker).await {
        walk.is_certain &= case.clients.release(&held).await;
    }
    let wait = match verb {
        Verb::Release => return,
        Verb::Wait | Verb::Timeout => WAIT,
        _ => Duration::ZERO,
    };

    let shared = case.clone();
    let key = walk.key.clone();
    let ttl = case.roles.ttl(worker, Lease::Ordinary);
    let (answered, answer) = tokio::sync::oneshot::channel();
    let acquire = tokio::spawn(async move {
        // This leaves time to hold the visitor's request back, and varies the order of the others.
        sleep(delay / 4).await;
        let caller = Caller::Free { worker, ttl };
        let attempt = shared.clients.acquire(caller, &key, wait).await;
        let _ = answered.send(());
        attempt
    });
    walk.acquires
        .insert(worker, AbortOnDropHandle::new(acquire));

    if is_visitor && rng.random() {
        visitor::delay_visitor(case, delay).await;
    }

    // A `wait` must still be open at the next move, while any other acquire should have ended.
    let patience = if verb == Verb::Wait { delay } else { 2 * WAIT };
    let _ = timeout(patience, answer).await;
}

/// Ends a walk. If `keeps` is set, its holder keeps the lock for the audit, and is returned.
/// Otherwise the lock is released, and a rival must get it.
async fn finish(case: &SharedCase, mut walk: Walk, workers: &[usize], keeps: bool) -> Option<Held> {
    let mut workers = workers.to_vec();
    // A waiter comes after the holder whose release it needs.
    workers.retain(|worker| walk.acquires.contains_key(worker));
    workers.sort_by_cached_key(|worker| !walk.acquires[worker].is_finished());

    let mut last = None;
    for worker in workers {
        if let Some(held) = last.take() {
            walk.is_certain &= case.clients.release(&held).await;
        }
        last = walk.grant_of(worker).await;
    }

    if let Some(held) = last {
        if keeps {
            // The visitor is killed at the end of the case, so its lock must then expire.
            let is_doomed = held.actor.worker() == case.roles.visitor() && case.lock.can_expire();
            if is_doomed {
                case.locks.lock().of_visitor.push(held.key.clone());
            } else {
                case.locks.lock().held.push(held.clone());
            }
            return Some(held);
        }
        walk.is_certain &= case.clients.release(&held).await;
    }

    if walk.is_certain {
        match case.try_lock(HOLDER, &walk.key, Lease::Ordinary).await {
            Attempt::Granted(held) => drop(case.clients.release(&held).await),
            // Nobody holds the lock, but one refusal proves little. The audit tries it again.
            Attempt::Refused => case.locks.lock().released.insert(0, walk.key),
            Attempt::Failed | Attempt::Skipped => {}
        }
    }
    None
}
