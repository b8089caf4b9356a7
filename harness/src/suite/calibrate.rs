//! Measures how the undisturbed client behaves. This runs beside the first cases.

use std::time::{Duration, Instant};

use fencepost_history::Baseline;
use fencepost_workloads::protocol::Answer;

use super::history::Actor::{A, B};
use super::operation::QUEUEING;
use super::stage::{SLACK, Stage, Stop};

/// Random polling can make one handoff very fast, and a busy machine can make one very slow, so
/// the median counts.
const HANDOFFS: usize = 3;

/// The longest lock-delay that Consul accepts.
const LONGEST_DELAY: Duration = Duration::from_secs(60);

/// Fills in `stage.lock.measured`. `may_be_delayed` means that the service has a lock-delay, and
/// that the worker has not promised its own.
///
/// # Errors
/// If the client's lock-delay is longer than promised, so that every crash case would fail.
pub(super) async fn calibrate(mut stage: Stage, may_be_delayed: bool) -> Result<(), String> {
    let (lock, mut baseline) = (stage.lock.clone(), Baseline::default());
    baseline.uses_quorum = lock.uses_quorum;
    // If the lock does not work, the cases show why.
    let _ = handoffs(&mut stage, &mut baseline).await;
    stage.drain().await;
    stage.name = stage.other_name(1);
    let holds = stage.take(A).await.is_ok();
    let renewals = stage.client(A).renewals;
    let has_renewed = |s: &Stage| s.client(A).renewals > renewals;
    baseline.renews = lock.facts.self_renewing
        || (lock.renews && holds && stage.until(lock.lease, has_renewed).await);
    let _ = lock.measured.baseline.set(baseline);
    let allowed = lock.expiry() * 2 + 2 * SLACK;
    let limit = allowed + LONGEST_DELAY * u32::from(may_be_delayed);
    let lasted = match holds && lock.facts.lease {
        true => expiry(&mut stage, limit).await,
        false => None,
    };
    stage.drain().await;
    if let Some(lasted) = lasted.filter(|lasted| may_be_delayed && *lasted > allowed) {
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
    let _ = lock.measured.expiry.set(lasted);
    Ok(())
}

async fn handoffs(stage: &mut Stage, baseline: &mut Baseline) -> Result<(), Stop> {
    let millis = |since: Instant| since.elapsed().as_millis() as u64 + 1;
    let (name, mut times) = (stage.name.clone(), Vec::new());
    for round in 0..HANDOFFS {
        stage.take(B).await?;
        if round == 0 || baseline.refusal_ms.is_some() {
            let tried = Instant::now();
            stage.acquire(A, Duration::ZERO);
            if let Some(Answer::Fail(_)) = stage.returned(A, stage.lock.lease).await {
                baseline.refusal_ms = baseline.refusal_ms.into_iter().chain([millis(tried)]).min();
            }
        }
        if !stage.holds(A) {
            stage.acquire(A, stage.leases(3.0));
        }
        stage.sleep(QUEUEING).await;
        let released = Instant::now();
        stage.let_go(B, &name).await;
        stage.returned(A, stage.leases(3.0) + SLACK).await;
        if !stage.holds(A) {
            break;
        }
        times.push(millis(released));
        times.sort_unstable();
        baseline.handoff_ms = times[times.len() / 2];
        stage.let_go(A, &name).await;
    }
    Ok(())
}

/// Kills A, and returns how long its lock stayed taken.
pub(super) async fn expiry(stage: &mut Stage, limit: Duration) -> Option<Duration> {
    let killed = Instant::now();
    stage.kill(A).await.ok()?;
    stage.contend_from = killed;
    stage.contend(&[B]);
    stage
        .until(limit, Stage::rival_holds)
        .await
        .then(|| killed.elapsed())
}
