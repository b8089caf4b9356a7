//! The `rejected-write` check: a write must have no effect if a user's store has rejected it, or
//! has reported that it had none. The check is violated if any read returns the value of such a
//! write. A value is written only once, unless a write repeats the lock's latest one. A read proves
//! nothing about such a write.

use fencepost_history::body::Body;
use fencepost_history::{EventType, Refusal, RunFile};
use hashbrown::HashMap;

use super::holder_rejected::NOT_OWN;
use crate::checks::finding::{Findings, holds_if, not_applicable, plural, with_token};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, GrantId, KeyId, Op, Stamp, What, value_hash};

pub(crate) const ENTRY: Entry = Entry {
    name: "rejected-write",
    about: "your own store rejected a write, which took effect all the same",
    new: |_| Box::new(RejectedWrite::default()),
    live: Some(|_| Box::new(RejectedWrite::default())),
};

/// A write that has not returned, or was rejected. Its value can be read before or after that.
struct Write {
    fence: Option<u64>,
    grant: Option<GrantId>,
    invoke: Stamp,
    rejected: Option<Stamp>,
    /// Whether the store failed it for another reason than its token.
    is_error: bool,
    read: Option<Stamp>,
}

#[derive(Default)]
struct RejectedWrite {
    /// The writes by their lock and the hash of their value.
    writes: HashMap<(KeyId, u64), Write>,
    /// For each lock, the hash of the last value that may have been applied.
    latest: HashMap<KeyId, u64>,
    findings: Findings,
    rejections: u64,
}

impl RejectedWrite {
    fn invoked(&mut self, op: &Op) {
        let value = value_hash(&op.value);
        if self.latest.get(&op.key) == Some(&value) {
            return;
        }

        let write = Write {
            fence: op.fence,
            grant: op.grant,
            invoke: op.invoke,
            rejected: None,
            is_error: false,
            read: None,
        };
        self.writes.insert((op.key, value), write);
    }

    fn completed(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        let (value, now) = match (&cx.seen.said, op.f) {
            (Body::Values { value, .. }, _) => (value, cx.seen.now),
            (_, F::Write) => (&op.value, cx.seen.now),
            _ => return,
        };
        let id = (op.key, value_hash(value));
        let Some(write) = self.writes.get_mut(&id) else {
            return;
        };

        if op.f == F::Read {
            write.read.get_or_insert(now);
        } else if kind == EventType::Fail {
            write.rejected = Some(now);
            write.is_error = !cx.event.says(Refusal::StaleFence);
            self.rejections += u64::from(!write.is_error);
        } else {
            self.latest.insert(op.key, id.1);
            self.writes.remove(&id);
            return;
        }

        if let Some((rejected, read)) = write.rejected.zip(write.read) {
            let token = with_token(write.fence);
            let subject = format!("a write{token} under lock {:?}", op.name);
            let (claim, step) = if write.is_error {
                let claim = format!("reported that {subject} had no effect");
                (claim, "the store reports that the write had no effect")
            } else {
                (format!("rejected {subject}"), "the store rejects the write")
            };

            let mut finding =
                Finding::new(format!("the store {claim}, but a read returned its value"));
            if let Some(grant) = write.grant.and_then(|id| cx.fold.any_grant(id)) {
                finding = finding.granted(&grant);
            }
            finding = finding
                .tell(write.invoke, format!("a write{token} is sent"))
                .tell(rejected, step)
                .tell(read, "a read returns the value of that write");
            self.findings.add(finding.at(now, &cx.fold.faults));
            self.writes.remove(&id);
        }
    }
}

impl Check for RejectedWrite {
    fn event(&mut self, cx: &Cx<'_>) {
        if cx.run.store.own.is_none() {
            return;
        }
        match &cx.seen.what {
            What::Invoked(process) => {
                if let Some(op) = cx.fold.open(*process).filter(|op| op.f == F::Write) {
                    self.invoked(op);
                }
            }
            What::Done(op, kind) => self.completed(cx, op, *kind),
            _ => {}
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, run: &RunFile, _: &Fold) -> Answers {
        if run.store.own.is_none() {
            return not_applicable(NOT_OWN).into();
        }

        let why = plural(self.rejections, "rejected write") + ", and no read returned one";
        let otherwise = holds_if(self.rejections, why, "the store rejected no write");
        self.findings.conclude(self.rejections, otherwise).into()
    }
}
