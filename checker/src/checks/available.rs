//! The `available` check: the lock can be acquired. The check is violated if operations fail in a
//! fault-free period, or if, once all faults are healed, the service or one worker takes longer to
//! recover than the scenario allows.
//!
//! A period is fault-free before the first fault, and once the allowed recovery time has passed
//! after every fault. `busy` and a waiter's expired session are valid responses, not failures.
//! Operations of the warm-up are not counted, and neither are those cut short by a worker's exit or
//! by the end of the run. An operation that completes after the load has ended counts like any
//! other. Under load, a request that met the server's limit of connections is a gap in `coverage`.

use std::collections::BTreeMap;

use fencepost_history::body::Phase;
use fencepost_history::names::{RUN_ENDED, worker_gone};
use fencepost_history::stamp::millis;
use fencepost_history::{EventType, Refusal, RunFile};

use super::coverage::met_connection_limit;
use super::finding::{Findings, Otherwise, seconds};
use super::liveness::serving::Serving;
use super::tally::{Tally, fails};
use super::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, Grant, Op, Recovery, Stamp, What};

pub(crate) const ENTRY: Entry = Entry {
    name: "available",
    about: "operations fail while no fault is active, or recovery from a fault takes too long",
    new: |run| Box::new(Available::new(run)),
    live: None,
};

/// The results of one worker's acquires.
#[derive(Default)]
struct Worker {
    answered_before: bool,
    /// Acquires that were invoked after the heal.
    since: Tally,
    /// Those among them that were invoked after the allowed recovery time.
    late: Tally,
    last: Option<Stamp>,
}

#[derive(Default)]
struct Available {
    findings: Findings,
    /// The allowed recovery time, in nanoseconds.
    allowed: i64,
    /// Acquires before the first fault.
    calm: Tally,
    /// Acquires that were invoked after the heal, and those of them that were invoked after the
    /// allowed recovery time.
    since: Tally,
    late: Tally,
    /// Other operations while no fault was active, by kind.
    quiet: BTreeMap<&'static str, Tally>,
    workers: BTreeMap<u32, Worker>,
    faulted: bool,
    healed: Option<Stamp>,
    recovery: Recovery,
    /// The first grant after the heal.
    recovered: Option<Stamp>,
    /// The last response to an acquire that was invoked after the heal. `vain` is the last refusal
    /// of a lock that nobody held.
    last: Option<Stamp>,
    vain: Option<Stamp>,
    is_load_over: bool,
    is_shutting_down: bool,
    serving: Serving,
}

impl Available {
    fn new(run: &RunFile) -> Available {
        Available {
            allowed: millis(run.allow.recovery_ms),
            ..Available::default()
        }
    }

    fn acquired(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        let now = cx.seen.now;
        let failed = fails(kind, cx.event.error.as_deref());
        if !self.faulted {
            self.calm.add(cx, op, failed);
        }
        if !self.is_load_over {
            self.serving.answered(cx, op, kind);
        }
        let worker = op.worker.map(|w| self.workers.entry(w).or_default());
        let Some(healed) = self.healed else {
            if let Some(w) = worker {
                w.answered_before |= !failed && !self.faulted;
            }
            return;
        };
        if kind == EventType::Ok {
            self.recovery.granted(now.time);
            self.recovered.get_or_insert(now);
        }
        if op.invoke.index <= healed.index {
            return;
        }
        self.last = Some(now);
        if failed || (kind == EventType::Fail && cx.fold.live_of(op.key).next().is_none()) {
            self.vain = Some(now);
        }

        let is_late = op.invoke.time - healed.time > self.allowed;
        self.since.add(cx, op, failed);
        if is_late {
            self.late.add(cx, op, failed);
        }
        if let Some(w) = worker {
            w.last = Some(now);
            w.since.add(cx, op, failed);
            if is_late {
                w.late.add(cx, op, failed);
            }
        }
    }

    /// Counts an operation other than an acquire. A valid refusal is not a failure.
    fn other(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        let grant = op.grant.and_then(|id| cx.fold.grant(id));

        // A library may raise an error if it is asked about a grant that has ended. A release may
        // repeat an earlier one. A renewal or release of an unattended grant may come too late,
        // because its worker neither keeps that grant nor reports its loss.
        let is_earlier = |at: Stamp| at.index < op.invoke.index;
        let has_ended = |g: &Grant| g.end.is_some_and(|(_, at)| is_earlier(at));
        let may_have_lapsed = |g: &Grant| {
            let may_have_expired = g.earliest_expiry().is_some_and(|t| t <= cx.seen.now.time);
            g.unattended && (may_have_expired || g.until.is_some_and(is_earlier))
        };

        let what = match op.f {
            _ if grant.is_some_and(may_have_lapsed) => return,
            F::Release if grant.is_some_and(has_ended) => return,
            F::Release => "release",
            F::Renew => "renewal",
            F::Read => "read",
            F::Write => "write",
            F::Add => "add",
            _ => return,
        };
        let (from, to) = (
            op.invoke.time.saturating_sub(self.allowed),
            cx.seen.now.time,
        );
        if cx.fold.faults.any_between(from, to) {
            return;
        }
        let refused = cx.event.error.as_deref().is_some_and(refusal);
        let failed = kind == EventType::Info || (kind == EventType::Fail && !refused);
        self.quiet.entry(what).or_default().add(cx, op, failed);
    }

