//! The `returns-in-time` check: an acquire, renewal or release must not hang.
//!
//! If an operation is still open long after its own timeout has expired, the controller gives up on
//! it and records the error [`OVERDUE`]. That is a violation if the worker answered a ping that was
//! sent after the timeout expired: the worker was running, so the call into the lock library is
//! what hung.

use fencepost_history::body::{Body, worker_named};
use fencepost_history::names::OVERDUE;
use fencepost_history::{EventType, F, Process, RunFile};
use hashbrown::HashMap;

use crate::checks::finding::{Findings, holds_if, plural, seconds};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{Fold, Op, Stamp, What};

pub(crate) const ENTRY: Entry = Entry {
    name: "returns-in-time",
    about: "an acquire, renewal or release hangs although its worker is responsive",
    new: |_| Box::new(ReturnsInTime::default()),
    live: Some(|_| Box::new(ReturnsInTime::default())),
};

#[derive(Default)]
struct ReturnsInTime {
    findings: Findings,
    /// When each worker's last answered ping was sent and answered.
    pings: HashMap<u32, (Stamp, Stamp)>,
    returned: u64,
}

impl ReturnsInTime {
    fn overdue(&mut self, cx: &Cx<'_>, op: &Op) {
        let ping = op.worker.and_then(|w| self.pings.get(&w));
        let Some((_, pong)) = ping.filter(|(sent, _)| sent.time > op.wait_over()) else {
            return;
        };
        let (now, naming) = (cx.seen.now, cx.fold.naming);
        let (who, worker) = (naming.name(op.who), naming.name(op.who.whole()));
        let call = format!("{} of lock {:?}", op.f.name(), op.name);
        let wait = if op.f == F::Acquire {
            format!(", with a wait of {}", seconds(op.wait()))
        } else {
            String::new()
        };
        let took = seconds(now.time - op.invoke.time);
        let reason = format!("the {call} by {who} had not returned after {took}{wait}");
        let finding = Finding::new(reason)
            .tell(op.invoke, format!("{who} starts the {call}"))
            .tell(*pong, format!("{worker} still answers pings"))
            .tell(now, "the controller stops waiting for the call");
        self.findings.add(finding.at(now, &cx.fold.faults));
    }
}

impl Check for ReturnsInTime {
    fn event(&mut self, cx: &Cx<'_>) {
        match (&cx.seen.what, &cx.seen.said, &cx.event.process) {
            (What::Done(op, kind), ..) if matches!(op.f, F::Acquire | F::Renew | F::Release) => {
                let error = cx.event.error.as_deref();
                if *kind == EventType::Info && error.is_some_and(|e| e.starts_with(OVERDUE)) {
                    self.overdue(cx, op);
                } else {
                    self.returned += u64::from(*kind != EventType::Info);
                }
            }
            (
                _,
                Body::Claims {
                    after: Some(sent), ..
                },
                Process::Named(name),
            ) => {
                self.pings
                    .extend(worker_named(name).map(|w| (w, (*sent, cx.seen.now))));
            }
            _ => {}
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, _: &RunFile, _: &Fold) -> Answers {
        let holds = plural(self.returned, "lock operation") + " returned, and none hung";
        let otherwise = holds_if(self.returned, holds, "no lock operation returned");
        self.findings.conclude(self.returned, otherwise).into()
    }
}
