//! Implements the actions that start the lock operation that a case tests, such as a release, and
//! wait for it to end. What the proxy does to its requests in between is in `traffic.rs`.

use std::time::Duration;

use fencepost_proxy::{RequestId, Scope};
use fencepost_reports::suite::ProofKind;
use fencepost_workloads::protocol::Op;

use super::calls::{Outcome, proved};
use super::core::{Driver, Proved, Round, Running, Stop, already};
use super::process::{Call, now};
use crate::cases::Actor::{A, B, C};
use crate::cases::{Operation, SLACK, Target, Terms};

/// The time after a grant, in leases, during which a request does not count as a renewal. A library
/// that renews automatically may first send other requests, such as a watch on its key.
const AFTER_GRANT: f64 = 0.08;

/// The time without a new command, in leases, after which a background operation counts as ended.
const AFTER_LAST_REQUEST: f64 = 0.1;

/// The pause, in leases, between repeated attempts to acquire the lock.
const BETWEEN_TRIES: f64 = 0.05;

const RELEASE_FAILS: &str = "release() ends in an error although nothing disturbs it.";

impl Driver {
    pub(super) async fn start_operation(&mut self, operation: Operation) -> Result<Proved, Stop> {
        let is_known = self.next_trap.as_ref().is_some_and(|t| t.request.is_some());
        if operation == Operation::Renew && self.lock.facts.self_renewing && !is_known {
            self.sleep_until(now() + self.lock.leases(AFTER_GRANT))
                .await?;
        }
        let (mark, closed) = {
            let mut capture = self.proxy().capture();
            capture.scope = self.scope(operation);
            (capture.exchanges.len(), capture.closed)
        };
        // A client may connect again as soon as the outage ends, which also sets the trap.
        match operation {
            Operation::Connect => drop(self.restore_traffic()),
            _ => self.arm(),
        }
        let key = self.name.clone();
        let call = match operation {
            Operation::Renew => None,
            Operation::Release => Some(self.start_under_grant(A, &key, Op::Release)?),
            _ => Some(self.start_acquire(A, &key, Terms::USUAL, operation.wait(&self.lock))?),
        };
        self.running = Some(Running {
            operation,
            call,
            mark,
            renewals: self.state.renewals,
            closed,
            was_prolonged: false,
        });
        Ok(already(match call {
            Some(_) => "the call was sent to A",
            None => "A's own timer starts the renewal",
        }))
    }

    /// Decides which requests belong to the operation. Polls of `is_held` are excluded while client
    /// A holds the lock, unless a release sends the same request and so looks the same.
    pub(super) fn scope(&self, operation: Operation) -> Scope {
        let is_in_release = |poll: &String| self.lock.release.iter().any(|r| r.signature == *poll);
        let mut polls = self.lock.polls.clone();
        polls.retain(|poll| match operation {
            Operation::Renew | Operation::Reacquire => true,
            Operation::Release => !is_in_release(poll),
            _ => false,
        });
        // The names of the locks of one test differ only in the number after their last hyphen.
        let test = self.prefix.rsplit_once('-').map(|(test, _)| test.into());
        Scope {
            is_handshake: operation == Operation::Connect,
            polls,
            prefixes: test.map(|test| (test, self.prefix.to_string())),
        }
    }

    /// Repeats client A's call until it no longer fails. A call on a reset connection may fail
    /// without opening a new one.
    pub(super) async fn reconnect(&mut self) -> Result<Proved, Stop> {
        let (key, end) = (self.name.clone(), now() + self.lock.timeout());
        while let Some(call) = self.running()?.call {
            let outcome = |driver: &Driver| driver.outcome_so_far(call, driver.window(call));
            let has_stopped = |driver: &Driver| driver.is_trapped() || outcome(driver).is_some();
            self.observe(self.deadline(call), has_stopped).await?;
            let has_failed = outcome(self).is_some_and(|outcome| outcome.is_error());
            if !has_failed || self.lock.refuses_with_error || now() >= end {
                break;
            }
            let next_try = now() + self.lock.leases(BETWEEN_TRIES);
            self.observe(next_try, Driver::is_trapped).await?;
            let call = self.start_acquire(A, &key, Terms::USUAL, Duration::ZERO)?;
            self.running.iter_mut().for_each(|r| r.call = Some(call));
            if self.is_trapped() {
                break;
            }
        }
        let accepted = self.proxy().capture().accepted;
        Ok(already(format!("A has opened {accepted} connections")))
    }

    /// Tells the proxy at which request to stop for the next `Hold` action, if there is one.
    pub(super) fn arm(&mut self) {
        match self.next_trap.take() {
            Some(trap) => match trap.request {
                Some((_, request)) => self.proxy().set_trap(Some((request, trap.stop_at))),
                None => self.proxy().trap_next(trap.stop_at),
            },
            None => self.proxy().set_trap(None),
        }
    }

