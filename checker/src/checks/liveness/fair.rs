//! `fair`: if the service promises FIFO order, waiters are granted the lock in the order in which
//! they queued. The check is violated if a waiter is overtaken, or if its wake-up after a release
//! is lost. Both are excused if any fault may have been active during the wait.
//!
//! The controller can read the responses of two workers in either order. Waiter A therefore counts
//! as ahead of client B only if A's `queued` response was read before B's acquire was invoked. A
//! keeps its place only until its wait times out. The service may then drop A from the queue, and a
//! repeated request gets a new place.
//!
//! An overloaded service wakes its waiters late too. The time for which it also kept another
//! worker's request for another lock waiting therefore does not count as silence.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fencepost_history::RunFile;
use fencepost_history::stamp::millis;
use hashbrown::HashMap;

use crate::checks::finding::{Findings, Otherwise, plural, seconds};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fault, Fold, Grant, KeyId, Op, Scope, Stamp, What};

pub(crate) const ENTRY: Entry = Entry {
    name: "fair",
    about: "a queued waiter is overtaken, or its wake-up is lost, where FIFO is promised",
    new: |run| Box::new(Fair::new(run)),
    live: Some(|run| Box::new(Fair::new(run))),
};

/// The shortest silence after a release that counts as a lost wake-up, in nanoseconds. The limit is
/// half a lease if that is longer.
const SLEEP: i64 = 500_000_000;
/// The shortest request that counts as slow, in nanoseconds.
const SLOW: i64 = SLEEP / 2;

/// The time that a request took although it had no reason to wait.
#[derive(Clone, Copy)]
struct Delay {
    key: KeyId,
    worker: Option<u32>,
    from: i64,
    to: i64,
}

impl Delay {
    /// The delay of `op` until `now`, unless it is short, may be a wait, or is one of the store.
    fn of(op: &Op, now: i64) -> Option<Delay> {
        let is_immediate = matches!(op.f, F::Acquire | F::Renew | F::Release) && op.wait() == 0;
        (is_immediate && now - op.invoke.time >= SLOW).then_some(Delay {
            key: op.key,
            worker: op.who.worker,
            from: op.invoke.time,
            to: now,
        })
    }
}

struct Waiter {
    key: KeyId,
    invoke: Stamp,
    queued: Stamp,
    /// The time until which it provably keeps its place, if its wait is known.
    until: Option<i64>,
    /// When it last reported a wake-up.
    woken: Option<Stamp>,
    /// The first grant to a client that requested the lock later.
    overtaken: Option<Arc<Grant>>,
}

#[derive(Default)]
struct Fair {
    promised: bool,
    findings: Findings,
    waiting: HashMap<u64, Waiter>,
    /// The lock of each waiter, and the index of its invocation.
    invoked: BTreeSet<(KeyId, u64)>,
    /// The waiters that nobody has overtaken, by their lock and the index at which they queued.
    in_order: BTreeMap<(KeyId, u64), u64>,
    /// The last successful release of each lock that has not been granted again since.
    freed: HashMap<KeyId, (Stamp, Stamp)>,
    /// The slow requests that have returned since the queues were last empty.
    delays: Vec<Delay>,
    /// Grants to a waiter with others behind it.
    exercised: u64,
}

impl Fair {
    fn new(run: &RunFile) -> Fair {
        Fair {
            promised: run.system.fifo,
            ..Fair::default()
        }
    }

    fn enqueue(&mut self, op: &Op, now: Stamp) {
        if self.waiting.contains_key(&op.process) {
            return;
        }
        let waiter = Waiter {
            key: op.key,
            invoke: op.invoke,
            queued: now,
            until: (op.wait() > 0).then(|| op.wait_over()),
            woken: None,
            overtaken: None,
        };
        self.waiting.insert(op.process, waiter);
        self.invoked.insert((op.key, op.invoke.index));
        self.in_order.insert((op.key, now.index), op.process);
    }

    fn dequeue(&mut self, process: u64) -> Option<Waiter> {
        let waiter = self.waiting.remove(&process)?;
        self.invoked.remove(&(waiter.key, waiter.invoke.index));
        self.in_order.remove(&(waiter.key, waiter.queued.index));
        Some(waiter)
    }

    fn granted(&mut self, cx: &Cx<'_>, b: &Grant) {
        let mine = self.dequeue(b.process);
        if let Some(mine) = &mine {
            let behind = (b.key, mine.queued.index)..=(b.key, u64::MAX);
            self.exercised += u64::from(self.invoked.range(behind).next().is_some());
        }

        let earlier = (b.key, 0)..(b.key, b.acquire.index);
        for (_, process) in self.in_order.extract_if(earlier, |_, _| true) {
            if let Some(w) = self.waiting.get_mut(&process)
                && w.until.is_none_or(|until| b.ok.time <= until)
            {
                w.overtaken = Some(Arc::new(b.clone()));
            }
        }
        self.slept(cx, b, mine.as_ref());
        if let Some(w) = mine {
            self.overtaken(cx.fold, b, &w);
        }
    }

