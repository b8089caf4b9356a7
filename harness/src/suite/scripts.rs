//! The cases that do not aim at one request.

use std::time::{Duration, Instant};

use fencepost_history::{F, Refusal, words};
use fencepost_workloads::protocol::{Answer, BEFORE_STORE_WRITE, Item, Op, Write};

use super::advice::{self, Advice};
use super::history::Actor::{self, A, A2, B, B2, C, C2};
use super::lock::Need;
use super::operation::Operation;
use super::stage::{SLACK, Stage, Stop};

/// The lease of [`Script::FractionalLease`] exceeds the usual one by this much. Both truncation and
/// rounding to whole seconds lose it.
pub(super) const FRACTION: Duration = Duration::from_millis(450);

/// How long the cases that look for a race keep repeating it.
const RACING: Duration = Duration::from_secs(3);

/// A race at a handoff is repeated for longer if it has had fewer rounds, up to `LONGEST_RACING`.
const FEWEST_ROUNDS: u32 = 200;
const LONGEST_RACING: Duration = Duration::from_secs(15);

words! {
    /// A case that does not aim at one request.
    #[derive(PartialOrd, Ord)]
    Script {
        LongHold = "long-hold",
        FractionalLease = "fractional-lease",
        StaleRelease = "stale-release",
        StaleRenew = "stale-renew",
        ReleaseTwice = "release-twice",
        CrashAfterRenewal = "crash-after-renewal",
        OutageAfterRenewal = "outage-after-renewal",
        TwoCallers = "two-callers",
        DeadHolderWaiters = "dead-holder-waiters",
        DeadHolderRace = "dead-holder-race",
        WaiterGivesUp = "waiter-gives-up",
        ExpiredWaiter = "expired-waiter",
        KleppmannPause = "kleppmann-pause",
        TimeoutAtHandoff = "timeout-at-handoff",
        CancelAtHandoff = "cancel-at-handoff",
        Contention = "contention",
    }
}

impl Script {
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::LongHold => "A holds the lock across several renewals",
            Self::FractionalLease => {
                "A is paused with a lease that is not a whole number of seconds"
            }
            Self::StaleRelease => "A releases its expired lock while B holds it",
            Self::StaleRenew => "A renews its expired lock while B holds it, and again afterwards",
            Self::ReleaseTwice => "A releases the lock a second time while B holds it",
            Self::CrashAfterRenewal => "A is killed after a renewal",
            Self::OutageAfterRenewal => "A loses its connections after a renewal",
            Self::TwoCallers => "Two callers in one process use the lock, and A's lease expires",
            Self::DeadHolderWaiters => "A is killed, and several clients wait for its lock",
            Self::DeadHolderRace => {
                "A is killed with many locks, and several clients race for each"
            }
            Self::WaiterGivesUp => "A waits behind C, whose wait times out while B holds the lock",
            Self::ExpiredWaiter => "A is paused past its lease while it waits behind B",
            Self::KleppmannPause => "A is paused past its lease just before it writes",
            Self::TimeoutAtHandoff => "A's wait times out just as B releases the lock",
            Self::CancelAtHandoff => "A's wait is cancelled just as B releases the lock",
            Self::Contention => "Three clients take the lock as fast as they can",
        }
    }

    /// The method of the lock that it is about.
    pub(super) fn operation(self) -> Operation {
        match self {
            Self::StaleRelease | Self::ReleaseTwice => Operation::Release,
            Self::LongHold
            | Self::StaleRenew
            | Self::CrashAfterRenewal
            | Self::OutageAfterRenewal => Operation::Renew,
            _ => Operation::Acquire,
        }
    }

    pub(super) fn advice(self) -> &'static [Advice] {
        match self {
            Self::OutageAfterRenewal => &[advice::OWN_DEADLINE],
            Self::DeadHolderWaiters => &[advice::WAKE_AT_EXPIRY],
            Self::DeadHolderRace => &[advice::ATOMIC_ACQUIRE],
            Self::ExpiredWaiter => &[advice::CHECK_OWN_ENTRY],
            Self::CancelAtHandoff => &[advice::UNDO_CANCELLED],
            _ => &[],
        }
    }

    pub(super) fn needs(self) -> &'static [Need] {
        match self {
            Self::FractionalLease
            | Self::ExpiredWaiter
            | Self::StaleRelease
            | Self::KleppmannPause => &[Need::Lease],
            Self::StaleRenew => &[Need::Renewal, Need::RenewalOnRequest],
            Self::CrashAfterRenewal => &[Need::Renewal],
            Self::OutageAfterRenewal => &[Need::Server, Need::Renewal],
            Self::DeadHolderRace => &[Need::NoServer],
            Self::TwoCallers => &[Need::TwoClients],
            Self::CancelAtHandoff => &[Need::Cancellation],
            _ => &[],
        }
    }
}

