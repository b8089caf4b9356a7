//! Implements the actions of a test case in which a client acquires, tries, waits for or renews a
//! lock. The actions that release a lock are in `releases.rs`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{F, Mode, Refusal};
use fencepost_reports::suite::ProofKind;
use fencepost_workloads::protocol::{Answer, Op, Renew};

use super::calls::{Outcome, proved};
use super::core::{Driver, Fault, OTHER, Proved, Round, Stop, already};
use super::process::{Call, now};
use super::state::{CallRecord, Grant};
use crate::cases::Actor::{self, A};
use crate::cases::{SLACK, Target, Terms};

/// The limit on calls in `FailCalls`. It exceeds the size of a typical connection pool.
const FAILED_CALLS: usize = 100;

const SPENT_BY_WAIT: &str = "The worker counts a lease from the start of its wait, so it gave up a \
    grant that came after a long one. Call `ask.stamp()` just before the request that is granted.";

impl Driver {
    /// Returns the actor's pending acquire of this lock, or starts a new one. A client first
    /// releases any grant of the lock that it has lost.
    pub(super) async fn acquiring(
        &mut self,
        actor: Actor,
        key: &Arc<str>,
        terms: Terms,
        wait: Duration,
    ) -> Result<Call, Stop> {
        if let Some(call) = self.state.open_call(actor) {
            if self.state[call].f == F::Acquire && self.state[call].key == *key {
                return Ok(call);
            }
            self.response(call).await?;
        }
        let is_stale = |grant: &Grant| !grant.is_held() && grant.owes_release();
        while self.state.grant(actor, key).is_some_and(is_stale) {
            let release = self.start_under_grant(actor, key, Op::Release)?;
            self.response(release).await?;
        }
        self.start_acquire(actor, key, terms, wait)
    }

    /// Acquires a lock that should be free. The first attempt may wait for `wait`. If it fails, the
    /// client retries for long enough that the checks can report the lock as stuck.
    pub(crate) async fn acquire(
        &mut self,
        actor: Actor,
        key: &Arc<str>,
        terms: Terms,
        mut wait: Duration,
    ) -> Result<Proved, Stop> {
        let (since, due) = (now(), self.lock.expiry() * 2 + SLACK / 2);
        loop {
            let call = self.acquiring(actor, key, terms, wait).await?;
            let outcome = Outcome::Returned(self.response(call).await?);
            if outcome.is_grant() {
                return Ok(proved(actor, &outcome));
            }
            // One refusal after a lease has ended is proof. An error may be a slow reconnection.
            let is_proof = !outcome.is_error()
                && self.mode != Mode::Semaphore
                && self.lock.facts.lease
                && !self.lock.uses_quorum;
            let reconnection = if is_proof {
                Duration::ZERO
            } else {
                self.longest_fault()
            };
            let invoked = self.state[call].invoked;
            if invoked > since + due + reconnection {
                if outcome.is_error() && actor.is_under_test() && self.skew.lock().is_some() {
                    let why = "the client does not acquire a lock while its clock is wrong";
                    return Err(Stop::Suspect(why.into()));
                }
                let why = format!("{actor} could not acquire a free lock, and last {outcome}");
                return Err(Stop::Stuck(why));
            }
            self.sleep_until(invoked + self.lock.lease / 8).await?;
            // Some clients try a lock by waiting for a few milliseconds, which on a busy machine is
            // too short even for a free lock.
            wait = ((now() - since) / 2).min(self.lock.lease / 2);
        }
    }

    /// Acquires a lock that should be free, and lets the first attempt wait for two leases.
    pub(crate) async fn take(&mut self, actor: Actor, target: Target) -> Result<Proved, Stop> {
        let (key, wait) = (self.key(target.name), self.lock.leases(2.0));
        self.acquire(actor, &key, target.terms, wait).await
    }

    pub(super) async fn obtain(&mut self, actor: Actor) -> Result<Proved, Stop> {
        if self.holds(actor) && self.has_most_of_lease(actor) {
            return Ok(already(format!("{actor} held the lock")));
        }
        let key = self.name.clone();
        self.release_fully(actor, &key).await?;
        let since = now();
        match self
            .acquire(actor, &key, Terms::USUAL, Duration::ZERO)
            .await
        {
            Ok(granted) if self.may_have_leaked(actor, since) => {
                let why = format!(
                    "{actor} got the released lock late, but too soon to tell a leak from a slow handoff"
                );
                self.doubt(Round::LongerLease, why).map(|()| granted)
            }
            Err(_) if self.held.is_some() => Err(Stop::OtherPath(format!(
                "{actor} cannot acquire the lock while its request is under way"
            ))),
            Err(Stop::Stuck(why)) => {
                self.ask_bystander(actor).await?;
                Err(Stop::Stuck(why))
            }
            result => result,
        }
    }

