//! Measures the lock's normal timing while the first test cases run: how long a waiter takes to get
//! a released lock, and how long a crashed holder's lock stays taken. The checks and the cases
//! derive their time limits from these measurements.
//!
//! A *handoff* is the time from a release until a waiter has the lock. A *lock-delay* is a time for
//! which a service, such as Consul, keeps a lock taken after its holder's lease has ended. A is the
//! client under test, and B is its rival.

use std::time::{Duration, Instant};

use fencepost_history::Baseline;

use crate::client::driver::{ClientCase, run};
use crate::lock::Actor::{A, B};
use crate::lock::{Action, Name, SLACK, Target, WATCHED_LEASES};
use crate::workers::now;
use crate::workers::proof::Stop;

/// How many handoffs are measured. Their median counts, because random polling can make one very
/// fast and a busy machine can make one very slow.
const HANDOFFS: usize = 3;

/// The longest lock-delay that Consul accepts.
const LONGEST_DELAY: Duration = Duration::from_secs(60);

/// The time in whole milliseconds, plus one so that it is never rounded down.
fn millis(time: Duration) -> u64 {
    time.as_millis() as u64 + 1
}

/// Fills in `driver.lock.measured`. `may_be_delayed` means that the service has a lock-delay, and
/// that the worker has not promised its own.
///
/// # Errors
/// If the client's lock-delay is longer than promised, so that every crash case would fail.
pub(super) async fn calibrate(driver: &mut ClientCase, may_be_delayed: bool) -> Result<(), String> {
    let (lock, mut baseline) = (driver.lock.clone(), Baseline::default());

    // Other drivers may wait for `needs_watching` before a fault. This one measures it, and so must
    // not wait.
    driver.lock.may_need_watching = false;
    baseline.uses_quorum = lock.uses_quorum;
    baseline.refusal_ms = lock.refusal.map(millis);

    // Measure the handoff. Each measurement has a lock of its own, and `discover` has used the
    // locks with the numbers 1 to 3.
    driver.name = driver.other_key(4);
    // If the lock does not work, the cases show why.
    let _ = handoffs(driver, &mut baseline).await;

    // Find out whether A renews its lease without being told to. That completes the baseline.
    driver.name = driver.other_key(5);
    let holds = run::run(driver, &[Action::Acquire(A, Target::LOCK)])
        .await
        .is_ok();
    baseline.renews = lock.facts.self_renewing
        || (lock.renews && holds && run::run(driver, &[Action::Renews]).await.is_ok());
    let _ = lock.measured.baseline.set(baseline);

    // Kill A, and measure how long its lock stays taken. If B's tries never get the lock, B makes
    // one long wait instead.
    let allowed = lock.expiry() * 2 + 2 * SLACK;
    let delay = if may_be_delayed {
        LONGEST_DELAY
    } else {
        Duration::ZERO
    };
    let (mut after_tries, mut after_wait) = (None, None);
    if holds && lock.facts.lease && !lock.measured.expiry.initialized() {
        after_tries = expiry(driver, allowed + delay).await;
        if after_tries.is_none() && lock.may_need_inspection() {
            after_wait = watch(driver).await;
        }
    }
    let _ = lock.measured.needs_watching.set(after_wait.is_some());

    // If the lock outlasted what its lease and its known lock-delay allow, the client has a longer
    // lock-delay than it has declared.
    if let Some(lasted) = after_tries.filter(|lasted| may_be_delayed && *lasted > allowed) {
        let delay = lasted.saturating_sub(lock.lease).as_secs() + 1;
        return Err(format!(
            "a crashed holder's lock stayed taken for {} s, although its lease is {:?} and its \
             lock-delay {} ms; if the client keeps a longer lock-delay, have the worker promise \
             \"lock_delay\": \"{delay}s\"",
            lasted.as_secs(),
            lock.lease,
            lock.facts.lock_delay_ms
        ));
    }

    // The time of the rival's own acquire is not part of the lease.
    let lasted = after_tries
        .or(after_wait)
        .map(|lasted| lasted.saturating_sub(lock.latency));
    let leases = lasted.map(|lasted| lasted.div_duration_f64(lock.lease));
    let _ = lock.measured.expiry.set(leases);
    run::close(driver).await;
    Ok(())
}

/// Has B release the lock to the waiting A several times. `baseline` gets the median after each
/// handoff, so that it has a value even if a later one fails.
async fn handoffs(driver: &mut ClientCase, baseline: &mut Baseline) -> Result<(), Stop> {
    let wait = Action::Wait(vec![A], Target::LOCK, driver.lock.leases(3.0));
    let mut times = Vec::new();
    for _ in 0..HANDOFFS {
        run::run(driver, &[Action::Acquire(B, Target::LOCK), wait.clone()]).await?;
        let released = now();
        run::run(driver, &[Action::Release(B, Name::Lock), Action::Served]).await?;
        times.push(millis(now() - released));
        times.sort_unstable();
        baseline.handoff_ms = times[times.len() / 2];
        run::run(driver, &[Action::ReleaseAll]).await?;
    }
    Ok(())
}

/// Returns how long client B must wait for a dead holder's lock that no single try could get. Some
/// locks, such as pglock, expire only for a waiter that sees them unchanged for a lease.
async fn watch(driver: &mut ClientCase) -> Option<Duration> {
    let (began, lease) = (now(), driver.lock.lease);
    let wait = Action::TryFor(B, Target::LOCK, lease * WATCHED_LEASES);
    run::run(driver, &[wait]).await.ok()?;
    let waited = now() - began;
    (driver.holds(B) && waited >= lease).then_some(waited)
}

/// Kills client A, and returns how long its lock stayed taken, or `None` if longer than `limit`.
pub(super) async fn expiry(driver: &mut ClientCase, limit: Duration) -> Option<Duration> {
    let killed: Instant = now();
    let actions = [Action::Kill(A), Action::Contest(limit)];
    run::run(driver, &actions).await.ok()?;
    driver.holds(B).then(|| now() - killed)
}
