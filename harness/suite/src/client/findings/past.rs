//! Reads a failed case's history up to the moment of the failure, and answers questions about its
//! calls and faults. `diagnosis.rs` uses the answers to decide whether an acquire, a renewal or a
//! release caused the failure.
//!
//! A is the client under test, and its rivals are the clients that compete with it. A hold lasts
//! from a grant until its release. A `GrantRecord` is a grant that the checker cites in the
//! violation. A call ends as `Ok`, as `Fail` if it was refused, or as `Info` if an error left its
//! outcome unknown. Times are in nanoseconds, and a parameter `end` is the time of the failure.

use std::ops::Range;
use std::path::Path;

use fencepost_checker::verdict::{GrantRecord, Symptom};
use fencepost_history::body::{Action, Body, worker_named};
use fencepost_history::stamp::millis;
use fencepost_history::{Baseline, Event, EventType, F, Process, Reader, Refusal, names};

use crate::lock::{Actor, Operation};

/// Faults after which a client sees an error.
pub(super) const ERRORS: &[&str] = &[
    "drop-request",
    "drop-response",
    "error-reply",
    "error-replies",
    "kind-refused",
    "writes-refused",
    "outage",
    "no-response",
    "silent-request",
    "silent-response",
];

/// An acquire, renewal or release of the history.
pub(super) struct Call {
    pub actor: Actor,
    /// The operation, such as `F::Acquire`.
    pub f: F,
    /// The name of the lock.
    pub key: Option<String>,
    pub invoked: i64,
    /// When and how the call returned, if it did so before the failure.
    result: Option<(i64, EventType)>,
    /// The lease that the call was granted, if it is a successful acquire.
    pub ttl_ms: Option<u64>,
    /// Whether the call was refused because the lock was held.
    is_busy: bool,
}

impl Call {
    /// Whether this is a call of the operation `f` that ended as `kind`.
    pub(super) fn is(&self, f: F, kind: EventType) -> bool {
        self.f == f && self.result.is_some_and(|(_, own)| own == kind)
    }

    pub(super) fn is_open_at(&self, time: i64) -> bool {
        (self.invoked..=self.ended()).contains(&time)
    }

    /// When the call returned, or `i64::MAX` if it had not returned by the time of the failure.
    pub(super) fn ended(&self) -> i64 {
        self.result.map_or(i64::MAX, |(time, _)| time)
    }
}

/// The history of a case up to its failure.
pub(super) struct Past {
    pub calls: Vec<Call>,
    /// The name and start of each fault. Consecutive faults with the same name count as one.
    pub faults: Vec<(String, i64)>,
    /// When the last fault ended, or `None` if it is still active.
    healed: Option<i64>,
    /// The numbers of the workers that have exited.
    pub dead: Vec<usize>,
    /// The worker, the lock and the time of each successful renewal that a worker made by itself.
    renewals: Vec<(usize, Option<String>, i64)>,
    /// When a client first reported that it had lost a lock.
    pub first_loss: Option<i64>,
    /// Whether the client sends its requests to several servers, and needs a quorum of them.
    pub uses_quorum: bool,
}

impl Past {
    /// Reads the history in `dir` up to the time `end`. An unreadable history counts as empty.
    pub(super) fn read(dir: &Path, end: i64) -> Past {
        let records = Reader::open(&dir.join("history.jsonl"))
            .into_iter()
            .flatten();
        let events = records.flatten().map(|record| record.event);
        let mut past = Past {
            calls: Vec::new(),
            faults: Vec::new(),
            healed: None,
            dead: Vec::new(),
            renewals: Vec::new(),
            first_loss: None,
            uses_quorum: false,
        };
        events
            .take_while(|e| e.time <= end)
            .for_each(|e| past.add(&e));
        past
    }

