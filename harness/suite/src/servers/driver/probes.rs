//! Tries one lock of a server case: a held lock, which a rival must be refused, or a free one,
//! which it must get.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::clients::{Attempt, Held};
use super::roles::Lease;
use super::shared::SharedCase;
use crate::lock::SLACK;
use crate::servers::cases::FREED_FACTOR;
use crate::workers::now;
use crate::workers::proof::Stop;

/// The most locks that are checked at once.
const AT_ONCE: usize = 6;

pub(super) fn at_once(case: &SharedCase) -> usize {
    AT_ONCE.min(case.roles.clients as usize)
}

/// How long to wait for the response to a try of a held lock.
pub(super) fn refusal_limit(case: &SharedCase) -> Duration {
    match case.lock.refusal {
        Some(usual) => usual + case.lock.timeout(),
        None => case.lock.queueing() + SLACK,
    }
}

/// Acquires and releases a lock that should be free, and returns whether it then provably is.
/// It tries for long enough that the checks can call the lock stuck. An error starts that time
/// again, because the acquire may have taken the lock.
pub(super) async fn retake(case: &SharedCase, worker: usize, key: &Arc<str>) -> Result<bool, Stop> {
    let began = now();
    let patience = expiry_limit(case);
    let mut is_certain = true;
    let mut end = began + patience;

    while now() < began + patience + case.servers.recovery {
        let sent = now();
        let is_last = now() > end;
        let attempt = case.try_lock(worker, key, Lease::Ordinary);
        match timeout(patience + 3 * case.lock.timeout(), attempt).await {
            Ok(Attempt::Granted(held)) => {
                return Ok(case.clients.release(&held).await && is_certain);
            }
            Ok(Attempt::Refused) if is_last => break,
            // Each acquire of the load that fails would restart the time that the checks allow.
            Ok(Attempt::Refused) => case.locks.lock().is_quiet = true,
            Ok(Attempt::Skipped) => {}
            Ok(Attempt::Failed) => (is_certain, end) = (false, now() + patience),
            Err(_) => break,
        }

        // The checks discount the time that slow responses take.
        sleep((case.lock.lease / 8).max(4 * sent.elapsed()).min(2 * SLACK)).await;
    }

    Err(Stop::Stuck(
        "a lock that nobody held could not be acquired".into(),
    ))
}

/// How long to wait for a lock to become free. It is longer than the check `freed-in-time`
/// allows.
pub(super) fn expiry_limit(case: &SharedCase) -> Duration {
    case.lock.expiry() * FREED_FACTOR + case.lock.lease + 2 * SLACK
}

/// Has a rival try a held lock. If it gets the lock too early, it writes to the store, and then
/// the old holder does. The store's response shows whether tokens protect the data.
pub(super) async fn probe(case: &SharedCase, rival: usize, held: &Held) -> Attempt {
    let attempt = case.try_lock(rival, &held.key, Lease::Ordinary).await;
    if let Attempt::Granted(second) = &attempt {
        let is_early = case.clients.is_held(held) || case.clients.is_lost_early(held);
        if is_early && case.lock.facts.self_renewing {
            case.clients.ask_for_claims(held.actor).await;
        }

        // A late write after an ordinary expiry would say nothing about the service.
        if !is_early {
            case.clients.finish_slow_write(held).await;
        }
        case.clients.write(second).await;
        if is_early && !case.clients.finish_slow_write(held).await {
            case.clients.write(held).await;
        }

        case.clients.release(held).await;
        case.clients.release(second).await;
    }
    attempt
}
