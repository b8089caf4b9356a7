//! A write, accepted or not, was invoked by a worker, or reached the store from it, after its
//! promised end *and* after another owner's later conflicting grant was ok: the damage that only a
//! fence prevents. Without such a grant it is late, not violated.

use fencepost_history::{EventType, Refusal, RunFile};

use super::crossing::{Crossing, Crossings, successor};
use super::double_holder::turnover;
use super::finding::{Findings, holds_if, plural};
use super::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, Grant, Op, Stamp, What};
use crate::store::StoreOp;

pub(crate) const ENTRY: Entry = Entry {
    name: "lease-overrun",
    about: "a write reached the store after its lease ran out and another client was granted the lock",
    new: |_| {
        Box::new(LeaseOverrun {
            crossings: Some(Crossings::default()),
            ..LeaseOverrun::default()
        })
    },
    // The log is gone through again at the end only.
    live: Some(|_| Box::new(LeaseOverrun::default())),
};

#[derive(Default)]
struct LeaseOverrun {
    findings: Findings,
    crossings: Option<Crossings>,
    takeovers: u64,
    late: u64,
    leases: bool,
}

impl LeaseOverrun {
    fn done(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        let accepted = kind == EventType::Ok;
        let refused = kind == EventType::Fail && cx.event.says(Refusal::StaleFence);
        if !matches!(op.f, F::Write | F::Add) || !(accepted || refused) {
            return;
        }
        let Some(a) = op.grant.and_then(|id| cx.fold.grant(id)) else {
            return;
        };
        if a.ends_idle() || a.passed_for(op.act).is_none_or(|p| op.act.time <= p) {
            return;
        }
        match successor(cx.fold, a, op.act) {
            Some(b) => {
                let came = if accepted { "accepted" } else { "refused" };
                let done = Some((cx.seen.now, came));
                let f = story(cx.fold, (a, b), op.invoke, done, op.act);
                self.findings.add(f);
            }
            None => self.late += 1,
        }
    }
}

fn story(
    fold: &Fold,
    (a, b): (&Grant, &Grant),
    op: Stamp,
    done: Option<(Stamp, &str)>,
    act: Stamp,
) -> Finding {
    let mut f = Finding::new(format!(
        "a write of {} under {}{} came after its promised end and after {} was granted it{}",
        a.who(),
        a.name,
        a.fence_words(),
        b.who(),
        b.fence_words()
    ))
    .granted(a);
    let fault = a.passed.and_then(|p| fold.faults.across(a.worker, p));
    f = f.ran_out(a, fault);
    f = f
        .granted(b)
        .tell(op, format!("{} is asked to write", a.who()));
    if act != op {
        f = f.tell(act, format!("{} is let go, and writes", a.who()));
    }
    match done {
        Some((at, came)) => f.tell(at, format!("the write of {} is {came}", a.who())),
        None => f,
    }
}

impl Check for LeaseOverrun {
    fn event(&mut self, cx: &Cx<'_>) {
        if let Some(crossings) = &mut self.crossings {
            crossings.event(cx);
        }
        if let Some(b) = cx.seen.granted.and_then(|id| cx.fold.grant(id)) {
            self.leases |= b.ttl.is_some();
            self.takeovers += u64::from(b.ttl.is_some() && turnover(cx.fold, b).1);
        }
        if let What::Done(op, kind) = &cx.seen.what {
            self.done(cx, op, *kind);
        }
    }

    fn asks_store(&self, fold: &Fold) -> bool {
        self.crossings.as_ref().is_some_and(|c| c.suspects(fold))
    }

    fn store_again(&mut self, fold: &Fold, line: &StoreOp) {
        let crossing = self.crossings.as_mut().and_then(|c| c.store(fold, line));
        if let Some(Crossing { a, b, op, done }) = crossing.filter(|c| !c.a.ends_idle()) {
            let done = done.map(|at| (at, "answered"));
            self.findings.add(story(fold, (&a, &b), op, done, op));
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, _: &RunFile, _: &Fold) -> Answers {
        let late = match self.late {
            0 => String::new(),
            n => format!("; {} late, with no other grant by then", plural(n, "write")),
        };
        let unmet = if self.leases {
            format!("no lease ran out under its holder before another was granted{late}")
        } else {
            "the locks have no lease".to_owned()
        };
        let why = format!(
            "{} ran out under a holder, no write came after{late}",
            plural(self.takeovers, "lease")
        );
        let otherwise = holds_if(self.takeovers, why, &unmet);
        self.findings.conclude(self.takeovers, otherwise).into()
    }
}
