//! The `usable` check: a lock works normally while no fault is active or recent. A holder must not
//! lose it, it must not stay taken after its release or be refused while it is free, and a waiter
//! must not wait too long.
//!
//! A client that polls is slower but not wrong, so the time limits come from its [`Baseline`]: the
//! timings that `fencepost test` measures without faults. An audited run has none, so
//! only its [losses](super::losses) are checked. Any other history without one is not checked.

use fencepost_history::body::Body;
use fencepost_history::stamp::millis;
use fencepost_history::{Baseline, EventType, F, FaultKind, Refusal, RunFile, names};
use hashbrown::HashMap;

use super::losses::{Losses, should_last};
use crate::checks::finding::{Findings, holds_if, not_applicable, plural, seconds};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{Fault, Fold, Grant, GrantId, KeyId, Mode, Op, Stamp, What};
use crate::verdict::Symptom;

pub(crate) const ENTRY: Entry = Entry {
    name: "usable",
    about: "without a fault, a lock is lost, stays taken, is refused, or keeps a waiter too long",
    new: |_| Box::new(Usable::default()),
    live: None,
};

/// Extra time allowed for a handoff, because the measured one can understate a polling interval by
/// half of this.
const HANDOFF_SLACK: i64 = 500_000_000;
/// A lock may stay taken for this long after its release has returned.
const RELEASE_SLACK: i64 = 350_000_000;
/// A library may round a timeout up to whole seconds.
const TIMEOUT_SLACK: i64 = 1_000_000_000;

#[derive(Default)]
struct Usable {
    baseline: Option<Baseline>,
    locks: HashMap<KeyId, Lock>,
    findings: Findings,
    exercised: u64,
    losses: Losses,
}

#[derive(Default)]
struct Lock {
    /// The release that should have freed it, until the next grant.
    released: Option<(GrantId, Stamp)>,
    /// When the refusals since that release began, and when the last of them returned.
    refusals: Option<(i64, i64)>,
    /// When its last acquire returned, and when the last one of unknown outcome did.
    last_response: i64,
    last_grant: i64,
    uncertain: Option<i64>,
    /// The client whose acquires have failed in a row, and the first of them.
    failing: Option<(u64, Stamp)>,
}

/// When the last of the selected faults ended, or `i64::MAX` while one is active.
fn calm_since(fold: &Fold, counts: impl Fn(&Fault) -> bool) -> i64 {
    let end = |fault: &Fault| match fault.end {
        Some(end) => end.time,
        None if fault.is(FaultKind::ends) && !fault.nodes => fault.start.time,
        None => i64::MAX,
    };
    let faults = fold.faults.all.iter().filter(|f| !f.skipped && counts(f));
    faults.map(end).max().unwrap_or(i64::MIN)
}

fn may_lose_requests(fault: &Fault) -> bool {
    !names::BRIEF_DELAYS.contains(&&*fault.fault)
}

/// Whether the only faults were single error replies, the last of which left the holder of `g` more
/// than 55% of its lease. A holder that gives its lock up at the error has not lost it in this way.
fn had_time_to_renew(cx: &Cx<'_>, g: &Grant) -> bool {
    let others = calm_since(cx.fold, |fault| *fault.fault != *names::ERROR_REPLY);
    let since_reply = cx
        .seen
        .now
        .time
        .saturating_sub(calm_since(cx.fold, |_| true));
    others == i64::MIN && g.ttl.is_some_and(|ttl| since_reply > ttl / 100 * 55)
}

/// How long the effects of a fault may last.
fn recovery(cx: &Cx<'_>) -> i64 {
    millis(cx.run.allow.recovery_ms)
}

/// Whether the clients that believe they hold the lock leave room for `op`.
fn has_room(cx: &Cx<'_>, op: &Op) -> bool {
    let mut holders = cx
        .fold
        .live_of(op.key)
        .filter(|g| g.end.is_none() && g.ok != cx.seen.now);
    match op.mode {
        Mode::Exclusive => holders.next().is_none(),
        Mode::Shared => holders.all(|g| g.mode == Mode::Shared),
        Mode::Semaphore => (holders.count() as u64) < op.permits.unwrap_or(1),
    }
}

/// Whether an error ended a wait for a held lock after about one lease, before any fault. An
/// earlier error may come from a stale connection, and a later one from the timeout of a request.
fn is_wait_cut_short(cx: &Cx<'_>, op: &Op) -> bool {
    let lease = op.ttl_ms.map_or(TIMEOUT_SLACK, |ms| millis(ms as u64));
    let took = cx.seen.now.time - op.invoke.time;
    let is_undisturbed = calm_since(cx.fold, |_| true) == i64::MIN;
    (took - lease).abs() < lease / 2 && is_undisturbed && !has_room(cx, op)
}

