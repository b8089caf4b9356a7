//! `lease-overrun`: violated if a write reached the store after its lease had expired and another
//! client had been granted the lock. Whether the store accepted the write does not matter. Only a
//! fencing token can make it harmless.

use fencepost_history::{EventType, Refusal, RunFile};

use super::double_holder::turnover;
use super::store_order::StoreOrder;
use crate::checks::finding::{Findings, holds_if, not_applicable, plural, with_token};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, Grant, Op, Stamp, What};
use crate::store::{LockGroup, StoreOp};
use crate::verdict::{Culprit, Role};

pub(crate) const ENTRY: Entry = Entry {
    name: "lease-overrun",
    about: "a write reached the store after its lease ran out and another client was granted the lock",
    new: |_| {
        Box::new(LeaseOverrun {
            store_order: Some(StoreOrder::default()),
            ..LeaseOverrun::default()
        })
    },
    // The store's log gets its second pass only after the run.
    live: Some(|_| Box::new(LeaseOverrun::default())),
};

#[derive(Default)]
struct LeaseOverrun {
    findings: Findings,
    store_order: Option<StoreOrder>,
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
        if a.ends_idle() {
            return;
        }
        match cx.fold.late_write(a, op.act) {
            Some(b) => {
                let came = if accepted { "accepted" } else { "rejected" };
                let (now, write) = (cx.seen.now, Role::LateWrite);
                let f = story(a, &b, Culprit::new(write, op, Some(now)), op.act, came);
                self.findings.add(f.outlived(a, now, &cx.fold.faults));
            }
            None => self.late += u64::from(a.expired_for(op.act)),
        }
    }
}

fn story(a: &Grant, b: &Grant, write: Culprit, act: Stamp, came: &str) -> Finding {
    let op = write.invoke;
    let mut f = Finding::new(format!(
        "{} wrote under lock {:?}{} beyond its lease, after {} had been granted the lock{}",
        a.who(),
        a.name,
        with_token(a.fence),
        b.who(),
        with_token(b.fence)
    ))
    .caused_by(write)
    .granted(a)
    .granted(b)
    .tell(op, format!("{} starts a write", a.who()));
    if act != op {
        f = f.tell(act, format!("{} is resumed and writes", a.who()));
    }
    match write.completion {
        Some(at) => f.tell(at, format!("the write by {} is {came}", a.who())),
        None => f,
    }
}

impl Check for LeaseOverrun {
    fn event(&mut self, cx: &Cx<'_>) {
        if let Some(store_order) = &mut self.store_order {
            store_order.event(cx);
        }
        if let Some(b) = cx.seen.granted.and_then(|id| cx.fold.grant(id)) {
            self.leases |= b.ttl.is_some();
            self.takeovers += u64::from(b.ttl.is_some() && turnover(cx.fold, b).1);
        }
        if let What::Done(op, kind) = &cx.seen.what {
            self.done(cx, op, *kind);
        }
    }

    fn asks_store(&self, fold: &Fold) -> Vec<LockGroup> {
        Vec::from_iter(self.store_order.iter().flat_map(|c| c.suspect_locks(fold)))
    }

    fn store_again(&mut self, fold: &Fold, line: &StoreOp) {
        let late = self.store_order.as_mut().and_then(|c| c.store(fold, line));
        if let Some(late) = late.filter(|late| !late.a.ends_idle()) {
            let f = story(&late.a, &late.b, late.culprit(), late.op, "completed");
            self.findings
                .add(f.outlived(&late.a, late.at(), &fold.faults));
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, run: &RunFile, _: &Fold) -> Answers {
        if !self.leases && !run.system.lease && self.findings.is_empty() {
            return not_applicable("the locks have no lease").into();
        }

        let late = match self.late {
            0 => String::new(),
            n => format!(
                "; {} came beyond a lease, but before the next grant",
                plural(n, "write")
            ),
        };
        let unmet = format!("no lock was taken over from a client that had not released it{late}");
        let why = format!(
            "{} of an unreleased lock, and no later write by its holder{late}",
            plural(self.takeovers, "takeover")
        );
        let otherwise = holds_if(self.takeovers, why, &unmet);
        self.findings.conclude(self.takeovers, otherwise).into()
    }
}