    /// Whether the lock may have leaked: it was released after the last fault, but `actor` was
    /// still refused for much of a lease after `since`. A leak ends with the lease, so only an
    /// attempt with a longer lease can confirm it.
    fn may_have_leaked(&self, actor: Actor, since: Instant) -> bool {
        let last_call = |actor: Actor| self.state.last_call(actor).map(|call| &self.state[call]);
        let is_dead = self.state.has_exited[A.worker()];
        // A kill is never healed, but the dead holder's lease runs out.
        let end = |fault: &Fault| match fault.ended {
            None if is_dead => Some(fault.began + 2 * self.lock.expiry()),
            ended => ended,
        };
        let has_released = self.state.last_release(&self.name).is_some_and(|call| {
            let is_success =
                matches!(call.result, Some((_, Answer::Released { held })) if held != Some(false));
            let has_ended = |fault: &Fault| end(fault).is_some_and(|end| end < call.invoked);
            is_success && self.faults.iter().all(has_ended)
        });
        let is_late_try = |granted: &CallRecord| granted.invoked > since + self.lock.lease / 4;
        has_released && last_call(actor).is_some_and(is_late_try)
    }

    /// Has another client try once, to show whether the lock is taken or only `refused` is denied.
    async fn ask_bystander(&mut self, refused: Actor) -> Result<(), Stop> {
        let mut rivals = self.rivals().iter().rev().copied();
        let is_bystander =
            |rival: &Actor| rival.worker() != refused.worker() && self.is_idle(*rival);
        if let Some(bystander) = rivals.find(is_bystander) {
            self.try_once(bystander, Target::LOCK, Duration::ZERO)
                .await?;
        }
        Ok(())
    }

    pub(super) async fn obtain_others(&mut self, actor: Actor) -> Result<Proved, Stop> {
        let keys = self.other_keys();
        if keys.is_empty() {
            return Ok(already("A has held no other lock"));
        }
        for key in &keys {
            self.acquire(actor, key, Terms::USUAL, Duration::ZERO)
                .await?;
            self.release_fully(actor, key).await?;
        }
        let text = format!("{actor} was granted {} of them", keys.len());
        Ok(Proved(ProofKind::Response, text))
    }

    /// The names of the locks, other than the main one, that client A's process has held.
    pub(super) fn other_keys(&self) -> Vec<Arc<str>> {
        let is_other = |g: &&Grant| g.actor.is_under_test() && g.hold.key.contains(OTHER);
        let others = self.state.grants.iter().filter(is_other);
        others.map(|grant| grant.hold.key.clone()).collect()
    }

    /// Whether the actor's lease will last for the next few actions.
    pub(super) fn has_most_of_lease(&self, actor: Actor) -> bool {
        let grant = self.state.grant(actor, &self.name);
        self.lock.can_hold() || grant.is_some_and(|g| g.left(now()) >= self.lock.leases(0.6))
    }

    pub(super) async fn regain(&mut self) -> Result<Proved, Stop> {
        if self.holds(A) && self.has_most_of_lease(A) {
            return Ok(already("A held the lock"));
        }
        self.release_all(Some(self.name.clone())).await?;
        self.take(A, Target::LOCK).await
    }

    /// Makes one attempt to acquire the lock, which may wait for `wait`.
    pub(super) async fn try_once(
        &mut self,
        actor: Actor,
        target: Target,
        wait: Duration,
    ) -> Result<Outcome, Stop> {
        let key = self.key(target.name);
        let call = self.acquiring(actor, &key, target.terms, wait).await?;
        self.outcome(call, self.window(call).max(wait + self.lock.silence()))
            .await
    }

    /// Tries for the lock. After an error it tries once more, because an earlier fault may have
    /// broken the connection.
    pub(super) async fn try_lock(
        &mut self,
        actor: Actor,
        target: Target,
        wait: Duration,
    ) -> Result<Proved, Stop> {
        let mut outcome = self.try_once(actor, target, wait).await?;
        if outcome.is_error() && !self.lock.refuses_with_error {
            outcome = self.try_once(actor, target, wait).await?;
        }
        if outcome.is_grant() && target.terms.mode.is_some() {
            self.require_own_hold(actor, &self.key(target.name))?;
        }
        Ok(proved(actor, &outcome))
    }

