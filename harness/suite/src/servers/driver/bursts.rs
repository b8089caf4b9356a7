//! Aims many requests at a moment when state changes hands. The ordinary load sends a few requests
//! per lease, so it rarely meets a race that lasts for milliseconds.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use tokio::time::{sleep, timeout};

use super::clients::{Attempt, Held};
use super::roles::{HOLDER, Lease, renews_on_request};
use super::shared::SharedCase;
use super::{probes, recovery, visitor};
use crate::lock::Actor;

/// How many of the newest held locks are tried while a new leader takes over.
const TRIED_LOCKS: usize = 3;
/// The pause between two tries of one lock through one server.
const PAUSE: Duration = Duration::from_millis(20);
/// The most tries of one lock through one server, in case the service has no leader for long.
const MOST_TRIES: usize = 100;
/// How many answers in a row show that the service has a leader again.
const ANSWERS: usize = 8;

/// How many acquires reach the service together with the end of their sender's lease.
const LAST_ACQUIRES: usize = 3;
/// How long before the end of the visitor's silence it sends those acquires.
const HEAD_START: Duration = Duration::from_millis(100);

/// Has rivals try the newest held locks without a break, and their holders renew them, until a new
/// leader has answered. A leader that serves before it has applied its whole log does not know
/// those grants yet.
pub(super) fn aim_at_new_leader(case: &Arc<SharedCase>) {
    let held: Vec<Held> = {
        let locks = case.locks.lock();
        if locks.is_quiet || case.roles.clients < Actor::CLIENTS || case.lock.refusal.is_none() {
            return;
        }
        let newest = locks.to_release.iter().chain(locks.held.iter().rev());
        newest.take(TRIED_LOCKS).cloned().collect()
    };

    for rival in case.served_workers() {
        for held in held.iter().filter(|held| held.actor.worker() != rival) {
            let (shared, held) = (case.clone(), held.clone());
            case.spawn_load(async move {
                let limit = recovery::failover_limit(&shared);
                let _ = timeout(limit, try_until_served(&shared, rival, &held)).await;
            });
        }
    }

    for held in held.into_iter().filter(|_| renews_on_request(&case.lock)) {
        let shared = case.clone();
        case.spawn_load(async move {
            let limit = recovery::failover_limit(&shared);
            let _ = timeout(limit, renew_until_served(&shared, &held)).await;
        });
    }
}

/// Renews a long lease back to back, until the service has confirmed that several times in a row.
async fn renew_until_served(case: &SharedCase, held: &Held) {
    let ttl = case.roles.ttl(held.actor.worker(), Lease::Long);

    let mut answers = 0;
    for _ in 0..MOST_TRIES {
        let may_renew = case.clients.is_held(held) && case.clients.is_far_from_renewal(held);
        if answers == ANSWERS || !may_renew {
            return;
        }

        if case.clients.renew(held, ttl).await {
            answers += 1;
        } else {
            answers = 0;
            sleep(PAUSE).await;
        }
    }
}

/// Tries a held lock until the service has answered several times. The old leader may still give
/// the first answers, so the count starts again after each error.
async fn try_until_served(case: &SharedCase, rival: usize, held: &Held) {
    let mut answers = 0;
    for _ in 0..MOST_TRIES {
        if answers == ANSWERS || !case.clients.is_held(held) {
            return;
        }
        match probes::probe(case, rival, held).await {
            Attempt::Refused => answers += 1,
            Attempt::Failed => answers = 0,
            Attempt::Skipped => {}
            Attempt::Granted(_) => return,
        }
        sleep(PAUSE).await;
    }
}

/// Keeps the visitor silent until about the end of its lease or session. Its pending renewal and
/// several new acquires then arrive together, so the service may be ending the session in which it
/// grants them. Such a grant is missing from the session, and is either unprotected or never freed.
pub(super) async fn aim_at_end_of_lease(case: &Arc<SharedCase>, rng: &mut ChaCha8Rng) {
    // The last renewal was up to a third of a lease ago.
    let silence = case.lock.lease.mul_f64(rng.random_range(0.65..1.05));
    let acquires = async {
        sleep(silence.saturating_sub(HEAD_START)).await;
        join_all((0..LAST_ACQUIRES).map(|_| acquire_at_end_of_lease(case))).await;
    };
    tokio::join!(visitor::delay_visitor(case, silence), acquires);
}

async fn acquire_at_end_of_lease(case: &SharedCase) {
    let key = case.new_key("last");
    let attempt = case.try_lock(case.roles.visitor(), &key, Lease::Ordinary);

    match attempt.await {
        Attempt::Granted(held) => {
            let probe = probes::probe(case, HOLDER, &held);
            let _ = timeout(probes::refusal_limit(case), probe).await;
            case.clients.release(&held).await;
        }
        Attempt::Failed => {}
        Attempt::Refused | Attempt::Skipped => return,
    }

    // Whatever has become of the acquire, the lock must be free once the visitor is dead.
    if case.lock.can_expire() {
        case.locks.lock().of_visitor.push(key);
    }
}
