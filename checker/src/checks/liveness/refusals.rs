//! Decides, for the `freed-in-time` check, when `busy` responses prove that the service failed to
//! free a lock that no client holds.
//!
//! A `busy` response (a *refusal*) is correct if a concurrent acquire turns out to have got the
//! lock. A refusal therefore counts only after every acquire that overlapped it has failed.
//! Refusals that count form a *streak*, which ends when the lock passes to another client or a
//! fault intervenes. A streak is a violation if it lasts too long.

use std::collections::VecDeque;

use fencepost_history::{EventType, Refusal, RunFile};
use smallvec::SmallVec;

use super::vacancy::{Vacancy, allowance};
use crate::checks::Cx;
use crate::fold::{Mode, Op, Stamp, Who};

/// A free lock may be refused for this long, before `allowance` scales it.
const GRACE: i64 = 250_000_000;
/// A streak within the allowance is still a violation if it lasts longer than `BRIEF`, and the lock
/// has had `REPEATS` such streaks.
const BRIEF: i64 = 200_000_000;
const REPEATS: u32 = 3;
/// A response that is no later than this shows no sign of a slow service or machine.
const PROMPT: i64 = 20_000_000;
/// The longest pause between a polling client's last attempt and the end of its wait.
const LAST_TRY: i64 = 500_000_000;

/// The earliest time at which an acquire can have made its last attempt. An acquire that gave up
/// early may have been refused at once, and its response may have been delayed.
pub(super) fn last_attempt(op: &Op, now: Stamp) -> i64 {
    let last = op.wait_over() - LAST_TRY;
    if last <= now.time {
        op.invoke.time.max(last)
    } else {
        op.invoke.time
    }
}

/// An acquire that was refused during a vacancy.
#[derive(Clone, Copy)]
pub(super) struct Refused {
    pub who: Who,
    pub invoke: Stamp,
    pub response: Stamp,
    pub vacancy: Vacancy,
    last_attempt: i64,
    /// No other acquire overlapped it, so it did not lose a split vote or wait in a queue.
    alone: bool,
    /// It did not wait and returned promptly, so it was not a timeout.
    immediate: bool,
    /// It was refused after the vacancy's deadline.
    pub overdue: bool,
    /// The lock's counters when it was refused.
    handoffs: u64,
    stalled: i64,
}

/// Refusals with no handoff and no fault between them.
#[derive(Clone, Copy)]
pub(super) struct Streak {
    pub first: Refused,
    pub last: Refused,
    pub count: u64,
    /// The time from which the lock is known to have been unavailable.
    pub start: i64,
    /// The time during which at least one of the refused acquires was open.
    covered: i64,
    brief: bool,
    reported: bool,
}

#[derive(Default)]
pub(super) struct Refusals {
    /// The invocation indexes of the open acquires, oldest first.
    open: SmallVec<u64, 4>,
    last_response: u64,
    last_owner: Option<u64>,
    handoffs: u64,
    /// The total time for which waiters that timed out may have stayed in a queue, the end of the
    /// last such period, and the total at the last grant.
    stalled: i64,
    stalled_until: i64,
    stalled_at_grant: i64,
    pending: VecDeque<Refused>,
    streak: Option<Box<Streak>>,
    brief_streaks: u32,
}

impl Refusals {
    pub(super) fn requested(&mut self, op: &Op) {
        self.open.push(op.invoke.index);
    }