pub(super) async fn run(stage: &mut Stage, script: Script) -> Result<(), Stop> {
    match script {
        Script::LongHold => {
            stage.take(A).await?;
            stage.observe(stage.leases(2.5)).await;
        }
        Script::FractionalLease => expire(stage).await?,
        Script::StaleRelease => {
            expire(stage).await?;
            stage.release_and_wait(A).await;
        }
        Script::StaleRenew => stale_renew(stage).await?,
        Script::ReleaseTwice => {
            stage.take(A).await?;
            stage.release_and_wait(A).await;
            stage.take(B).await?;
            stage.release_and_wait(A).await;
        }
        Script::CrashAfterRenewal => {
            renewed(stage).await?;
            stage.kill(A).await?;
        }
        Script::OutageAfterRenewal => {
            renewed(stage).await?;
            stage.outage().await?;
        }
        Script::TwoCallers => two_callers(stage).await?,
        Script::DeadHolderWaiters => dead_holder(stage).await?,
        Script::DeadHolderRace => dead_holder_race(stage).await?,
        Script::WaiterGivesUp => {
            stage.take(B).await?;
            stage.acquire(C, stage.leases(0.6));
            stage.sleep(stage.leases(0.3)).await;
            stage.acquire(A, stage.leases(3.0));
            stage.returned(C, stage.lock.lease).await;
        }
        Script::ExpiredWaiter => expired_waiter(stage).await?,
        Script::KleppmannPause => kleppmann_pause(stage).await?,
        Script::TimeoutAtHandoff => return at_handoff(stage, false).await,
        Script::CancelAtHandoff => return at_handoff(stage, true).await,
        Script::Contention => {
            contention(stage).await;
            return Ok(());
        }
    }
    stage.observe(stage.leases(0.3)).await;
    Ok(())
}

/// A acquires the lock, and is paused until B holds it.
async fn expire(stage: &mut Stage) -> Result<(), Stop> {
    stage.take(A).await?;
    let pause = stage.pause().await?;
    let taken = stage.taken_over().await;
    stage.resume(pause);
    // A's timers fire, and it notices its loss.
    stage.sleep(stage.leases(0.25)).await;
    taken
}

/// A acquires the lock and renews it once.
async fn renewed(stage: &mut Stage) -> Result<(), Stop> {
    stage.take(A).await?;
    if stage.lock.facts.self_renewing {
        stage.sleep(stage.leases(1.1)).await;
    } else if !stage
        .until(stage.lock.lease, |s| s.client(A).renewals > 0)
        .await
    {
        return Err(Stop::NotReached("A did not renew its lease".into()));
    }
    Ok(())
}

async fn stale_renew(stage: &mut Stage) -> Result<(), Stop> {
    expire(stage).await?;
    stage.renew(A);
    if let Some(Answer::Fail(why)) = stage.returned(A, stage.lock.timeout()).await
        && !Refusal::NotHeld.is(&why)
    {
        return Err(Stop::NotApplicable(
            "the worker does not renew on request".into(),
        ));
    }
    stage.observe(stage.leases(0.2)).await;
    stage.contend(&[]);
    stage.release_and_wait(B).await;
    stage.renew(A);
    stage.returned(A, stage.lock.timeout()).await;
    Ok(())
}

async fn two_callers(stage: &mut Stage) -> Result<(), Stop> {
    stage.take(A).await?;
    stage.try_once(A2, stage.leases(0.2)).await;
    if !stage.lock.facts.lease || stage.holds(A2) {
        return Ok(());
    }
    let pause = stage.pause().await?;
    stage.sleep(stage.lock.expiry().mul_f64(1.4)).await;
    stage.resume(pause);
    stage.sleep(stage.leases(0.25)).await;
    if !stage.holds(A2) {
        stage.take(A2).await?;
    }
    stage.release_and_wait(A).await;
    Ok(())
}

async fn dead_holder(stage: &mut Stage) -> Result<(), Stop> {
    stage.take(A).await?;
    let wait = stage.lock.expiry() * 3;
    for waiter in [B, B2, C, C2] {
        stage.acquire(waiter, wait);
    }
    // Without a lease the lock is free at once, so the waiters must be queued first.
    if !stage.lock.facts.lease {
        stage.sleep(stage.leases(0.25)).await;
    }
    stage.kill(A).await?;
    stage.until(wait, Stage::rival_holds).await;
    Ok(())
}

/// Without a proxy, only repetition can hit the moment between a waiter's check of a stale lock and
/// its removal of that lock. One crash leaves enough stale locks for all rounds.
async fn dead_holder_race(stage: &mut Stage) -> Result<(), Stop> {
    const ROUNDS: usize = 100;
    let names: Vec<_> = (1..=ROUNDS).map(|n| stage.other_name(n)).collect();
    for name in &names {
        stage.take_named(A, name.clone()).await?;
    }
    stage.kill(A).await?;
    stage.sleep(stage.lock.expiry().mul_f64(1.3)).await;
    for name in &names {
        for waiter in [B, C, B2, C2] {
            stage.acquire_named(waiter, name.clone(), Duration::ZERO);
        }
        let tried = |s: &Stage| s.rivals().iter().all(|r| s.client(*r).call.is_none());
        stage.until(stage.leases(0.1), tried).await;
        stage.drain().await;
    }
    Ok(())
}

