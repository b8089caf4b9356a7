//! The `unheld-write` check: a client must not write to the store under a grant that was never
//! made. The check is violated if a write carries an owner or fencing token that no acquire
//! returned, and that no acquire of unknown outcome could have been granted.

use std::hash::BuildHasher;

use fencepost_history::{EventType, Refusal, RunFile, Value};
use hashbrown::HashMap;

use super::unreturned_grants::UnreturnedGrants;
use crate::checks::finding::{Findings, holds_if, plural, with_token};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, Op, Stamp, What, value_hash};
use crate::store::{LockGroup, StoreOp};
use crate::verdict::{Culprit, Role};

pub(crate) const ENTRY: Entry = Entry {
    name: "unheld-write",
    about: "a write reached the store under a grant that was never made",
    new: |_| Box::new(UnheldWrite::default()),
    live: Some(|_| Box::new(UnheldWrite::default())),
};

#[derive(Default)]
struct UnheldWrite {
    findings: Findings,
    pending: UnreturnedGrants,
    writes: u64,
    /// For each group of locks, the sum of the [`mark`]s of the log's writes, minus that of the
    /// history's writes under known grants. A group in which the two sets match has no entry.
    unexplained: HashMap<LockGroup, u64, foldhash::fast::FixedState>,
}

/// Hash of the grant that a write names.
fn mark(key: &str, owner: &Value, fence: Option<u64>) -> u64 {
    foldhash::quality::FixedState::default().hash_one((key, value_hash(owner), fence))
}

impl UnheldWrite {
    /// Adds `amount` to the sum of a group.
    fn balance(&mut self, group: LockGroup, amount: u64) {
        let sum = self.unexplained.entry(group).or_default();
        *sum = sum.wrapping_add(amount);
        if *sum == 0 {
            self.unexplained.remove(&group);
        }
    }

    fn written(&mut self, cx: &Cx<'_>, op: &Op) {
        self.writes += 1;
        let nameless = op.owner == Value::Null && op.fence.is_none();
        let known = cx.fold.known.contains(op.key, &op.owner, op.fence);
        if nameless || known {
            let mark = mark(&op.name, &op.owner, op.fence);
            return self.balance(LockGroup::of(&op.name), mark.wrapping_neg());
        }
        let unknown = cx.fold.unknown_acquire(op.key);
        let may = unknown.is_some_and(|u| u.index < cx.seen.now.index);
        if op.grant.is_some() || may {
            return;
        }
        let finding =
            story(&cx.fold.naming.name(op.who), op, cx.seen.now).at(cx.seen.now, &cx.fold.faults);
        self.findings.extend(self.pending.add(cx, op, finding));
    }
}

fn story(who: &str, op: &Op, done: Stamp) -> Finding {
    let token = with_token(op.fence);
    Finding::new(format!(
        "{who} wrote under lock {:?}{token}, but no acquire returned that grant",
        op.name
    ))
    .caused_by(Culprit::new(Role::UnheldWrite, op, Some(done)))
    .tell(op.invoke, format!("{who} writes{token}"))
    .tell(done, "the write reaches the store")
}

impl Check for UnheldWrite {
    fn event(&mut self, cx: &Cx<'_>) {
        let What::Done(op, kind) = &cx.seen.what else {
            return;
        };
        let reached = *kind == EventType::Ok || cx.event.says(Refusal::StaleFence);
        match op.f {
            F::Write | F::Add if reached => self.written(cx, op),
            F::Acquire => self.findings.extend(self.pending.returned(cx.fold, op)),
            _ => {}
        }
    }

    fn store(&mut self, line: &StoreOp) {
        if line.f.changes() {
            let mark = mark(&line.key, &line.owner, line.fence);
            self.balance(LockGroup::of(&line.key), mark);
        }
    }

    fn asks_store(&self, _: &Fold) -> Vec<LockGroup> {
        self.unexplained.keys().copied().collect()
    }

    fn store_again(&mut self, fold: &Fold, line: &StoreOp) {
        if !line.f.changes() || !self.unexplained.contains_key(&LockGroup::of(&line.key)) {
            return;
        }
        let nameless = line.owner == Value::Null && line.fence.is_none();
        let never = match fold.find_key(&line.key) {
            None => true,
            Some(key) => {
                !fold.known.contains(key, &line.owner, line.fence) && !fold.may_have_returned(key)
            }
        };
        if never && !nameless && self.findings.is_empty() {
            self.findings.add(Finding::new(format!(
                "entry {} of the store's log is a write under lock {:?}, but no acquire returned its grant",
                line.seq, line.key
            )));
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, _: &RunFile, _: &Fold) -> Answers {
        let why = plural(self.writes, "write") + ", each under a grant that was made";
        let otherwise = holds_if(self.writes, why, "no write reached the store");
        self.findings.conclude(self.writes, otherwise).into()
    }
}
