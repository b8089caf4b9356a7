//! Implements the actions in which other clients try to acquire a held lock, either to test that
//! they are refused (a probe) or to take it over when it expires. It also has the actions that let
//! time pass, for example until a lease has run out.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{F, FaultKind, Mode};
use fencepost_reports::suite::ProofKind;

use super::calls::{Outcome, proved};
use super::core::{Driver, Proved, Round, Stop, already};
use super::process::now;
use super::state::Grant;
use crate::cases::Actor::{self, A, B};
use crate::cases::{PERMITS, SLACK, Target, Terms};

/// How many of A's other locks one probe tries.
const PROBED_OTHERS: usize = 4;

fn waited(since: Instant) -> Proved {
    let text = format!("{:.2} s passed", (now() - since).as_secs_f64());
    Proved(ProofKind::Time, text)
}

impl Driver {
    /// Probes the lock, and the other locks that A's process holds.
    pub(super) async fn probe(&mut self) -> Result<Proved, Stop> {
        self.settle().await?;
        let mut others = self.other_keys();
        others.retain(|key| self.state.holders(key).any(|g| g.actor.is_under_test()));
        // Half of the probes go to the newest locks, because the oldest may be about to expire.
        let newest = others.len().min(PROBED_OTHERS / 2);
        others.rotate_right(newest);
        others.truncate(PROBED_OTHERS);
        let mut evidence = self.probe_one(&self.name.clone()).await?;
        for key in &others {
            let Proved(kind, text) = self.probe_one(key).await?;
            if kind == ProofKind::Probe {
                evidence.0 = kind;
            }
            evidence.1 += &format!(". For another lock: {text}");
        }
        Ok(evidence)
    }

    /// Probes one lock. If it is free, the first rival takes it, and the next one probes that
    /// rival's hold.
    async fn probe_one(&mut self, key: &Arc<str>) -> Result<Proved, Stop> {
        let grants = self.state.grants.iter().filter(|g| g.hold.key == *key);
        let expected = grants.filter(|grant| self.must_hold(grant));
        let mut holders: Vec<Actor> = expected.map(|grant| grant.actor).collect();
        loop {
            let rival = self.prober(key)?;
            let (outcome, answered) = self.answer_to_probe(rival, key).await?;
            // An earlier holder must claim the lock or report its loss before it is told to
            // release, or the history would show neither two holders nor a lost lock.
            if outcome.is_grant() && self.lock.renews {
                let earlier = self.state.holders(key).map(|grant| grant.actor);
                let earlier = earlier.filter(|actor| *actor != rival && self.is_idle(*actor));
                for holder in earlier.collect::<Vec<_>>() {
                    self.synchronise(holder, answered).await?;
                }
            }
            for holder in &holders {
                self.prove_hold(*holder, key, answered).await?;
            }
            let has_room = match self.mode {
                Mode::Semaphore => self.state.holders(key).count() <= PERMITS as usize,
                _ => holders.is_empty(),
            };
            if outcome.is_grant() && has_room {
                holders.push(rival);
            } else if holders.is_empty() {
                return Ok(proved(rival, &outcome));
            } else {
                let names: Vec<String> = holders.iter().map(Actor::to_string).collect();
                let holders = names.join(" and ");
                let text = format!("{rival} {outcome}, while {holders} provably held the lock");
                return Ok(Proved(ProofKind::Probe, text));
            }
        }
    }

    /// Whether this grant must be held throughout for a probe to count. A holder under a fault is
    /// exempt, unless it has just been granted a lease that needs no renewal.
    fn must_hold(&self, grant: &Grant) -> bool {
        let is_kept_permit = !grant.actor.is_under_test() && !self.rivals().contains(&grant.actor);
        let is_fresh = grant.is_held() && grant.left(now()) >= self.lock.lease / 2;
        if grant.is_released || self.state.has_exited[grant.actor.worker()] {
            false
        } else if self.lock.facts.lease && !self.lock.renews && is_fresh {
            true
        } else {
            let lapses = grant.is_lapsing || (is_kept_permit && !self.lock.can_hold());
            // A fault that blocks a rival, as an open transaction of A does, can use up its lease.
            let follows = |end: Instant| (end..end + self.lock.lease).contains(&grant.granted);
            let was_blocked = grant.left(grant.granted) < self.lock.lease / 2
                && self.faults.iter().filter_map(|f| f.ended).any(follows);
            !lapses && !was_blocked && !self.is_disturbed(grant)
        }
    }