    fn add(&mut self, event: &Event) {
        self.uses_quorum |= Baseline::of(event).is_some_and(|baseline| baseline.uses_quorum);
        match (&event.process, Body::decode(event)) {
            (Process::Client(process), Body::Call(call)) => self.calls.push(Call {
                actor: Actor::of_process(*process),
                f: call.f,
                key: event.key.as_deref().map(Into::into),
                invoked: event.time,
                result: None,
                ttl_ms: None,
                is_busy: false,
            }),
            // Any other event of a client completes that client's last call.
            (Process::Client(process), body) => {
                let actor = Actor::of_process(*process);
                if let Some(call) = self.calls.iter_mut().rfind(|call| call.actor == actor) {
                    call.result = Some((event.time, event.kind));
                    call.is_busy = event.says(Refusal::Busy);
                    if let Body::Granted(granted) = body {
                        call.ttl_ms = granted.ttl_ms.flatten().map(|ms| ms as u64);
                    }
                }
            }
            (_, Body::Fault(fault)) if fault.action == Action::Install => {
                let name = fault.fault.trim_start_matches(names::PROXY);
                if self.faults.last().is_none_or(|(last, _)| last != name) {
                    self.faults.push((name.into(), event.time));
                }
                self.healed = None;
            }
            (_, Body::Fault(_)) => self.healed = Some(event.time),
            (Process::Named(name), Body::Exit { .. }) => {
                self.dead
                    .extend(worker_named(name).map(|worker| worker as usize));
            }
            (Process::Named(name), Body::OwnRenewal { ok: Some(true), .. }) => {
                let worker = worker_named(name).unwrap_or_default() as usize;
                let key = event.key.as_deref().map(Into::into);
                self.renewals.push((worker, key, event.time));
            }
            (_, Body::Lost { .. }) => self.first_loss = self.first_loss.or(Some(event.time)),
            _ => {}
        }
    }

    /// Whether another client took the lock from a live holder whose lease had expired. Unless
    /// `grants` is empty, it must include the grant of one of the two.
    pub(super) fn has_expiry(&self, grants: &[GrantRecord]) -> bool {
        let granted = || {
            self.calls
                .iter()
                .filter(|c| c.is(F::Acquire, EventType::Ok))
        };
        let is_cited = |call: &Call| grants.iter().any(|g| g.granted.time == call.ended());
        granted().any(|old| {
            let is_relevant = |new: &&Call| grants.is_empty() || is_cited(old) || is_cited(new);
            let mut takers = granted().filter(is_relevant);
            takers.any(|new| self.takes_expired(old, new))
        })
    }

    /// Whether the acquire `new` took the lock from the live holder of `old`, who had not released
    /// it and whose lease had run out.
    fn takes_expired(&self, old: &Call, new: &Call) -> bool {
        let (hold, worker) = (old.ended()..=new.ended(), old.actor.worker());
        let mut calls = self.calls.iter();
        let is_released = calls.any(|call| {
            let is_own = call.actor == old.actor && call.key == old.key && call.f == F::Release;
            is_own && hold.contains(&call.ended())
        });

        // The lease is counted from the last automatic renewal, or else from the grant.
        let mut renewals = self.renewals.iter();
        let renewal = renewals
            .rfind(|(of, key, time)| *of == worker && *key == old.key && hold.contains(time));
        let confirmed = renewal.map_or(old.ended(), |(.., time)| *time);
        // Nine tenths of the lease are enough, because the lease began a little before the response
        // that confirmed it.
        let has_run_out = |ms| new.ended() - confirmed > millis(ms) / 10 * 9;

        let is_rival = new.actor != old.actor && new.key == old.key;
        is_rival
            && !is_released
            && !self.dead.contains(&worker)
            && old.ttl_ms.is_some_and(has_run_out)
    }

    /// Whether the call that ended at `end` was not refused as busy, and that client's last
    /// release, if any, had succeeded. The caller knows that the call failed, so it must have had
    /// an error.
    pub(super) fn fails_after_good_release(&self, end: i64) -> bool {
        self.call_ending_at(end).is_some_and(|failed| {
            let mut own = self.calls.iter().filter(|call| call.actor == failed.actor);
            let release = own.rfind(|call| call.f == F::Release);
            !failed.is_busy && release.is_none_or(|call| call.is(F::Release, EventType::Ok))
        })
    }