impl Usable {
    fn report(&mut self, cx: &Cx<'_>, symptom: Symptom, mut finding: Finding) {
        finding.details.symptom = Some(symptom);
        self.findings.add(finding.at(cx.seen.now, &cx.fold.faults));
    }

    /// The holder of `g` has found that it lost the lock. `is_refused` means that the service said
    /// so.
    fn lost(&mut self, cx: &Cx<'_>, baseline: Baseline, g: &Grant, how: &str, is_refused: bool) {
        let now = cx.seen.now;
        let is_due = should_last(g, baseline.renews, now.time);
        let is_calm = |counts: &dyn Fn(&Fault) -> bool| {
            calm_since(cx.fold, counts).saturating_add(recovery(cx) / 2) <= g.acquire.time
        };
        // A fault on another client can delay a renewal, for example through an open transaction.
        // It cannot end a lease before its time.
        let is_taken_away = is_refused && g.earliest_expiry().is_none_or(|end| now.time < end);
        let hits_holder = |f: &Fault| f.nodes || g.worker.is_none_or(|w| f.workers.contains(&w));
        let without = if is_due && is_calm(&|_| true) {
            Some("without any fault")
        } else if is_taken_away && is_calm(&hits_holder) {
            Some("within its lease and without any fault of its own")
        } else if is_due && had_time_to_renew(cx, g) {
            Some("although only one request was refused, and it had time to renew again")
        } else {
            None
        };
        if let Some(without) = without {
            let what = format!("{} {how} lock {:?}", g.who(), g.name);
            let after = seconds(now.time - g.ok.time);
            let reason = format!("{what} {after} after it had acquired it, {without}");
            self.report(
                cx,
                Symptom::Lost,
                Finding::new(reason).granted(g).tell(now, what),
            );
        }
    }

    fn released(&mut self, cx: &Cx<'_>, baseline: Baseline, op: &Op, kind: EventType) {
        let grant = op.grant.and_then(|id| cx.fold.grant(id));
        let Some(g) = grant.filter(|g| g.lost.is_none() && g.release == Some(op.invoke)) else {
            return;
        };
        if op.held == Some(false) {
            let how = "was told by its release that it did not hold";
            return self.lost(cx, baseline, g, how, true);
        }
        let is_old = |end: i64| end.saturating_add(recovery(cx)) <= op.invoke.time;
        let should_free = if kind == EventType::Ok {
            // Anything that a fault left behind before an exclusive grant cannot block the lock
            // after it.
            let calm = calm_since(cx.fold, may_lose_requests);
            is_old(calm) || (g.mode == Mode::Exclusive && calm <= g.ok.time)
        } else {
            // A release may fail on a connection that was reset, but not after an error reply.
            let may_break = |f: &Fault| may_lose_requests(f) && *f.fault != *names::ERROR_REPLY;
            is_old(calm_since(cx.fold, may_break))
                && calm_since(cx.fold, |_| true) <= op.invoke.time
        };
        let lock = self.locks.entry(op.key).or_default();
        let is_certain = lock.uncertain.is_none_or(is_old);
        // The next grant can return before the release does.
        let is_last = lock.last_grant <= op.invoke.time;
        lock.released = (should_free && is_certain && is_last).then_some((g.id, cx.seen.now));
        lock.refusals = None;
    }

    fn acquired(&mut self, cx: &Cx<'_>, baseline: Baseline, op: &Op, kind: EventType) {
        let now = cx.seen.now;
        let is_answer = kind == EventType::Ok || cx.event.says(Refusal::Busy);
        let is_free = !cx.fold.is_requested(op.key) && has_room(cx, op);
        self.exercised += u64::from(is_answer);
        if is_answer {
            self.overran(cx, baseline, op);
        }
        let is_cancelled =
            (cx.event.error.as_deref()).is_some_and(|error| error.starts_with(names::CANCELLED));
        if kind != EventType::Ok && !is_cancelled && (is_answer || is_wait_cut_short(cx, op)) {
            self.gave_up_early(cx, op);
        }
        let mut open = cx.fold.open_ops();
        let is_releasing = open.any(|other| other.f == F::Release && other.key == op.key);
        if is_answer && is_free && !is_releasing {
            self.kept_waiting(cx, baseline, op, kind);
        }
        if kind != EventType::Ok && is_free {
            self.failed(cx, baseline, op);
        }
        let lock = self.locks.entry(op.key).or_default();
        lock.last_response = now.time;
        if kind == EventType::Ok || !is_free {
            (lock.refusals, lock.failing) = (None, None);
        }
        if kind != EventType::Fail {
            lock.released = None;
        }
        match kind {
            EventType::Ok => lock.last_grant = now.time,
            EventType::Info => lock.uncertain = Some(now.time),
            _ => {}
        }
    }