    /// Chooses the rival that tries the held lock next, if possible outside a holder's process. If
    /// clients block on a held lock, one that is already blocked is preferred to an idle one.
    pub(super) fn prober(&self, key: &Arc<str>) -> Result<Actor, Stop> {
        let holders: Vec<Actor> = self.state.holders(key).map(|g| g.actor).collect();
        let is_blocked = |rival: Actor| {
            let open = self.state.open_call(rival);
            open.is_some_and(|call| self.state[call].key == *key)
        };
        let candidates = self.rivals().iter().copied().filter(|rival| {
            !holders.contains(rival) && (self.is_idle(*rival) || is_blocked(*rival))
        });
        let preference = |rival: &Actor| {
            let is_beside_holder = holders.iter().any(|h| h.worker() == rival.worker());
            let would_block = self.lock.refusal.is_none();
            (is_beside_holder, is_blocked(*rival) != would_block)
        };
        let best = candidates.min_by_key(preference);
        best.ok_or_else(|| Stop::Missing("no rival was left to probe the lock".into()))
    }

    /// Has `rival` try the lock, and returns the outcome and its time. It retries after an error.
    async fn answer_to_probe(
        &mut self,
        rival: Actor,
        key: &Arc<str>,
    ) -> Result<(Outcome, Instant), Stop> {
        let deadline = now() + self.lock.timeout() + self.longest_fault();
        loop {
            // A rival that is blocked already must show that it still is.
            if self.state.open_call(rival).is_some() {
                self.state.changed_at = now();
            }
            let call = self
                .acquiring(rival, key, Terms::USUAL, Duration::ZERO)
                .await?;
            let outcome = self.outcome(call, self.window(call)).await?;
            let record = &self.state[call];
            if !outcome.is_error() || self.lock.refuses_with_error {
                let answered = record.result.as_ref().map_or_else(now, |(at, _)| *at);
                return Ok((outcome, answered));
            }
            if now() >= deadline {
                return Err(Stop::Missing(format!("{rival} {outcome} in every probe")));
            }
            self.sleep_until(record.invoked + self.lock.lease / 8)
                .await?;
        }
    }

    /// Requires that `holder` held the lock at `time`. A lease may be renewed without a report, so
    /// if it seems to have ended, the worker must confirm after `time` that it holds the lock.
    async fn prove_hold(&mut self, holder: Actor, key: &str, time: Instant) -> Result<(), Stop> {
        let is_within_lease = |driver: &Driver| {
            let grant = driver.state.grant(holder, key);
            grant.is_some_and(|grant| grant.is_held() && !grant.left(time).is_zero())
        };
        if is_within_lease(self) {
            return Ok(());
        }
        if self.lock.renews {
            self.synchronise(holder, time).await?;
            // A worker leaves out a claim for which its library is too slow to vouch.
            let is_claimed = |driver: &Driver| {
                let grant = driver.state.grant(holder, key).filter(|g| g.is_held());
                grant.map_or(Some(false), |g| (g.claimed >= Some(time)).then_some(true))
            };
            let missing = format!("{holder} claims the lock, or reports its loss");
            let deadline = now() + self.lock.timeout();
            if self.wait(deadline, missing, is_claimed).await? {
                return Ok(());
            }
        }
        Err(Stop::Missing(format!(
            "the hold of {holder} ended before a rival's probe was answered"
        )))
    }

    pub(super) async fn still_holds(&mut self, holder: Actor, key: &str) -> Result<Proved, Stop> {
        self.prove_hold(holder, key, now()).await?;
        let text = format!("{holder} provably held the lock throughout");
        Ok(Proved(ProofKind::Probe, text))
    }

    /// Has a rival try for a lock until it is granted, or an attempt at `end` or later fails.
    pub(super) async fn pursue(
        &mut self,
        rival: Actor,
        key: Arc<str>,
        end: Instant,
    ) -> Result<Outcome, Stop> {
        // An open transaction of A can block the rival's release for as long as the fault lasts.
        if let Some(call) = self.state.open_call(rival)
            && self.state[call].f == F::Release
        {
            self.observe(end, |driver| driver.state.answer(call).is_some())
                .await?;
            if let blocked @ Outcome::Waiting(_) = self.outcome(call, self.window(call)).await? {
                return Ok(blocked);
            }
        }
        loop {
            let (began, wait) = (now(), self.lock.watching().unwrap_or_default());
            let call = self.acquiring(rival, &key, Terms::USUAL, wait).await?;
            let has_returned = |driver: &Driver| driver.state.answer(call).is_some();
            self.observe(end, has_returned).await?;
            let outcome = self.outcome(call, self.window(call)).await?;
            let is_blocked = matches!(outcome, Outcome::Waiting(_));
            if outcome.is_grant() || is_blocked || began >= end {
                return Ok(outcome);
            }
            self.sleep_until(self.next_attempt(began).min(end)).await?;
        }
    }