    /// The calls of other clients on the same lock that overlapped the hold of `grant`, oldest
    /// first.
    fn beside(&self, grant: &GrantRecord) -> impl DoubleEndedIterator<Item = &Call> {
        let holder = Actor::of_process(grant.who.process);
        let end = self.calls.iter().find(|call| {
            call.actor == holder && call.f == F::Release && call.invoked > grant.granted.time
        });
        let end = end.map_or(i64::MAX, |release| release.invoked);
        self.calls.iter().filter(move |call| {
            let overlaps = call.ended() > grant.granted.time && call.invoked < end;
            call.actor != holder && call.key.as_deref() == Some(&grant.lock) && overlaps
        })
    }

    /// Whether an acquire was refused during the hold of `grant`, and ended in `period`. Such an
    /// attempt can leave an entry behind, or clean up the holder's.
    pub(super) fn has_refusal_beside(&self, grant: &GrantRecord, period: Range<i64>) -> bool {
        let mut calls = self.beside(grant);
        calls.any(|call| call.is(F::Acquire, EventType::Fail) && period.contains(&call.ended()))
    }

    /// Whether a rival's acquire was in flight when `grant` was returned.
    fn was_contested(&self, grant: &GrantRecord) -> bool {
        let mut calls = self.beside(grant);
        calls.any(|call| call.f == F::Acquire && call.is_open_at(grant.granted.time))
    }

    /// Whether another client's acquire overlapped the hold of `grant`, and ended in an error.
    fn has_error_beside(&self, grant: &GrantRecord) -> bool {
        let mut calls = self.beside(grant);
        calls.any(|call| call.is(F::Acquire, EventType::Info))
    }

    pub(super) fn calls_of_a(&self) -> impl DoubleEndedIterator<Item = &Call> {
        self.calls.iter().filter(|call| call.actor == Actor::A)
    }

    /// Whether client A was inside an acquire at `time`.
    pub(super) fn was_acquiring(&self, time: i64) -> bool {
        self.calls_of_a()
            .any(|call| call.f == F::Acquire && call.is_open_at(time))
    }

    pub(super) fn call_ending_at(&self, time: i64) -> Option<&Call> {
        self.calls.iter().rfind(|call| call.ended() == time)
    }

    /// Whether the acquire that was granted at `end` had waited for more than half of its lease.
    pub(super) fn was_kept_waiting(&self, end: i64) -> bool {
        let lease = |call: &Call| call.ttl_ms.map_or(i64::MAX, millis);
        (self.call_ending_at(end)).is_some_and(|call| end - call.invoked > lease(call) / 2)
    }

    /// Whether the call that ended at `end` was waiting when an earlier acquire gave up.
    pub(super) fn has_outlived_waiter(&self, end: i64) -> bool {
        let Some(last) = self.call_ending_at(end) else {
            return false;
        };
        let mut earlier = self.calls.iter().filter(|call| call.invoked < last.invoked);
        earlier.any(|call| call.is(F::Acquire, EventType::Fail) && last.is_open_at(call.ended()))
    }

    /// Whether the call that ended at `end` is an acquire that missed the last holder's release.
    /// This is false if an error or a crash could have left an entry that blocks the acquire.
    pub(super) fn has_missed_release(&self, end: i64) -> bool {
        let Some(wait) = self.call_ending_at(end).filter(|call| call.f == F::Acquire) else {
            return false;
        };

        let mut earlier = self
            .calls
            .iter()
            .filter(|c| c.key == wait.key && c.ended() < end);
        let has_error = earlier.clone().any(|call| call.is(call.f, EventType::Info))
            || self
                .faults
                .iter()
                .any(|(name, _)| ERRORS.contains(&&**name));

        // The last call that succeeded on this lock must be a release that ended during the wait.
        let last = earlier.rfind(|call| call.is(call.f, EventType::Ok));
        let is_released =
            last.is_some_and(|call| call.f == F::Release && wait.is_open_at(call.ended()));
        is_released && !has_error && self.dead.is_empty()
    }