    pub(super) fn running(&self) -> Result<&Running, Stop> {
        let running = self.running.as_ref();
        running.ok_or_else(|| Stop::Missing("no operation has been started".into()))
    }

    pub(super) fn is_trapped(&self) -> bool {
        self.proxy().capture().trapped.is_some()
    }

    /// The distinct requests of the operation since its last disturbance.
    fn requests_so_far(&self) -> Vec<RequestId> {
        self.running.as_ref().map_or(Vec::new(), |running| {
            let renews = running.operation == Operation::Renew;
            self.proxy().capture().requests(running.mark, renews)
        })
    }

    pub(super) async fn hand_off(&mut self) -> Result<Proved, Stop> {
        let key = self.name.clone();
        let is_unreleased = self.state.grant(B, &key).is_some_and(|g| !g.is_released);
        let Some(call) = self.running()?.call.filter(|_| is_unreleased) else {
            return Ok(already("B had released the lock"));
        };
        let silence = self.lock.silence();
        let outcome = |driver: &Driver| {
            if driver.is_trapped() {
                return Some(None);
            }
            driver.outcome_so_far(call, silence).map(Some)
        };
        match self.wait(self.deadline(call), "A waits", outcome).await? {
            None => Ok(already("the proxy stopped A before it waited")),
            Some(waiting @ Outcome::Waiting(_)) if self.holds(B) => {
                let Proved(_, released) = self.release(B, &key).await?;
                let text = format!("A {waiting}, and then {released}");
                Ok(Proved(ProofKind::Waiting, text))
            }
            Some(outcome @ Outcome::Returned(_)) if !outcome.is_grant() => {
                let stop = if self.lock.cannot_wait {
                    Stop::OtherPath
                } else {
                    Stop::Suspect
                };
                Err(stop("the client does not wait for a lock".into()))
            }
            Some(_) => Err(Stop::Missing("B's hold ended before A waited".into())),
        }
    }

    pub(super) async fn release_or_try(&mut self) -> Result<Proved, Stop> {
        if self.holds(B) {
            self.release(B, &self.name.clone()).await
        } else {
            self.try_lock(C, Target::LOCK, Duration::ZERO).await
        }
    }

    /// The outcome of client A's call so far. Waiting counts as an outcome only while another
    /// client holds the lock or a fault is active. Otherwise the call must return.
    pub(super) fn end_of(&self, call: Call, window: Duration) -> Option<Outcome> {
        let is_kept_out = self.state.holders(&self.name).any(|g| g.actor != A);
        let may_wait = is_kept_out || self.has_active_fault();
        let outcome = self.outcome_so_far(call, window);
        outcome.filter(|outcome| may_wait || matches!(outcome, Outcome::Returned(_)))
    }

    pub(super) async fn finish(&mut self) -> Result<Proved, Stop> {
        let (evidence, has_succeeded) = match self.running()?.call {
            Some(call) => {
                let window = self.window(call);
                let outcome = |driver: &Driver| driver.end_of(call, window);
                let ending = self.wait(self.deadline(call), "A's operation ends", outcome);
                let outcome = ending.await?;
                if outcome.is_grant() {
                    self.require_usable_grant()?;
                }
                let is_release = self.running()?.operation == Operation::Release;
                if is_release && self.faults.is_empty() && outcome.is_error() {
                    self.requests = self.requests_so_far();
                    // Only a longer lease can show whether the failed release freed the lock.
                    let why = format!("A {outcome} in an undisturbed release");
                    self.doubt(Round::LongerLease, why)?;
                    self.notes.push(RELEASE_FAILS.into());
                }
                (proved(A, &outcome), !outcome.is_error())
            }
            None => (self.finish_renewal().await?, true),
        };
        self.requests = self.requests_so_far();
        if has_succeeded && self.faults.is_empty() && self.lock.endpoints > 0 {
            self.complete_recording().await?;
        }
        Ok(evidence)
    }

    /// Adds the requests that an undisturbed release sends after it has returned. Adds a note if
    /// the operation sent no request.
    async fn complete_recording(&mut self) -> Result<(), Stop> {
        let operation = self.running()?.operation;
        if self.requests.is_empty() {
            self.was_silent = !self.has_traffic().await?;
        }
        if operation == Operation::Release {
            self.await_silence().await?;
            self.requests = self.requests_so_far();
        }
        if self.requests.is_empty() {
            let note = format!("`{operation}` sent no request, so none could be disturbed.");
            self.notes.push(note);
        }
        Ok(())
    }