    /// The time of a rival's next attempt. One comes just before A's lease ends, to expose a lease
    /// that is too short.
    fn next_attempt(&self, last: Instant) -> Instant {
        let regular = last + self.lock.lease / 8;
        let margin = self.lock.latency + self.lock.latency / 2 + Duration::from_millis(50);
        let holder = self.state.grant(A, &self.name);
        let aimed = holder.and_then(|grant| grant.earliest_expiry?.checked_sub(margin));
        let aimed = aimed.filter(|aimed| *aimed > now());
        aimed.map_or(regular, |aimed| aimed.min(regular))
    }

    pub(super) async fn contest(&mut self, time: Duration) -> Result<Proved, Stop> {
        self.let_lapse(time);
        if self.holds(B) {
            return Ok(already("B held the lock"));
        }
        Ok(proved(
            B,
            &self.pursue(B, self.name.clone(), now() + time).await?,
        ))
    }

    pub(crate) async fn take_over(&mut self, rival: Actor) -> Result<Proved, Stop> {
        if self.holds(rival) && self.has_most_of_lease(rival) {
            return Ok(already(format!("{rival} held the lock")));
        }
        let (key, began) = (self.name.clone(), now());
        for other in self.rivals() {
            if self.holds(*other) {
                self.release(*other, &key).await?;
            }
        }
        let end = self.long_after_expiry();
        let mut outcome = self.pursue(rival, key.clone(), end).await?;
        self.has_outlasted |= outcome.is_grant() && now() - began > self.lock.lease / 2;
        // A grant after a long wait may have no provable lease left.
        if outcome.is_grant() && !self.has_most_of_lease(rival) {
            self.release_fully(rival, &key).await?;
            outcome = self
                .pursue(rival, key.clone(), end.max(now() + self.lock.lease / 2))
                .await?;
        }
        if outcome.is_grant() {
            return Ok(proved(rival, &outcome));
        }
        // A refusal may only mean that a busy server is late with the expiry. An open transaction
        // of A can block a rival for good, but a slow rival looks the same.
        let is_blocked = self.lock.refusal.is_some() && matches!(outcome, Outcome::Waiting(_));
        let text = format!("{rival} {outcome}, long after the latest possible expiry");
        let settled_in = if is_blocked {
            Round::LongerLease
        } else {
            Round::Quiet
        };
        self.doubt(settled_in, &text)?;
        if let Some(held) = &mut self.held {
            held.must_be_brief = false;
        }
        Ok(Proved(ProofKind::Time, text))
    }

    /// The time at which a takeover is given up. If A's request is held, that is before A's call
    /// times out.
    fn long_after_expiry(&self) -> Instant {
        let since = self.faults.last().map_or_else(now, |fault| fault.began);
        let expiry = self.lock.expiry();
        match self.held {
            Some(held) if held.must_be_brief => {
                since + expiry.mul_f64(1.7).max(self.longest_lease())
            }
            _ => since + 3 * expiry + SLACK,
        }
    }

    /// A time that no lease outlasts. A service may grant more than it promises, which is known
    /// once a crashed holder's lease has been measured.
    pub(super) fn longest_lease(&self) -> Duration {
        let measured = self.lock.measured.expiry.get().copied().flatten();
        self.lock.leases((measured.unwrap_or(0.0) * 1.15).max(1.3))
    }

    pub(super) async fn outlast(&mut self) -> Result<Proved, Stop> {
        let since = self.faults.last().map_or_else(now, |fault| fault.began);
        let time = match self.held {
            _ if !self.lock.facts.lease => self.lock.silence(),
            Some(_) if self.has_outlasted => self.lock.leases(1.3),
            Some(_) => self.longest_lease(),
            None => self.longest_lease().max(self.lock.expiry().mul_f64(1.3)),
        };
        self.let_lapse(time);
        self.sleep_until(since + time).await?;
        Ok(waited(since))
    }