    /// Whether another holder, such as a second reader, released the lock during the hold of
    /// `grant` and just before `end`, which means within half of the shortest lease. This is false
    /// after any fault.
    pub(super) fn follows_release(&self, grant: &GrantRecord, end: i64) -> bool {
        let shortest = self.calls.iter().filter_map(|call| call.ttl_ms).min();
        let recently = shortest.map_or(i64::MIN, |ms| end - millis(ms) / 2);
        let since = recently.max(grant.granted.time);
        let mut calls = self.beside(grant);
        self.faults.is_empty() && calls.any(|call| call.f == F::Release && call.invoked > since)
    }

    /// When the failed round began, in a case that repeats the same calls in rounds. That is when
    /// the earliest of `grants` was requested, or the history's last grant if `grants` is empty.
    pub(super) fn start_of_round(&self, grants: &[GrantRecord]) -> Option<i64> {
        let last = self.calls.iter().rfind(|c| c.is(F::Acquire, EventType::Ok));
        let first = grants.iter().map(|grant| grant.acquire.time).min();
        first.or(last.map(|call| call.invoked))
    }

    /// Whether a lock was refused just after a hold during which nothing else had happened: a
    /// grant, a release and a refusal of one lock are consecutive calls.
    fn has_plain_leak(&self) -> bool {
        self.calls.windows(3).any(|calls| {
            calls.iter().all(|call| call.key == calls[0].key)
                && calls[0].is(F::Acquire, EventType::Ok)
                && calls[1].f == F::Release
                && calls[2].is(F::Acquire, EventType::Fail)
        })
    }

    /// Whether `grant` was requested after the last fault had ended.
    pub(super) fn is_later_hold(&self, grant: &GrantRecord) -> bool {
        self.healed.is_some_and(|end| end < grant.acquire.time)
    }

    /// The fault that most likely caused the failure, which is normally the last. If that ended
    /// before `grant` was requested, a clock skew is preferred, because it is never healed.
    pub(super) fn likeliest_fault(&self, grant: Option<&GrantRecord>) -> Option<&(String, i64)> {
        let is_later = grant.is_some_and(|grant| self.is_later_hold(grant));
        let skew = self
            .faults
            .iter()
            .find(|(name, _)| name == names::WALL_CLOCK);
        skew.filter(|_| is_later).or(self.faults.last())
    }

    /// Whether a fault may be the cause of the failure. It cannot cause the loss of a lock that was
    /// requested after the fault had ended.
    pub(super) fn may_blame_fault(
        &self,
        symptom: Option<Symptom>,
        grant: Option<&GrantRecord>,
    ) -> bool {
        let is_later = grant.is_some_and(|grant| self.is_later_hold(grant));
        let is_later_loss = is_later && symptom == Some(Symptom::Lost);
        !self.faults.is_empty() && !is_later_loss
    }

    /// Whether two holds of one lock had unequal leases, of which only one had run out by `end`.
    /// For example, a holder with a lease of 6 s acquires its lock again for 1 s, and the failure
    /// comes after 2 s. This is false after any fault, or if a release came between the two grants.
    pub(super) fn was_cut_short(&self, end: i64) -> bool {
        let grants: Vec<&Call> = self.calls.iter().filter(|c| c.ttl_ms.is_some()).collect();
        let has_expired = |call: &Call| call.invoked + millis(call.ttl_ms.unwrap_or(0)) < end;
        let is_cut_short = |pair: &[&Call]| {
            let (first, second) = (pair[0], pair[1]);
            let between = first.invoked..second.ended();
            let is_release = |call: &Call| call.f == F::Release && between.contains(&call.invoked);
            let is_joined = first.key == second.key && !self.calls.iter().any(is_release);
            is_joined && first.ttl_ms != second.ttl_ms && has_expired(first) != has_expired(second)
        };
        self.faults.is_empty() && grants.windows(2).any(is_cut_short)
    }