    pub(super) async fn repeat_calls(&mut self) -> Result<Proved, Stop> {
        const MOST_ROUNDS: usize = 100;
        let (key, end, mut rounds) = (self.name.clone(), now() + 3 * SLACK, 0);
        while rounds < MOST_ROUNDS && now() < end {
            self.obtain(A).await?;
            self.release(A, &key).await?;
            if self.lock.refusal.is_some() {
                self.obtain(Actor::B).await?;
                self.try_lock(A, Target::LOCK, Duration::ZERO).await?;
                self.release(Actor::B, &key).await?;
            }
            rounds += 1;
        }
        Ok(Proved(ProofKind::Response, format!("{rounds} rounds")))
    }

    pub(super) async fn queue(
        &mut self,
        actors: &[Actor],
        target: Target,
        wait: Duration,
    ) -> Result<Proved, Stop> {
        let (key, mut calls) = (self.key(target.name), Vec::new());
        for actor in actors {
            calls.push(self.acquiring(*actor, &key, target.terms, wait).await?);
        }
        self.waiters.extend(&calls);
        let mut texts = Vec::new();
        for (actor, call) in actors.iter().zip(calls) {
            match self.outcome(call, self.lock.silence()).await? {
                outcome @ Outcome::Waiting(_) => texts.push(format!("{actor} {outcome}")),
                outcome if outcome.is_grant() => {
                    self.require_own_hold(*actor, &key)?;
                    return Err(Stop::Missing(format!("{actor} {outcome} before it waited")));
                }
                outcome => {
                    return Err(Stop::Suspect(format!(
                        "{actor} {outcome} instead of waiting"
                    )));
                }
            }
        }
        Ok(Proved(ProofKind::Waiting, texts.join("; ")))
    }

    /// Ends the case as not applicable if a caller has re-entered the hold of another caller in its
    /// process.
    fn require_own_hold(&self, actor: Actor, key: &str) -> Result<(), Stop> {
        let is_neighbour = |g: &Grant| g.actor != actor && g.actor.worker() == actor.worker();
        if self.lock.facts.reentrant && self.state.holders(key).any(is_neighbour) {
            let why = "the callers in one process share their holds";
            return Err(Stop::NotApplicable(why.into()));
        }
        Ok(())
    }

    fn last_call(&self, actor: Actor) -> Result<Call, Stop> {
        let call = self.state.last_call(actor);
        call.ok_or_else(|| Stop::Missing(format!("{actor} has made no call")))
    }

    pub(super) async fn still_waits(&mut self, actor: Actor) -> Result<Proved, Stop> {
        let call = self.last_call(actor)?;
        match self.outcome(call, self.lock.silence()).await? {
            outcome @ Outcome::Waiting(_) => Ok(proved(actor, &outcome)),
            outcome => Err(Stop::Missing(format!("{actor} {outcome} too early"))),
        }
    }

    pub(super) async fn times_out(&mut self, actor: Actor) -> Result<Proved, Stop> {
        let call = self.last_call(actor)?;
        let measured = self.lock.measured.clone();
        let baseline = measured.baseline.wait().await;
        // This outlasts what the check `usable` allows.
        let usual = Duration::from_millis(baseline.handoff_ms + baseline.refusal_ms.unwrap_or(0));
        let end = self.state[call].invoked + self.state[call].wait + 2 * usual + 2 * SLACK;
        let has_returned = |driver: &Driver| driver.state.answer(call).is_some();
        self.observe(end, has_returned).await?;
        match self.state.answer(call).cloned().map(Outcome::Returned) {
            Some(outcome) if !outcome.is_grant() => Ok(proved(actor, &outcome)),
            _ if self.lock.refusal.is_none() => {
                let stop = if self.lock.is_command {
                    Stop::NotApplicable
                } else {
                    Stop::Suspect
                };
                Err(stop("the client blocks until the lock is free".into()))
            }
            _ => Err(Stop::Missing(format!("{actor}'s wait did not time out"))),
        }
    }