    fn overran(&mut self, cx: &Cx<'_>, baseline: Baseline, op: &Op) {
        let Some(refusal_ms) = baseline.refusal_ms.filter(|_| op.wait() > 0) else {
            return;
        };
        let (now, usual) = (
            cx.seen.now,
            millis(baseline.handoff_ms.saturating_add(refusal_ms)),
        );
        let calm = calm_since(cx.fold, |_| true).saturating_add(recovery(cx) / 2);
        let late =
            now.time - op.wait_over() > usual.saturating_mul(2).saturating_add(TIMEOUT_SLACK);
        if late && calm <= op.invoke.time {
            let (who, wait) = (cx.fold.naming.name(op.who), seconds(op.wait()));
            let took = seconds(now.time - op.invoke.time);
            let asks = format!("{who} asked to wait for {wait} for lock {:?}", op.name);
            let finding = Finding::new(format!("{asks}, but the call returned only after {took}"));
            let finding = finding.tell(op.invoke, asks).tell(now, "the call returns");
            self.report(cx, Symptom::Timeout, finding);
        }
    }

    /// Reports a wait that ended too early. Only half of the wait is required, because a
    /// client that polls may skip its last interval.
    fn gave_up_early(&mut self, cx: &Cx<'_>, op: &Op) {
        let (now, wait) = (cx.seen.now, op.wait());
        let took = now.time - op.invoke.time;
        let calm = calm_since(cx.fold, |_| true).saturating_add(recovery(cx) / 2);
        if took < wait / 2 && took < wait - TIMEOUT_SLACK && calm <= op.invoke.time {
            let (who, wait) = (cx.fold.naming.name(op.who), seconds(wait));
            let asks = format!("{who} asked to wait for {wait} for lock {:?}", op.name);
            let how = match cx.event.error.as_deref() {
                Some(error) if !Refusal::Busy.is(error) => format!("got the error {error:?}"),
                _ => "was refused".into(),
            };
            let finding = Finding::new(format!("{asks}, but {how} after {}", seconds(took)));
            let finding = finding.tell(op.invoke, asks).tell(now, "the call returns");
            self.report(cx, Symptom::EarlyTimeout, finding);
        }
    }

    /// Checks how long an acquire took to be granted or refused, if nobody else held or requested
    /// the lock.
    fn kept_waiting(&mut self, cx: &Cx<'_>, baseline: Baseline, op: &Op, kind: EventType) {
        let (now, lock) = (cx.seen.now, self.locks.entry(op.key).or_default());
        let Some((holder, release)) = lock.released else {
            return;
        };
        let was_waiting = op.invoke.index < release.index;
        let lossy = calm_since(cx.fold, may_lose_requests);
        // A client whose wait was interrupted may still be reconnecting.
        if lossy > release.time
            || (was_waiting && lossy.saturating_add(recovery(cx)) > op.invoke.time)
        {
            return;
        }
        let free = release.time.max(calm_since(cx.fold, |_| true));
        let from = free
            .max(op.invoke.time)
            .max(lock.last_response)
            .min(now.time);
        let earlier = lock.refusals.filter(|(first, _)| *first >= free);
        let lasted = match earlier {
            _ if kind != EventType::Ok => {
                let first = earlier.map_or(from, |(first, _)| first);
                lock.refusals = Some((first, now.time));
                now.time - first
            }
            // A slow attempt does not prove that the lock was taken all that time.
            Some((first, last)) if baseline.refusal_ms.is_some() => {
                last - first + (now.time - from).min(op.wait())
            }
            Some((first, last)) => last - first + now.time - from,
            None if was_waiting => now.time - from,
            None => return,
        };
        let usual = [
            baseline.handoff_ms,
            baseline.refusal_ms.unwrap_or(0),
            cx.run.system.lock_delay_ms,
        ];
        let usual = millis(usual.into_iter().fold(0, u64::saturating_add));
        let slack = if was_waiting {
            HANDOFF_SLACK
        } else {
            RELEASE_SLACK
        };
        // A client that backs off may sleep for as long as it has already waited.
        let backoff = release.time - op.invoke.time;
        if lasted <= usual.saturating_mul(2).saturating_add(slack).max(backoff) {
            return;
        }
        lock.released = None;
        self.waited(cx, op, (holder, release), lasted, baseline);
    }

