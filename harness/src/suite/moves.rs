//! Moves that bring a lock into a known state, and wait until it is there.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{F, Mode, Refusal};
use fencepost_workloads::protocol::{Answer, Op};

use super::history::Actor::{self, A, A2, B};
use super::stage::{SLACK, Stage, Stop};

/// How often an acquire that sets a case up is repeated after an error. A client with short
/// timeouts has such errors on a busy machine.
const TAKE_RETRIES: u32 = 2;

impl Stage {
    /// Releases the lock if the client holds it, and returns whether it did.
    pub(super) async fn release_if_held(&mut self, actor: Actor) -> bool {
        let holds = self.holds(actor);
        if holds {
            self.release(actor);
            self.returned(actor, SLACK).await;
        }
        holds
    }

    /// Releases the client's last grant, even if that has ended.
    pub(super) async fn release_and_wait(&mut self, actor: Actor) {
        self.release(actor);
        self.returned(actor, self.lock.timeout()).await;
    }

    /// Tries the lock without a wait, and gives the call `limit` to return.
    pub(super) async fn try_once(&mut self, actor: Actor, limit: Duration) {
        self.acquire(actor, Duration::ZERO);
        self.returned(actor, limit).await;
    }

    /// Releases the client's grant of this name even if it was lost, and retries after an error.
    pub(super) async fn let_go(&mut self, actor: Actor, name: &str) {
        while self.is_idle(actor) && self.client(actor).next_operation(name) == Some(F::Release) {
            self.with_grant_of(actor, name, Op::Release);
            self.returned(actor, self.lock.timeout() + SLACK).await;
        }
    }

    /// If a client is in a call, waits until its worker responds to a ping or counts as frozen.
    /// Only then is it known whether the call or the whole process hangs.
    pub(super) async fn await_ping(&mut self, actor: Actor) {
        if let Some(worker) = self.worker(actor).cloned() {
            let since = Instant::now();
            let is_known = |s: &Stage| s.client(actor).call.is_none() || worker.has_read(since);
            self.until(worker.patience + SLACK, is_known).await;
        }
    }

    /// Has A hold the lock, whatever has happened to it.
    pub(super) async fn give_to_victim(&mut self) -> Result<(), Stop> {
        if self.holds(A) {
            return Ok(());
        }
        self.free_lock().await;
        self.take(A).await
    }

    /// Stops the contenders, and has every client release the lock.
    pub(super) async fn free_lock(&mut self) {
        self.contend(&[]);
        let name = self.name.clone();
        for actor in self.rivals().iter().chain(&[A2, A]) {
            self.returned(*actor, self.lock.timeout()).await;
            self.let_go(*actor, &name).await;
        }
    }

    /// Acquires the lock, which should be free.
    pub(super) async fn take(&mut self, actor: Actor) -> Result<(), Stop> {
        self.take_named(actor, self.name.clone()).await
    }

    pub(super) async fn take_named(&mut self, actor: Actor, key: Arc<str>) -> Result<(), Stop> {
        let wait = self.leases(2.0);
        let mut retries = TAKE_RETRIES;
        let why = loop {
            self.acquire_named(actor, key.clone(), wait);
            let limit = wait + self.lock.timeout() + SLACK;
            match self.returned(actor, limit).await {
                Some(Answer::Granted(_)) => return Ok(()),
                Some(Answer::Fail(why) | Answer::Info(why)) => {
                    if retries == 0 || Refusal::Busy.is(&why) {
                        break why;
                    }
                }
                _ => break "no response".into(),
            }
            retries -= 1;
            self.sleep(self.leases(0.1)).await;
        };
        Err(Stop::NotReached(format!(
            "{actor} could not acquire a free lock: {why}"
        )))
    }

    /// Has A use another lock once, so that its connections and sessions exist before the case.
    pub(super) async fn warm_up(&mut self) -> Result<(), Stop> {
        let name: Arc<str> = format!("{}-warmup", self.history.lock).into();
        self.take_named(A, name.clone()).await?;
        self.let_go(A, &name).await;
        self.trace_from = self.history.time(Instant::now());
        Ok(())
    }

    /// Has one client try for a lock that nobody holds. Returns whether it was granted. If not, the
    /// client has tried for long enough that the checks can call the lock stuck.
    pub(super) async fn obtain(&mut self, actor: Actor, name: &Arc<str>) -> bool {
        let (since, due) = (Instant::now(), self.lock.expiry() * 2 + SLACK / 2);
        let length = |(start, end): &(Instant, Option<Instant>)| Some((*end)? - *start);
        let longest_fault = self
            .faults
            .iter()
            .filter_map(length)
            .max()
            .unwrap_or_default();
        let mut wait = Duration::ZERO;
        while self.is_idle(actor) && self.history.state().failure.is_none() {
            let invoked = Instant::now();
            self.acquire_named(actor, name.clone(), wait);
            let limit = due + longest_fault + self.lock.timeout() + SLACK;
            let is_busy = match self.returned(actor, limit).await {
                Some(Answer::Granted(_)) => return true,
                Some(Answer::Fail(why)) => Refusal::Busy.is(&why),
                _ => false,
            };
            // One refusal after a lease has ended is proof. An error may be a slow reconnection.
            let is_proof = is_busy
                && self.mode != Mode::Semaphore
                && self.lock.facts.lease
                && !self.lock.uses_quorum;
            if invoked - since > due + longest_fault * u32::from(!is_proof) {
                break;
            }
            self.sleep((self.lock.lease / 8).saturating_sub(invoked.elapsed()))
                .await;
            // Some clients try a lock by waiting for a few milliseconds, which on a busy machine is
            // too short even for a free lock.
            wait = (since.elapsed() / 2).min(self.leases(0.5));
        }
        false
    }

    /// Waits until B has taken the lock from a paused A.
    pub(super) async fn taken_over(&mut self) -> Result<(), Stop> {
        self.contend(&[B]);
        let end = Instant::now() + self.lock.expiry() * 3 + SLACK;
        // B also tries A's other locks, and stops trying while it has one of them.
        let granted = |s: &Stage| s.is_idle(B).then(|| s.owed(B)).flatten();
        loop {
            let left = end.saturating_duration_since(Instant::now());
            self.until(left, |s| s.rival_holds() || granted(s).is_some())
                .await;
            if self.rival_holds() {
                return Ok(());
            }
            let Some(other) = granted(self).filter(|_| !left.is_zero()) else {
                let why = "the lock did not expire while A was paused";
                return Err(Stop::NotReached(why.into()));
            };
            self.let_go(B, &other.hold.key).await;
        }
    }

    /// Waits for the request at which the proxy's trap stops, and returns its position.
    pub(super) async fn trapped(&mut self, limit: Duration, what: &str) -> Result<usize, Stop> {
        self.until(limit, |s| s.victim.proxy.capture().trapped.is_some())
            .await;
        let trapped = self.victim.proxy.capture().trapped;
        self.victim.proxy.set_trap(None);
        trapped.ok_or_else(|| {
            self.victim.proxy.resume();
            Stop::NotReached(format!("A did not send {what}"))
        })
    }

    /// Waits for the response to the exchange at this position of A's capture.
    pub(super) async fn answered(&mut self, exchange: usize, limit: Duration) {
        self.until(limit, |s| {
            s.victim.proxy.capture().exchanges[exchange]
                .response
                .is_some()
        })
        .await;
    }
}