    /// Requires that A has some of its lease left after a disturbed acquire. Otherwise A cannot
    /// hold and release the lock, which is what reveals the state on the server. A slow client may
    /// need a longer lease for that.
    fn require_usable_grant(&mut self) -> Result<(), Stop> {
        let running = self.running()?;
        let is_brief = running.operation == Operation::Acquire && !running.was_prolonged;
        let grant = self.state.grant(A, &self.name);
        let is_spent = grant.is_some_and(|grant| grant.left(now()) <= self.lock.latency);
        if is_brief && is_spent && !self.faults.is_empty() {
            let why = "A's lease had run out when its acquire returned";
            return self.doubt(Round::LongerLease, why);
        }
        Ok(())
    }

    /// Whether an operation without requests relies on other traffic. A release may finish in the
    /// background or close the connection that has the lock, and a renewal may rest on keepalives.
    async fn has_traffic(&mut self) -> Result<bool, Stop> {
        let running = self.running()?;
        let (mark, closed) = (running.mark, running.closed);
        if running.operation.acquires() {
            return Ok(false);
        }
        let may_close = self.lock.facts.ends_with_connection || !self.lock.facts.lease;
        let has_traffic = |driver: &Driver| {
            let capture = driver.proxy().capture();
            (may_close && capture.closed > closed) || !capture.requests(mark, true).is_empty()
        };
        self.let_lapse(self.lock.lease);
        self.observe(now() + self.lock.lease, has_traffic).await
    }

    async fn finish_renewal(&mut self) -> Result<Proved, Stop> {
        let (earlier, lock) = (self.running()?.renewals, &self.lock);
        let text = if !lock.facts.self_renewing {
            let has_ended = |d: &Driver| (d.state.renewals > earlier || !d.holds(A)).then_some(());
            let deadline = now() + lock.timeout() + SLACK;
            // While A recovers from a fault, it may free the lock before it gives up its claim.
            while !self.faults.is_empty() && now() < deadline && !self.holds(B) {
                let next_try = now() + self.lock.leases(BETWEEN_TRIES);
                if self.observe(next_try, |d| has_ended(d).is_some()).await? {
                    break;
                }
                self.try_once(B, Target::LOCK, Duration::ZERO).await?;
            }
            self.wait(deadline, "A's renewal ends", has_ended).await?;
            "A reported the result of its renewal"
        } else if lock.endpoints == 0 {
            return self.renews().await;
        } else {
            self.await_own_renewal().await?;
            "A has sent no new command since"
        };
        match (self.holds(A), self.faults.is_empty()) {
            (true, _) => Ok(Proved(ProofKind::Response, text.into())),
            (false, false) => Ok(Proved(ProofKind::Response, "A gave up the lock".into())),
            (false, true) => Err(Stop::Missing("A lost the lock before it renewed".into())),
        }
    }

    /// Waits for a library's automatic renewal. Nothing reports its end, so this waits until the
    /// client stops sending requests.
    async fn await_own_renewal(&mut self) -> Result<(), Stop> {
        if self.faults.is_empty() {
            let has_begun = |d: &Driver| !d.holds(A) || !d.requests_so_far().is_empty();
            self.observe(now() + self.lock.leases(1.2), has_begun)
                .await?;
        }
        self.await_silence().await
    }

    async fn await_silence(&mut self) -> Result<(), Stop> {
        let (since, mark) = (now(), self.running()?.mark);
        let window = self.lock.leases(AFTER_LAST_REQUEST) + self.lock.latency / 2;
        let is_silent = |driver: &Driver| {
            let last = driver.last_new_command(A, mark, &driver.name);
            (now() >= last.map_or(since, |last| last.max(since)) + window).then_some(())
        };
        let deadline = since + self.lock.timeout() + SLACK;
        self.wait(deadline, "A's requests end", is_silent).await
    }

    /// Keeps the fault active until the operation has ended, but for no longer than `time`.
    pub(super) async fn endure(
        &mut self,
        time: Duration,
        note: Option<&String>,
    ) -> Result<Proved, Stop> {
        let (call, earlier) = (self.running()?.call, self.running()?.renewals);
        let has_ended = |driver: &Driver| match call {
            Some(call) => driver.state.answer(call).is_some(),
            None => driver.state.renewals > earlier || !driver.holds(A),
        };
        let end = now() + time;
        let was_over = has_ended(self);
        if !was_over {
            self.let_lapse(time);
        }
        if !self.observe(end, has_ended).await? {
            self.notes.extend(note.cloned());
            return Ok(Proved(ProofKind::Time, "A reported no result".into()));
        }
        let answer = call.and_then(|call| self.state.answer(call).cloned());
        Ok(match answer {
            Some(answer) => proved(A, &Outcome::Returned(answer)),
            None => Proved(ProofKind::Response, "A reported a renewal or a loss".into()),
        })
    }
}