    fn phase(&mut self, fold: &Fold, phase: Option<Phase>, now: Stamp) {
        match phase {
            Some(Phase::Healed) => {
                self.healed = Some(now);
                self.recovery.healed(now.time);
                self.recovered = None;
                (self.last, self.vain) = (None, None);
                (self.since, self.late) = Default::default();
                for w in self.workers.values_mut() {
                    (w.since, w.late, w.last) = Default::default();
                }
            }
            Some(phase) if phase.is_over() => {
                self.is_load_over = true;
                self.is_shutting_down |= phase.ends_all();
                self.serving.end(fold, now);
            }
            _ => {}
        }
    }

    fn calm_failed(&mut self) {
        if self.calm.fails() {
            let f = self.calm.finding("", "acquire", "before any fault");
            self.findings.add(f);
        }
        for (what, tally) in self.quiet.iter().filter(|(_, t)| t.fails()) {
            let f = tally.finding("", what, "with no fault active");
            self.findings.add(f);
        }
    }

    /// Reports a service that still fails acquires once its time for recovery is over.
    fn below_baseline(&mut self) {
        if let Some(healed) = self.healed.filter(|_| self.faulted && self.late.fails()) {
            let when = format!("more than {} after the last heal", seconds(self.allowed));
            let finding = self.late.finding("", "acquire", &when);
            self.findings
                .add(finding.tell(healed, "every fault is healed"));
        }
    }

    /// Reports workers that were served before the first fault, but not after the heal.
    fn left_behind(&mut self) {
        let Some(healed) = self.healed.filter(|_| self.faulted) else {
            return;
        };
        for (number, w) in self.workers.iter().filter(|(_, w)| w.answered_before) {
            let waited = w.last.map_or(0, |last| last.time - healed.time);
            let who = format!("worker {number}: ");
            let f = if w.since.failed == w.since.asked && waited > self.allowed {
                w.since.finding(&who, "acquire", "since the heal")
            } else if w.late.fails() {
                w.late.finding(&who, "acquire", "after recovery")
            } else {
                continue;
            };
            self.findings.add(f.tell(healed, "every fault is healed"));
        }
    }

    /// Adds a finding if recovery took too long. Returns a note with the recovery time, if the
    /// service recovered.
    fn slow(&mut self) -> Option<String> {
        let healed = self.healed.filter(|_| self.faulted)?;
        let (late, at) = match (self.recovery.time().zip(self.recovered), self.vain) {
            (Some(recovered), _) => recovered,
            (None, Some(last)) => (last.time - healed.time, last),
            (None, None) => return None,
        };
        let (so_far, later) = if self.recovered.is_some() {
            ("the first grant came", " later")
        } else {
            ("no grant came within", "")
        };
        if late > self.allowed {
            let f = Finding::new(format!(
                "{so_far} {} after the heal, {} allowed",
                seconds(late),
                seconds(self.allowed)
            ))
            .tell(healed, "every fault is healed")
            .tell(at, format!("{so_far} {}{later}", seconds(late)));
            self.findings.add(f);
        }
        let some = self.recovered.is_some();
        some.then(|| format!("; recovered {} after the heal", seconds(late)))
    }
}

/// Whether an error is a valid refusal by the store, the service, or a client that has noticed its
/// loss (docs/reference/worker-protocol.md).
fn refusal(error: &str) -> bool {
    let mut known = Refusal::ALL.iter().filter(|r| **r != Refusal::Busy);
    known.any(|r| r.is(error)) || error.contains("expired")
}

impl Check for Available {
    fn event(&mut self, cx: &Cx<'_>) {
        match &cx.seen.what {
            What::Done(op, kind) if !self.is_shutting_down => {
                let error = cx.event.error.as_deref();
                let is_cut_short = worker_gone(error) || error == Some(RUN_ENDED);
                if is_cut_short || cx.fold.is_cold(op.invoke) || met_connection_limit(cx) {
                    return;
                }
                match op.f {
                    F::Acquire => self.acquired(cx, op, *kind),
                    _ => self.other(cx, op, *kind),
                }
            }
            What::Fault(position) => {
                self.faulted = true;
                if let Some(position) = position {
                    self.serving.fault(cx.fold, *position, cx.seen.now);
                }
            }
            What::Phase(phase) => self.phase(cx.fold, *phase, cx.seen.now),
            _ => {}
        }
    }

    fn finish(mut self: Box<Self>, run: &RunFile, fold: &Fold) -> Answers {
        self.calm_failed();
        let idle = self.serving.finish(run, fold, &mut self.findings);
        let recovery = self.slow();
        if self.findings.is_empty() && fold.has_warm_up {
            self.below_baseline();
        }
        if self.findings.is_empty() {
            self.left_behind();
        }

        let exercised = self.calm.asked + u64::from(recovery.is_some());
        let otherwise = match &recovery {
            _ if idle.is_some() => Otherwise::Unknown(idle.unwrap_or_default()),
            None if self.faulted && self.last.is_some() => {
                Otherwise::Unknown("no acquire was granted after the faults were healed".into())
            }
            None if self.faulted => {
                Otherwise::Unknown("no acquire returned after the faults were healed".into())
            }
            None if self.calm.asked == 0 => Otherwise::Unknown("no client requested a lock".into()),
            None => Otherwise::Holds(format!(
                "{} received a response",
                self.calm.answered("acquire")
            )),
            Some(recovery) => Otherwise::Holds(format!(
                "{} received a response after the faults ended{recovery}",
                self.since.answered("acquire")
            )),
        };
        self.findings.conclude(exercised, otherwise).into()
    }
}