    pub(super) async fn served(&mut self) -> Result<Proved, Stop> {
        let waiters = std::mem::take(&mut self.waiters);
        let deadline = waiters.iter().map(|call| self.deadline(*call)).max();
        let winner = |driver: &Driver| {
            let state = &driver.state;
            let granted = waiters.iter().find(|call| state.is_granted(**call));
            let have_returned = waiters.iter().all(|call| state.answer(*call).is_some());
            (granted.is_some() || have_returned).then(|| granted.map(|call| state[*call].actor))
        };
        let deadline = deadline.unwrap_or_else(now);
        let winner = self.wait(deadline, "a waiter is served", winner).await?;
        // Without renewal, the wait may have used up the holder's lease, or the waiter's.
        self.let_lapse(Duration::ZERO);
        let is_spent = |g: &&mut Grant| Some(g.actor) == winner && g.left(g.granted).is_zero();
        let is_renewed_by_kit = self.lock.renews && !self.lock.facts.self_renewing;
        let spent = self.state.grants.iter_mut().find(is_spent);
        if let Some(grant) = spent.filter(|_| is_renewed_by_kit) {
            grant.is_lapsing = true;
            self.notes.push(SPENT_BY_WAIT.into());
        }
        match winner {
            Some(actor) => Ok(Proved(
                ProofKind::Response,
                format!("{actor} was granted the lock"),
            )),
            None if waiters
                .iter()
                .any(|call| now() < self.state[*call].invoked + self.state[*call].wait) =>
            {
                Err(Stop::Suspect(
                    "the client gives up before its wait ends".into(),
                ))
            }
            None => Err(Stop::Missing("every wait ended without the lock".into())),
        }
    }

    pub(super) async fn granted(&mut self, actor: Actor) -> Result<Proved, Stop> {
        let outcome = Outcome::Returned(self.response(self.last_call(actor)?).await?);
        if outcome.is_grant() {
            Ok(proved(actor, &outcome))
        } else {
            Err(Stop::Missing(format!("{actor} {outcome}")))
        }
    }

    /// Tells client A to renew its last grant, and returns the response.
    pub(crate) async fn request_renewal(&mut self) -> Result<Answer, Stop> {
        let ttl_ms = self.lock.ttl.map(|ttl| ttl.as_millis() as u64);
        let renew = |hold| Op::Renew(Renew { hold, ttl_ms });
        let call = self.start_under_grant(A, &self.name.clone(), renew)?;
        self.response(call).await
    }

    pub(super) async fn renew(&mut self) -> Result<Proved, Stop> {
        if self.lock.facts.self_renewing {
            return self.sleep(self.lock.lease / 2).await;
        }
        match self.request_renewal().await? {
            Answer::Fail(why) if !Refusal::NotHeld.is(&why) => Err(Stop::NotApplicable(
                "the worker does not renew on request".into(),
            )),
            answer => Ok(proved(A, &Outcome::Returned(answer))),
        }
    }

    /// Has client A make calls that cannot reach a server, each for a different lock. If a call
    /// blocks until the servers return, no further call is made.
    pub(super) async fn fail_calls(&mut self) -> Result<Proved, Stop> {
        let (end, mut returned) = (now() + self.lock.leases(2.0), 0);
        while returned < FAILED_CALLS && now() < end {
            let key = self.other_key(returned + 1);
            let call = self.start_acquire(A, &key, Terms::USUAL, Duration::ZERO)?;
            let has_returned = |driver: &Driver| driver.state.answer(call).is_some();
            returned += usize::from(self.observe(end, has_returned).await?);
        }
        let text = format!("{returned} calls returned");
        Ok(Proved(ProofKind::Response, text))
    }

    pub(super) async fn acquire_many(&mut self, count: usize) -> Result<Proved, Stop> {
        let mut held = 0;
        while held < count {
            let key = self.other_key(held + 1);
            let call = self
                .acquiring(A, &key, Terms::USUAL, self.lock.leases(2.0))
                .await?;
            if !matches!(self.response(call).await?, Answer::Granted(_)) {
                break;
            }
            held += 1;
        }
        if held == 0 {
            return Err(Stop::Suspect("a client can hold only one lock".into()));
        }
        // A server may limit a client's connections or sessions.
        if held < count {
            let note = format!("A client could hold only {held} further locks at once.");
            self.notes.push(note);
        }
        self.let_lapse(Duration::MAX);
        let text = format!("A was granted {held} locks");
        Ok(Proved(ProofKind::Response, text))
    }
}