    /// Waits until the leases of a killed client have expired. A dead client cannot be a second
    /// holder, so a rival needs to try each of its locks only once.
    pub(super) async fn expire(&mut self) -> Result<Proved, Stop> {
        let is_kill = |fault: &&super::core::Fault| fault.report.kind == Some(FaultKind::Kill);
        let killed = self
            .faults
            .iter()
            .rfind(is_kill)
            .map_or_else(now, |f| f.began);
        let is_dead_holder =
            |grant: &&Grant| self.state.has_exited[grant.actor.worker()] && !grant.is_released;
        let dead = self.state.grants.iter().filter(is_dead_holder);
        let keys: Vec<Arc<str>> = dead.clone().map(|grant| grant.hold.key.clone()).collect();
        let Some(lease) = dead.filter_map(|grant| grant.ttl).max() else {
            return Ok(already("the killed client held no lease"));
        };
        // This is the rival that the ending gives the locks to.
        let rival = self
            .rivals()
            .iter()
            .copied()
            .rfind(|rival| self.is_idle(*rival));
        if let Some(rival) =
            rival.filter(|_| self.lock.may_need_inspection() && self.mode != Mode::Semaphore)
        {
            for key in &keys {
                let call = self
                    .acquiring(rival, key, Terms::USUAL, Duration::ZERO)
                    .await?;
                self.response(call).await?;
                self.release_fully(rival, key).await?;
            }
        }
        self.let_lapse(lease);
        self.sleep_until(killed + lease).await?;
        Ok(waited(killed))
    }

    pub(super) async fn sleep(&mut self, time: Duration) -> Result<Proved, Stop> {
        let since = now();
        self.let_lapse(time);
        self.sleep_until(since + time).await?;
        Ok(waited(since))
    }

    /// Marks the unrenewed leases that may expire while the case deliberately lets `time` pass.
    pub(super) fn let_lapse(&mut self, time: Duration) {
        if let Some(running) = &mut self.running {
            running.was_prolonged = true;
        }
        if self.lock.can_hold() {
            return;
        }
        let needed = time.saturating_add(self.lock.lease / 2);
        for grant in &mut self.state.grants {
            grant.is_lapsing |= grant.left(now()) < needed;
        }
    }

    /// Waits for a lease after the last fault, because the checks excuse the loss of a lock that
    /// was requested sooner.
    pub(super) async fn recover(&mut self) -> Result<Proved, Stop> {
        let healed = self.faults.iter().filter_map(|fault| fault.ended).max();
        let Some(healed) = healed.filter(|_| self.lock.renews) else {
            return Ok(already("no fault can affect a renewal"));
        };
        self.sleep_until(healed + self.lock.expiry()).await?;
        Ok(waited(healed))
    }

    pub(super) async fn notice(&mut self) -> Result<Proved, Stop> {
        let end = now() + self.lock.lease / 2;
        if !self.observe(end, |driver| !driver.holds(A)).await? {
            self.let_lapse(Duration::ZERO);
            self.synchronise(A, end).await?;
        }
        let text = if self.holds(A) {
            "A still claims the lock"
        } else {
            "A does not claim the lock"
        };
        Ok(Proved(ProofKind::Response, text.into()))
    }

    /// Lets A keep its lock for more than a lease, and then probes it. One probe at the end is
    /// enough, because a lock that expired in between is still free.
    pub(super) async fn keep(&mut self) -> Result<Proved, Stop> {
        let claims = |driver: &Driver| {
            let mut grants = driver.state.grants.iter();
            grants.any(|grant| grant.actor.is_under_test() && grant.is_held())
        };
        let has_rival = self.rivals().iter().any(|rival| self.holds(*rival));
        if !claims(self) {
            return Ok(already("A's process holds no lock"));
        }
        if !self.lock.renews && !has_rival {
            return Ok(already("the lock is not renewed"));
        }
        let time = self.lock.leases(1.2);
        self.let_lapse(time);
        self.observe(now() + time, |driver| !claims(driver)).await?;
        self.probe().await
    }

    pub(super) async fn renews(&mut self) -> Result<Proved, Stop> {
        let (since, lease) = (now(), self.lock.lease);
        if self.lock.facts.self_renewing {
            let after_first_lease = since + lease.mul_f64(1.1);
            self.sleep_until(after_first_lease).await?;
            self.prove_hold(A, &self.name.clone(), after_first_lease)
                .await?;
            let text = "A claims the lock after its first lease";
            return Ok(Proved(ProofKind::Response, text.into()));
        }
        let earlier = self.state.good_renewals;
        let renewed = |driver: &Driver| (driver.state.good_renewals > earlier).then_some(());
        self.wait(since + lease + SLACK, "A renews its lease", renewed)
            .await?;
        Ok(Proved(ProofKind::Response, "A reported a renewal".into()))
    }

    pub(super) async fn inspect(&mut self, actor: Actor) -> Result<Proved, Stop> {
        if !self.lock.may_need_inspection() {
            return Ok(already("this lock does not need to be seen to expire"));
        }
        let outcome = self.try_once(actor, Target::LOCK, Duration::ZERO).await?;
        if outcome.is_grant() {
            let why = format!("{actor} got the lock of the crashed holder before the takeover");
            return Err(Stop::Missing(why));
        }
        Ok(proved(actor, &outcome))
    }
}