/// The session of a waiter expires. Its place in the queue must expire with it.
async fn expired_waiter(stage: &mut Stage) -> Result<(), Stop> {
    stage.take(B).await?;
    stage.acquire(A, stage.leases(3.0));
    stage.sleep(stage.leases(0.25)).await;
    let pause = stage.pause().await?;
    stage.sleep(stage.lock.expiry().mul_f64(1.4)).await;
    stage.resume(pause);
    // If A still counts on its place, it and C are both granted the lock.
    stage.acquire(C, stage.lock.lease);
    stage.sleep(stage.leases(0.25)).await;
    stage.release(B);
    stage.returned(A, stage.leases(0.5)).await;
    Ok(())
}

async fn kleppmann_pause(stage: &mut Stage) -> Result<(), Stop> {
    let write = |stage: &Stage, actor: Actor, stop_at: Option<&str>| {
        stage.with_grant(actor, |hold| {
            Op::Write(Write {
                hold,
                value: Item::str(&actor.to_string()),
                prev: None,
                stop_at: stop_at.map(Into::into),
            })
        });
    };
    if !stage.lock.stops_before_write {
        return Err(Stop::NotApplicable(
            "the worker cannot stop before a write".into(),
        ));
    }
    stage.take(A).await?;
    write(stage, A, Some(BEFORE_STORE_WRITE));
    stage
        .until(stage.lock.lease, |s| s.client(A).at_point || s.is_idle(A))
        .await;
    let client = stage.client(A);
    let Some(call) = client.call.filter(|_| client.at_point) else {
        return Err(Stop::NotReached("A did not stop before its write".into()));
    };
    let pause = stage.pause().await?;
    let taken = stage.taken_over().await;
    write(stage, B, None);
    stage.returned(B, stage.lock.timeout()).await;
    stage.resume(pause);
    stage.history.go(A, BEFORE_STORE_WRITE);
    stage.victim.tell(|session| session.go(call.id));
    stage.returned(A, stage.lock.timeout()).await;
    taken
}

/// A delay that converges on the moment of a race. Its step halves whenever it changes direction.
struct Aim {
    delay: Duration,
    step: Duration,
    longest: Duration,
    rising: Option<bool>,
}

impl Aim {
    const FINEST: Duration = Duration::from_micros(100);

    fn new(delay: Duration, longest: Duration) -> Aim {
        Aim {
            delay,
            step: delay / 2,
            longest,
            rising: None,
        }
    }

    fn adjust(&mut self, later: bool) {
        if self.rising.replace(later) == Some(!later) {
            self.step = (self.step / 2).max(Aim::FINEST);
        }
        self.delay = if later {
            (self.delay + self.step).min(self.longest)
        } else {
            self.delay.saturating_sub(self.step)
        };
    }
}

/// Repeats a wait that ends just as the lock is handed over. A timeout is fixed, so the release is
/// aimed at it. A cancellation is aimed at the grant, which for a polling client is its next
/// attempt.
async fn at_handoff(stage: &mut Stage, cancel: bool) -> Result<(), Stop> {
    const WAIT: Duration = Duration::from_millis(5);
    // The runtime's timers are too coarse for this.
    let delay = |time| tokio::task::spawn_blocking(move || std::thread::sleep(time));
    let started = Instant::now();
    let mut aim = Aim::new(WAIT, if cancel { stage.leases(0.25) } else { 4 * WAIT });
    for round in 0.. {
        let time = if round < FEWEST_ROUNDS {
            LONGEST_RACING
        } else {
            RACING
        };
        if started.elapsed() >= time {
            break;
        }
        stage.take(B).await?;
        stage.acquire(A, if cancel { stage.lock.lease } else { WAIT });
        let _ = delay(if cancel { WAIT } else { aim.delay }).await;
        stage.release(B);
        if cancel {
            let _ = delay(aim.delay).await;
            stage.cancel();
        }
        let limit = stage.lock.timeout() + SLACK;
        if !stage.until(limit, |s| s.is_idle(A) && s.is_idle(B)).await {
            return Err(Stop::NotReached("an operation did not return".into()));
        }
        let granted = stage.holds(A);
        aim.adjust(granted != cancel);
        if granted {
            stage.release(A);
            stage.returned(A, limit).await;
        }
    }
    Ok(())
}

async fn contention(stage: &mut Stage) {
    let end = Instant::now() + RACING / 2;
    while Instant::now() < end && stage.history.state().failure.is_none() {
        for actor in [A, B, C] {
            match stage.client(actor).next_operation(&stage.name) {
                Some(F::Release) => stage.release(actor),
                Some(_) => stage.acquire(actor, stage.leases(0.25)),
                None => {}
            }
        }
        stage
            .sleep(Duration::from_millis(rand::random_range(1..8)))
            .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_aim_converges_on_the_moment_of_a_race() {
        for micros in [300, 4_000, 15_750, 90_000] {
            let race = Duration::from_micros(micros);
            let mut aim = Aim::new(Duration::from_millis(5), Duration::from_millis(250));
            for _ in 0..60 {
                aim.adjust(aim.delay < race);
            }
            assert!(aim.delay.abs_diff(race) <= 2 * Aim::FINEST, "{race:?}");
        }
    }
}