    /// Handles the response to an acquire. `vacancy` is the lock's vacancy just before the
    /// response.
    pub(super) fn returned(&mut self, cx: &Cx<'_>, op: &Op, vacancy: Option<Vacancy>) {
        let now = cx.seen.now;
        self.open.retain(|index| *index != op.invoke.index);
        let alone = self.open.is_empty() && self.last_response <= op.invoke.index;
        self.last_response = now.index;
        if cx.event.kind != EventType::Fail {
            let grant = cx.seen.granted.and_then(|id| cx.fold.grant(id));
            let held_from = grant.map_or(op.invoke, |g| g.asked);
            let earlier = (self.pending).partition_point(|r| r.response.index < held_from.index);
            self.pending.truncate(earlier);
            // A client that leaked a session lock can re-enter it, and readers can join a leaked
            // read lock, so neither is a handoff.
            if grant.is_some() && op.mode != Mode::Shared {
                let owner = Some(cx.fold.caller(op.process));
                self.handoffs += u64::from(std::mem::replace(&mut self.last_owner, owner) != owner);
            }
            self.stalled_at_grant = self.stalled;
            return;
        }
        // A waiter stays in the queue until the service removes it. If its response was late, the
        // notification that it was first in line may have been as late.
        let (late, stalled) = (now.time.saturating_sub(op.wait_over()), self.stalled);
        if late > PROMPT {
            self.stalled += late.saturating_mul(2).min(now.time - self.stalled_until);
            self.stalled_until = now.time;
        }
        let Some(vacancy) = vacancy.filter(|_| cx.event.says(Refusal::Busy)) else {
            return;
        };
        let last_attempt = last_attempt(op, now);
        // Clients that arrive together at a lock that has long been idle may split the vote.
        let split = |end| !alone && !vacancy.orphaned && op.invoke.time > end;
        let overdue = vacancy
            .deadline
            .is_some_and(|end| last_attempt > end && !split(end));
        let free = op.invoke.index > vacancy.since.index
            && vacancy.free_from.is_some_and(|from| op.invoke.time >= from);
        if overdue || free {
            let disturbed = vacancy.since == vacancy.fault_free_since;
            self.pending.push_back(Refused {
                who: op.who,
                invoke: op.invoke,
                response: now,
                vacancy,
                last_attempt,
                alone,
                immediate: op.wait() == 0 && late <= PROMPT,
                overdue,
                handoffs: self.handoffs,
                stalled: if disturbed {
                    stalled
                } else {
                    self.stalled_at_grant
                },
            });
        }
    }

    /// The next streak that has become a violation. Each is returned once.
    pub(super) fn violation(&mut self, run: &RunFile) -> Option<Streak> {
        let oldest_open = self.open.first().copied().unwrap_or(u64::MAX);
        while let Some(r) = self
            .pending
            .pop_front_if(|r| r.response.index < oldest_open)
        {
            let period = |r: &Refused| (r.handoffs, r.vacancy.fault_free_since);
            self.streak.take_if(|s| period(&s.last) != period(&r));
            let s = self.streak.get_or_insert_with(|| Box::new(Streak::new(r)));
            let counted = if s.count > 0 {
                s.last.response.time
            } else {
                i64::MIN
            };
            s.covered += r.response.time - r.invoke.time.max(counted);
            (s.last, s.count) = (r, s.count + 1);

            // Rivals can block each other only while their acquires are open.
            let evidence = if r.alone { i64::MAX } else { s.covered };
            let stalled = self.stalled - s.first.stalled;
            let lasted = |until: i64| (until - s.start).min(evidence) - stalled;
            let long = lasted(r.last_attempt) > allowance(run, GRACE);
            if !s.brief && lasted(r.response.time) > BRIEF.saturating_add(allowance(run, 0)) {
                s.brief = true;
                self.brief_streaks += 1;
            }
            let repeated = s.brief && self.brief_streaks >= REPEATS;
            if !s.reported && (r.overdue || long || repeated) {
                s.reported = true;
                return Some(**s);
            }
        }
        None
    }
}

impl Streak {
    /// Starts a streak. If its first refusal was immediate and had no rival, the streak counts from
    /// when the lock should have been free. Any other refusal may be a timeout or a split vote, so
    /// the streak counts from its request.
    fn new(first: Refused) -> Streak {
        let free_from = first
            .vacancy
            .free_from
            .filter(|_| first.alone && first.immediate);
        Streak {
            first,
            last: first,
            count: 0,
            start: free_from.unwrap_or(first.invoke.time),
            covered: 0,
            brief: false,
            reported: false,
        }
    }
}