    /// Reports a violation if a client that requested the lock later was granted it before `b`.
    fn overtaken(&mut self, fold: &Fold, b: &Grant, w: &Waiter) {
        let Some(other) = &w.overtaken else { return };
        // A lower token shows that `b` was granted first, and only its response was late.
        let first = matches!((b.fence, other.fence), (Some(x), Some(y)) if x < y);
        if first || fold.faults.any_between(w.queued.time, b.ok.time) || b.mode != other.mode {
            return;
        }
        let f = Finding::new(format!(
            "{} was queued for lock {:?} before {} requested it, but was granted it later",
            b.who(),
            b.name,
            other.who()
        ))
        .cite(w.invoke)
        .tell(
            w.queued,
            format!("{} is queued for lock {:?}", b.who(), b.name),
        )
        .tell(other.acquire, format!("{} requests it", other.who()))
        .granted(other)
        .granted(b)
        .at(b.ok, &fold.faults);
        self.findings.add(f);
    }

    fn slept(&mut self, cx: &Cx<'_>, b: &Grant, mine: Option<&Waiter>) {
        let Some((asked, freed)) = self.freed.remove(&b.key) else {
            return;
        };
        let limit = SLEEP.max(b.ttl.unwrap_or(2_000_000_000) / 2);
        let slept = b.ok.time - freed.time;
        let Some(w) = mine.filter(|w| w.queued.index < asked.index) else {
            return;
        };
        // A slow service needs time both to wake a waiter and to grant it the lock.
        let woken = w.woken.map_or(freed.time, |at| at.time.max(freed.time));
        let silent = (woken - freed.time).max(b.ok.time - woken);
        if silent <= limit || cx.fold.faults.any_between(w.queued.time, b.ok.time) {
            return;
        }
        if silent - self.overload(cx.fold, b, freed.time) <= limit {
            return;
        }
        // A server that rejoins after a heal can force an election, which delays every grant.
        let recovering = freed.time.saturating_sub(millis(cx.run.allow.recovery_ms));
        let mut recent = cx.fold.faults.affecting(Scope::Any, recovering, b.ok.time);
        if recent.any(Fault::is_on_servers) {
            return;
        }
        let f = Finding::new(format!(
            "{} was queued for lock {:?} but was granted it only {} after its release: the wake-up was lost",
            b.who(),
            b.name,
            seconds(slept)
        ))
        .tell(w.queued, format!("{} is queued for lock {:?}", b.who(), b.name))
        .cite(asked)
        .tell(freed, "the lock is released")
        .granted(b)
        .at(b.ok, &cx.fold.faults);
        self.findings.add(f);
    }

    /// The longest time between `since` and the grant `b` for which an unrelated request was
    /// delayed.
    fn overload(&self, fold: &Fold, b: &Grant, since: i64) -> i64 {
        let open = fold.open_ops().filter_map(|op| Delay::of(op, b.ok.time));
        let returned = self.delays.iter().rev().copied();
        let unrelated = (returned.take_while(|delay| delay.to > since).chain(open))
            .filter(|delay| delay.key != b.key && delay.worker != b.who.worker);

        let overlaps = unrelated.map(|delay| delay.to - delay.from.max(since));
        overlaps.fold(0, i64::max)
    }

    fn done(&mut self, cx: &Cx<'_>, op: &Op) {
        self.delays.extend(Delay::of(op, cx.seen.now.time));
        if self.waiting.is_empty() {
            self.delays.clear();
        }

        match op.f {
            F::Acquire => drop(self.dequeue(op.process)),
            // If another client already holds the lock, this release does not free it for a waiter.
            F::Release
                if op.held == Some(true)
                    && cx.fold.live_of(op.key).all(|g| g.release.is_some()) =>
            {
                self.freed.insert(op.key, (op.invoke, cx.seen.now));
            }
            _ => {}
        }
    }
}

impl Check for Fair {
    fn event(&mut self, cx: &Cx<'_>) {
        if !self.promised {
            return;
        }
        match &cx.seen.what {
            What::Queued(p) => {
                if let Some(op) = cx.fold.open(*p)
                    && op.f == F::Acquire
                {
                    self.enqueue(op, cx.seen.now);
                }
            }
            What::Woken(p) => {
                if let Some(waiter) = self.waiting.get_mut(p) {
                    waiter.woken = Some(cx.seen.now);
                }
            }
            What::Done(op, _) => {
                if let Some(b) = cx.seen.granted.and_then(|id| cx.fold.grant(id)) {
                    self.granted(cx, b);
                }
                self.done(cx, op);
            }
            _ => {}
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, _: &RunFile, _: &Fold) -> Answers {
        let otherwise = match (self.promised, self.exercised) {
            (false, _) => {
                Otherwise::Unknown("not applicable: the lock does not promise FIFO order".into())
            }
            (true, 0) => Otherwise::Unknown(
                "no waiter was granted a lock with another queued behind it".into(),
            ),
            (true, n) => Otherwise::Holds(plural(n, "grant") + " with others behind, in order"),
        };
        self.findings.conclude(self.exercised, otherwise).into()
    }
}