    /// Whether, at `time`, the lease of `grant` had expired if counted from the last request that
    /// extended it, but not if counted from the response.
    pub(super) fn lasts_only_from_response(&self, grant: &GrantRecord, time: i64) -> bool {
        let holder = Actor::of_process(grant.who.process);
        let extends = |c: &&Call| c.is(F::Acquire, EventType::Ok) || c.is(F::Renew, EventType::Ok);
        let mut calls = self.calls.iter().filter(|call| call.actor == holder);
        let last = calls.rfind(extends).zip(grant.lease);
        last.is_some_and(|(call, lease)| call.is_open_at(time - lease.length))
    }

    /// The operation that made the holder of `grant` lose its lock (`Symptom::Lost`), or that left
    /// the lock taken after its release (`Symptom::Leak`). The first rule of the `match` that
    /// applies decides.
    pub(super) fn suspect(&self, symptom: Symptom, grant: &GrantRecord, end: i64) -> Operation {
        let holder = Actor::of_process(grant.who.process);
        let last_of_holder = self.calls.iter().rfind(|call| call.actor == holder);
        let has_moved_on = last_of_holder.is_some_and(|c| c.key.as_deref() != Some(&grant.lock));
        let final_release = last_of_holder.filter(|call| call.f == F::Release);
        let has_release_failed =
            final_release.is_some_and(|call| !call.is(F::Release, EventType::Ok));

        // For a loss, only a refusal within the last half lease counts. A holder notices a loss at
        // its next renewal, so an earlier refusal is not the cause.
        let since = match grant.lease {
            Some(lease) if symptom == Symptom::Lost => end - lease.length / 2,
            _ => i64::MIN,
        };

        let stale = self.beside(grant).rfind(|call| call.f != F::Acquire);
        match stale.and_then(|call| Operation::of(call.f.name())) {
            // Another client released or renewed the lock during the hold.
            Some(operation) if symptom == Symptom::Lost => operation,
            // The holder's release did not succeed, or nothing else can have left the lock taken.
            _ if has_release_failed || (symptom == Symptom::Leak && self.has_plain_leak()) => {
                Operation::Release
            }
            // A client that has used another lock since may be renewing that one instead.
            _ if symptom == Symptom::Lost && has_moved_on => Operation::Renew,
            // A refused acquire may have left an entry behind, or removed the holder's.
            _ if self.has_refusal_beside(grant, since..i64::MAX) => Operation::Acquire,
            // An acquire that ended in an error may have taken the lock just after the release.
            _ if symptom == Symptom::Leak && self.has_error_beside(grant) => Operation::Acquire,
            // If it was not the holder's release that showed the loss, the renewals are to blame.
            _ if symptom == Symptom::Lost && final_release.is_none_or(|c| c.ended() != end) => {
                Operation::Renew
            }
            // If a rival raced for the grant, the holder's release has only revealed the loss.
            _ if symptom == Symptom::Lost && self.was_contested(grant) => Operation::Acquire,
            _ => Operation::Release,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use serde_json::json;

    use super::*;

    fn call(actor: Actor, f: F, time: std::ops::Range<i64>, kind: EventType) -> Call {
        Call {
            actor,
            f,
            key: Some("lock".into()),
            invoked: time.start,
            result: Some((time.end, kind)),
            ttl_ms: None,
            is_busy: false,
        }
    }

    fn grant_to_b(time: i64) -> GrantRecord {
        let grant = json!({
            "id": 0, "lock": "lock", "who": {"process": 2, "worker": 1, "client": 0},
            "acquire": {"index": 0, "time": time}, "granted": {"index": 1, "time": time + 1},
        });
        serde_json::from_value(grant).unwrap()
    }

    fn past_of(calls: Vec<Call>) -> Past {
        let empty = Past::read(Path::new("no-such-folder"), 0);
        Past { calls, ..empty }
    }

    #[test]
    fn a_waiter_that_follows_a_release_has_not_cut_the_holders_lease_short() {
        let grant = |actor, time, ttl_ms| Call {
            ttl_ms: Some(ttl_ms),
            ..call(actor, F::Acquire, time, EventType::Ok)
        };
        let mut past = past_of(vec![
            grant(Actor::A, 0..1, 6000),
            grant(Actor::A2, 2..5, 1000),
        ]);
        assert!(past.was_cut_short(millis(2000)));
        past.calls
            .push(call(Actor::A, F::Release, 3..4, EventType::Ok));
        assert!(!past.was_cut_short(millis(2000)));
    }

    #[test]
    fn a_grant_after_most_of_a_lease_was_kept_waiting() {
        let waited = |ms| {
            let mut grant = call(Actor::A2, F::Acquire, 0..millis(ms), EventType::Ok);
            grant.ttl_ms = Some(1000);
            past_of(vec![grant]).was_kept_waiting(millis(ms))
        };
        assert!(waited(900) && !waited(20));
    }

    #[test]
    fn a_hold_after_an_outage_is_blamed_on_the_clock_that_is_still_skewed() {
        let mut past = past_of(Vec::new());
        past.faults = vec![(names::WALL_CLOCK.into(), 1), ("outage".into(), 2)];
        past.healed = Some(5);
        let fault = |time| &past.likeliest_fault(Some(&grant_to_b(time))).unwrap().0;
        assert_eq!([fault(0), fault(6)], ["outage", names::WALL_CLOCK]);
    }

    #[test]
    fn a_leak_is_blamed_on_a_waiter_whose_acquire_ended_in_an_error() {
        let grant = grant_to_b(0);
        let mut past = past_of(vec![
            call(Actor::B, F::Acquire, 0..1, EventType::Ok),
            call(Actor::A, F::Acquire, 2..4, EventType::Info),
            call(Actor::B, F::Release, 3..5, EventType::Ok),
            call(Actor::B, F::Acquire, 6..7, EventType::Fail),
        ]);
        assert_eq!(past.suspect(Symptom::Leak, &grant, 7), Operation::Acquire);
        past.calls.remove(1);
        assert_eq!(past.suspect(Symptom::Leak, &grant, 7), Operation::Release);
    }

    #[test]
    fn a_waiter_has_missed_a_release_only_if_nothing_else_can_block_it() {
        let mut past = past_of(vec![
            call(Actor::B, F::Acquire, 0..1, EventType::Ok),
            call(Actor::A, F::Acquire, 2..9, EventType::Info),
            call(Actor::B, F::Release, 3..4, EventType::Ok),
        ]);
        assert!(past.has_missed_release(9));
        past.calls
            .push(call(Actor::C, F::Acquire, 1..5, EventType::Info));
        assert!(!past.has_missed_release(9));
    }

    #[test]
    #[allow(clippy::unwrap_used)]
    fn a_loss_is_blamed_on_acquire_if_a_rival_raced_for_the_grant() {
        let grant = r#"{"id": 0, "lock": "a", "who": {"process": 0},
            "acquire": {"index": 0, "time": 0}, "granted": {"index": 1, "time": 2}}"#;
        let grant = serde_json::from_str(grant).unwrap();
        let call = |actor, f, invoked, result| Call {
            actor,
            f,
            key: Some("a".into()),
            invoked,
            result,
            ttl_ms: None,
            is_busy: false,
        };
        let mut past = Past::read(Path::new("absent"), 0);
        past.calls
            .push(call(Actor::A, F::Release, 3, Some((4, EventType::Ok))));
        assert_eq!(past.suspect(Symptom::Lost, &grant, 4), Operation::Release);
        past.calls.insert(0, call(Actor::B, F::Acquire, 1, None));
        assert_eq!(past.suspect(Symptom::Lost, &grant, 4), Operation::Acquire);
    }
}