    /// Reports that `op` could not get a lock for the time `lasted` after its release.
    fn waited(
        &mut self,
        cx: &Cx<'_>,
        op: &Op,
        (holder, release): (GrantId, Stamp),
        lasted: i64,
        baseline: Baseline,
    ) {
        let kind = cx.event.kind;
        let (symptom, what) = match (op.invoke.index < release.index, kind) {
            (true, EventType::Ok) => (
                Symptom::Wakeup,
                "was waiting alone, but was granted the lock only",
            ),
            (true, _) => (Symptom::Refused, "was waiting alone, but was refused"),
            (false, _) => (Symptom::Leak, "could not get the lock until at least"),
        };
        let who = cx.fold.naming.name(op.who);
        let mut finding = Finding::new(format!(
            "{who} {what} {} after the release of lock {:?}; its normal handoff takes {} ms",
            seconds(lasted),
            op.name,
            baseline.handoff_ms
        ));
        if let Some(g) = cx.fold.grant(holder) {
            finding = finding
                .granted(g)
                .tell(release, format!("the release by {} returns", g.who()));
        }
        let finding = finding.tell(op.invoke, format!("{who} requests the lock"));
        self.report(cx, symptom, finding.tell(cx.seen.now, "the call returns"));
    }

    /// Handles an acquire that was refused or ended in an error, although nobody else held or
    /// requested the lock.
    fn failed(&mut self, cx: &Cx<'_>, baseline: Baseline, op: &Op) {
        let counts = |f: &Fault| !(baseline.uses_quorum && *f.fault == *names::MAJORITY);
        let (calm, caller) = (calm_since(cx.fold, counts), cx.fold.caller(op.process));
        let lock = self.locks.entry(op.key).or_default();
        lock.failing
            .take_if(|(known, first)| *known != caller || first.time < calm);
        let (_, first) = *lock.failing.get_or_insert((caller, op.invoke));
        // A client that backs off may need as long to reconnect as it was disconnected.
        let length = |f: &Fault| Some(f.end?.time - f.start.time);
        let longest = cx
            .fold
            .faults
            .all
            .iter()
            .filter_map(length)
            .max()
            .unwrap_or(0);
        let lasted = op.invoke.time - first.time;
        if lasted > recovery(cx).saturating_add(longest) {
            lock.failing = None;
            let (who, error) = (cx.fold.naming.name(op.who), cx.event.error.as_deref());
            let finding = Finding::new(format!(
                "{who} could not get lock {:?} for {}, although nobody held it and it could reach \
                 the service; the last error was {:?}",
                op.name,
                seconds(lasted),
                error.unwrap_or_default()
            ));
            let finding = finding.tell(first, format!("{who} requests the lock, and keeps trying"));
            self.report(
                cx,
                Symptom::Refused,
                finding.tell(cx.seen.now, "it fails again"),
            );
        }
    }
}

impl Check for Usable {
    fn event(&mut self, cx: &Cx<'_>) {
        if !cx.run.rules.requires_baseline {
            if let Some(finding) = self.losses.event(cx) {
                self.report(cx, Symptom::Lost, finding);
            }
            return;
        }

        let Some(baseline) = self.baseline else {
            self.baseline = Baseline::of(cx.event);
            return;
        };
        match &cx.seen.what {
            What::Done(..) if names::worker_gone(cx.event.error.as_deref()) => self.locks.clear(),
            What::Done(op, kind) if op.f == F::Acquire => self.acquired(cx, baseline, op, *kind),
            What::Done(op, kind) if op.f == F::Release => self.released(cx, baseline, op, *kind),
            _ => {}
        }
        let lost = cx.seen.lost.and_then(|(id, _)| cx.fold.grant(id));
        if let Some(g) = lost.filter(|g| g.release.is_none()) {
            // The service may keep a lock that its holder has given up.
            self.locks.remove(&g.key);
            let is_refused = matches!(
                Body::decode(cx.event),
                Body::Lost { reason: Some(reason), .. } if Refusal::NotHeld.is(&reason)
            );
            self.lost(cx, baseline, g, "reported that it lost", is_refused);
        }
    }

    fn finish(self: Box<Self>, run: &RunFile, _: &Fold) -> Answers {
        if !run.rules.requires_baseline {
            let Losses {
                exercised,
                overloaded,
                ..
            } = self.losses;
            let mut holds = plural(exercised, "undisturbed hold") + ", and none was lost";
            if overloaded > 0 {
                holds += &format!(", apart from {overloaded} during an overload");
            }
            let otherwise = holds_if(exercised, holds, "no hold ended without a fault");
            return self.findings.conclude(exercised, otherwise).into();
        }
        if self.baseline.is_none() {
            return not_applicable("only `fencepost test` measures a client's usual times").into();
        }
        let holds = plural(self.exercised, "acquire") + ", and the lock worked without faults";
        let otherwise = holds_if(self.exercised, holds, "no acquire returned");
        self.findings.conclude(self.exercised, otherwise).into()
    }
}
