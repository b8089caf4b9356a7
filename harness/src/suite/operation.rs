//! The lock operations whose requests are disturbed, and how each is set up and run.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use fencepost_history::words;

use super::history::Actor::{A, B, C, D};
use super::lock::Need;
use super::stage::{Stage, Stop};
use crate::proxy::RequestId;

/// How long a waiting client gets to join the queue before the holder releases the lock.
pub(super) const QUEUEING: Duration = Duration::from_millis(250);

words! {
    /// A lock operation together with the state that it starts from.
    #[derive(PartialOrd, Ord)]
    Operation {
        Acquire = "acquire",
        AcquireHeld = "acquire-held",
        Takeover = "takeover",
        Wait = "wait",
        WaitTimeout = "wait-timeout",
        Reacquire = "reacquire",
        Renew = "renew",
        Release = "release",
    }
}

impl Operation {
    pub(super) fn describe(self) -> &'static str {
        match self {
            Operation::Acquire => "A acquires a free lock",
            Operation::AcquireHeld => "A tries a lock that B holds",
            Operation::Takeover => "A takes over the lock of a crashed holder",
            Operation::Wait => "A waits for a lock that B releases",
            Operation::WaitTimeout => "A waits for a lock until its wait times out",
            Operation::Reacquire => "A acquires the lock that it already holds",
            Operation::Renew => "A renews its lease",
            Operation::Release => "A releases its lock",
        }
    }

    /// The method of the lock that it calls.
    pub(crate) fn method(self) -> &'static str {
        match self {
            Operation::Renew | Operation::Release => self.name(),
            _ => Operation::Acquire.name(),
        }
    }

    pub(super) fn acquires(self) -> bool {
        self.method() == Operation::Acquire.method()
    }

    pub(super) fn needs(self) -> &'static [Need] {
        match self {
            Operation::Reacquire => &[Need::Reentrant],
            Operation::Renew => &[Need::Renewal],
            _ => &[],
        }
    }

    /// The simpler operation whose cases already cover the requests that both start with.
    pub(crate) fn baseline(self) -> Option<Operation> {
        match self {
            Operation::Takeover => Some(Operation::Acquire),
            Operation::Wait | Operation::WaitTimeout => Some(Operation::AcquireHeld),
            _ => None,
        }
    }
}

/// An operation in progress.
pub(super) struct Running {
    pub operation: Operation,
    /// The position in A's capture from which its requests count.
    pub mark: usize,
    renewals: u32,
    /// How long it may take without a disturbance.
    pub limit: Duration,
}

impl Running {
    /// Brings the lock into the state that the operation starts from.
    pub(super) async fn prepare(stage: &mut Stage, operation: Operation) -> Result<(), Stop> {
        match operation {
            Operation::Acquire => Ok(()),
            Operation::AcquireHeld | Operation::Wait | Operation::WaitTimeout => {
                stage.take(B).await
            }
            Operation::Reacquire | Operation::Renew | Operation::Release => {
                stage.give_to_victim().await
            }
            Operation::Takeover => {
                stage.take(D).await?;
                stage.kill(D).await?;
                show_dead_holder(stage).await?;
                let leases = if stage.lock.facts.lease { 1.3 } else { 0.2 };
                stage.sleep(stage.lock.expiry().mul_f64(leases)).await;
                Ok(())
            }
        }
    }

    pub(super) fn start(stage: &Stage, operation: Operation) -> Running {
        let wait = stage.leases(match operation {
            Operation::Wait => 3.0,
            Operation::Takeover => 1.0,
            Operation::WaitTimeout => 0.3,
            _ => 0.0,
        });
        let running = Running {
            operation,
            mark: stage.victim.proxy.capture().exchanges.len(),
            renewals: stage.client(A).renewals,
            limit: wait + stage.lock.lease,
        };
        match operation {
            // The client's own timer starts a renewal, as it does in production.
            Operation::Renew => {}
            Operation::Release => stage.release(A),
            _ => stage.acquire(A, wait),
        }
        running
    }

    pub(super) fn requests(&self, stage: &Stage) -> Vec<RequestId> {
        let renews = self.operation == Operation::Renew;
        stage.victim.proxy.capture().requests(self.mark, renews)
    }

    pub(super) fn has_ended(&self, stage: &Stage) -> bool {
        let a = stage.client(A);
        match self.operation {
            Operation::Renew => a.renewals > self.renewals || !stage.holds(A),
            _ => a.call.is_none(),
        }
    }

    /// Waits until the operation has ended, or the proxy has stopped it.
    pub(super) async fn proceed(&self, stage: &mut Stage) {
        let is_trapped = |stage: &Stage| stage.victim.proxy.capture().trapped.is_some();
        let stopped = |stage: &Stage| is_trapped(stage) || self.has_ended(stage);
        let has_sent = |stage: &Stage| stopped(stage) || !self.requests(stage).is_empty();
        match self.operation {
            Operation::Wait if stage.holds(B) => {
                if stage.lock.endpoints > 0 {
                    stage.until(stage.lock.lease, has_sent).await;
                }
                self.await_queueing(stage, stopped).await;
                if !stopped(stage) {
                    stage.release(B);
                }
                stage.until(self.limit, stopped).await;
            }
            // Nothing reports the end of a renewal that the library makes by itself.
            Operation::Renew if stage.lock.facts.self_renewing => {
                stage.until(self.limit, has_sent).await;
                stage.until(stage.leases(0.1), stopped).await;
            }
            _ => drop(stage.until(self.limit, stopped).await),
        }
    }

    /// Waits until A has sent no new command for `QUEUEING`, or for about a lease. A slow client
    /// would otherwise find the lock free, and never send the requests with which it waits.
    async fn await_queueing(&self, stage: &mut Stage, stopped: impl Fn(&Stage) -> bool) {
        let commands = |stage: &Stage| {
            let requests = self.requests(stage);
            requests.iter().filter(|r| r.occurrence == 1).count()
        };
        let end = Instant::now() + stage.lock.lease;
        loop {
            let sent = commands(stage);
            let goes_on = |stage: &Stage| commands(stage) > sent;
            stage.until(QUEUEING, |s| stopped(s) || goes_on(s)).await;
            if stopped(stage) || !goes_on(stage) || Instant::now() >= end {
                return;
            }
        }
    }
}

/// Has each client try once for the lock of a holder that has just died.
///
/// Some locks, such as Kubernetes Leases, expire only for a client that has seen them unchanged for
/// a whole lease. Without this attempt, such a client would begin to count after the lock was due.
/// Its first attempt is never granted. A client that blocks until the lock is free is granted it,
/// which uses up the takeover, so the case is repeated without this step.
async fn show_dead_holder(stage: &mut Stage) -> Result<(), Stop> {
    let (facts, granted) = (&stage.lock.facts, &stage.lock.grants_early_attempts);
    if !facts.lease || facts.ends_with_connection || granted.load(Relaxed) {
        return Ok(());
    }
    for client in [A, B, C] {
        stage
            .try_once(client, stage.lock.expiry() + stage.lock.timeout())
            .await;
        if stage.holds(client) {
            stage.lock.grants_early_attempts.store(true, Relaxed);
            let why = format!("{client} got the lock of the crashed holder before the takeover");
            return Err(Stop::NotReached(why));
        }
    }
    Ok(())
}
