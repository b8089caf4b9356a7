//! `stale-fence-accepted`: the store accepted an operation with a lower fencing token than one that
//! it had accepted before. The check applies to exclusive grants, and to each lock separately.
//!
//! A user's store has no log, so the order of two operations must follow from the history. There
//! are two proofs that the operation with the lower token came second:
//!
//! - It was sent after the other had been acknowledged. It was acknowledged too, or its value was
//!   read.
//! - It is a write, and a read returned its value although that read was sent after the other write
//!   had been acknowledged.

use fencepost_history::body::Body;
use fencepost_history::run::StoreFacts;
use fencepost_history::{EventType, Refusal, RunFile};
use hashbrown::HashMap;

use crate::checks::finding::{Findings, holds_if, not_applicable, plural, unknown};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, GrantId, KeyId, Mode, Op, Stamp, What, value_hash};
use crate::verdict::{Culprit, Role};

pub(crate) const ENTRY: Entry = Entry {
    name: "stale-fence-accepted",
    about: "the store accepted a lower fencing token after a higher one",
    new: |run| Box::new(StaleFence::new(run)),
    live: Some(|run| Box::new(StaleFence::new(run))),
};

/// An operation on the store that has a token.
#[derive(Clone, Copy)]
struct Access {
    f: F,
    fence: u64,
    grant: Option<GrantId>,
    /// The hash of the value that it wrote.
    value: u64,
    invoke: Stamp,
    /// Its acknowledgement, if there has been one.
    done: Option<Stamp>,
}

impl Access {
    fn of(op: &Op, done: Option<Stamp>) -> Option<Access> {
        Some(Access {
            f: op.f,
            fence: op.fence?,
            grant: op.grant,
            value: value_hash(&op.value),
            invoke: op.invoke,
            done,
        })
    }
}

/// One acknowledged write, and one acknowledged operation of any kind. The write gives the clearer
/// trace.
#[derive(Clone, Copy, Default)]
struct Acknowledged {
    write: Option<Access>,
    any: Option<Access>,
}

impl Acknowledged {
    /// Keeps only the operations whose token is higher than `fence`.
    fn above(self, fence: u64) -> Acknowledged {
        Acknowledged {
            write: self.write.filter(|high| high.fence > fence),
            any: self.any.filter(|high| high.fence > fence),
        }
    }

    /// The one that was acknowledged before the event `sent`.
    fn before(self, sent: Stamp) -> Option<Access> {
        let mut both = self.write.into_iter().chain(self.any);
        both.find(|high| high.done.is_some_and(|done| done.index < sent.index))
    }
}

/// An operation on the store that has not returned.
struct Open {
    process: u64,
    fence: Option<u64>,
    /// The first operations with a higher token that were acknowledged.
    overtaken_by: Acknowledged,
    /// The write with the highest token that had been acknowledged at the invocation.
    newest_write: Option<Access>,
    is_reported: bool,
}

#[derive(Default)]
struct Lock {
    /// The first operations with the highest token.
    highest: Acknowledged,
    /// The highest token with which a write was invoked.
    highest_sent: u64,
    open: Vec<Open>,
}

/// A write that may have taken effect after one with a higher token.
#[derive(Clone, Copy)]
struct Suspect {
    write: Access,
    /// The operation with a higher token that had been acknowledged when the write was sent.
    overtaken_by: Option<Access>,
}

#[derive(Default)]
struct StaleFence {
    is_exclusive: bool,
    is_faulted: bool,
    /// Whether a read counts like a write. A user's store need not check the token of a read, and
    /// `lost-update` finds the harm if that does any.
    checks_reads: bool,
    locks: Vec<Lock>,
    /// The empty lists of the locks that have no open operation. Few locks have one at a time, so
    /// sharing the lists keeps them in the processor's cache.
    spare_lists: Vec<Vec<Open>>,
    /// The suspects that have returned, by their lock and the hash of their value.
    suspects: HashMap<(KeyId, u64), Suspect>,
    stale_writes: Findings,
    stale_reads: Findings,
    /// The number of operations with a superseded token that the store rejected.
    rejected: u64,
    has_accesses: bool,
    has_tokens: bool,
}

impl StaleFence {
    fn new(run: &RunFile) -> StaleFence {
        StaleFence {
            is_exclusive: run.mode == Mode::Exclusive,
            is_faulted: run.store.faulted,
            checks_reads: run.store.own.is_none(),
            ..StaleFence::default()
        }
    }

    fn lock(&mut self, key: KeyId) -> &mut Lock {
        let position = key as usize;
        if self.locks.len() <= position {
            self.locks.resize_with(position + 1, Lock::default);
        }
        &mut self.locks[position]
    }

    fn invoked(&mut self, op: &Op) {
        self.has_accesses |= !op.last;
        self.has_tokens |= op.fence.is_some();

        if self.lock(op.key).open.capacity() == 0 {
            self.lock(op.key).open = self.spare_lists.pop().unwrap_or_default();
        }

        let lock = self.lock(op.key);
        if op.f.changes() {
            lock.highest_sent = lock.highest_sent.max(op.fence.unwrap_or(0));
        }
        lock.open.push(Open {
            process: op.process,
            fence: op.fence,
            overtaken_by: lock.highest.above(op.fence.unwrap_or(u64::MAX)),
            newest_write: lock.highest.write,
            is_reported: false,
        });
    }

    fn completed(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        let (now, lock) = (cx.seen.now, self.lock(op.key));
        let Some(position) = lock.open.iter().position(|o| o.process == op.process) else {
            return;
        };
        let (open, highest_sent) = (lock.open.swap_remove(position), lock.highest_sent);
        if lock.open.is_empty() {
            let list = std::mem::take(&mut lock.open);
            self.spare_lists.push(list);
        }

        if let Body::Values { value, .. } = &cx.seen.said {
            self.value_was_read(cx, op, value_hash(value), open.newest_write);
        }

        let is_acknowledged = kind == EventType::Ok;
        let Some(access) = Access::of(op, is_acknowledged.then_some(now)) else {
            return;
        };
        if cx.event.says(Refusal::StaleFence) {
            let granted = cx.fold.highest_until(op.key, now.index);
            let is_old = granted.is_some_and(|(highest, _)| highest > access.fence);
            self.rejected += u64::from(is_old);
        }
        if kind == EventType::Fail || open.is_reported || (op.f == F::Read && !self.checks_reads) {
            return;
        }

        let overtaken_by = open.overtaken_by.before(op.act);
        if let Some(high) = overtaken_by.filter(|_| is_acknowledged) {
            return self.report(cx, op.key, (access, high), None);
        }
        if op.f == F::Write && (!is_acknowledged || highest_sent > access.fence) {
            let suspect = Suspect {
                write: access,
                overtaken_by,
            };
            (self.suspects).insert((op.key, value_hash(&op.value)), suspect);
        }
        if is_acknowledged {
            self.lock(op.key).acknowledge(access);
        }
    }

    /// Checks whether the value that `read` has returned is that of a stale write. `newest` is the
    /// write with the highest token that had been acknowledged when the read was invoked.
    fn value_was_read(&mut self, cx: &Cx<'_>, read: &Op, value: u64, newest: Option<Access>) {
        // The newest write explains its value, even if a stale write had the same one.
        if newest.is_some_and(|write| write.value == value) {
            return;
        }

        let proof = |suspect: &Suspect| {
            let overwritten = newest.filter(|high| high.fence > suspect.write.fence);
            Some((suspect.write, overwritten.or(suspect.overtaken_by)?))
        };

        let mut pair = self.suspects.get(&(read.key, value)).and_then(proof);
        if pair.is_some() {
            self.suspects.remove(&(read.key, value));
        }

        // A write can take effect long before it returns.
        for open in &mut self.lock(read.key).open {
            if let Some(op) = cx.fold.open(open.process).filter(|_| !open.is_reported)
                && op.f == F::Write
                && value_hash(&op.value) == value
                && let Some(write) = Access::of(op, None)
            {
                pair = proof(&Suspect {
                    write,
                    overtaken_by: open.overtaken_by.before(op.act),
                });
                open.is_reported = pair.is_some();
            }
        }

        if let Some(pair) = pair {
            self.report(cx, read.key, pair, Some(read));
        }
    }

    /// Records that `low` was accepted after `high`. `read` is the read that proves it, if one
    /// does.
    fn report(&mut self, cx: &Cx<'_>, key: KeyId, pair: (Access, Access), read: Option<&Op>) {
        let ((low, high), fold, now) = (pair, cx.fold, cx.seen.now);
        let mut finding = Finding::new(format!(
            "for lock {:?}, the store accepted a {} with the lower token {} after a {} with token {}",
            fold.key_name(key),
            noun(low.f),
            low.fence,
            noun(high.f),
            high.fence,
        ));

        let [old, new] = [low, high].map(|access| fold.any_grant(access.grant?));
        for grant in old.iter().chain(&new) {
            finding = finding.granted(grant);
        }
        for (access, words) in [(high, "is accepted"), (low, "is accepted after it")] {
            let name = format!("the {} with token {}", noun(access.f), access.fence);
            finding = match access.done {
                Some(done) => (finding.cite(access.invoke)).tell(done, format!("{name} {words}")),
                None => finding.tell(access.invoke, format!("{name} is sent")),
            };
        }
        if let Some(read) = read {
            let words = format!("a later read returns what token {} wrote", low.fence);
            finding = finding.cite(read.invoke).tell(now, words);
        }

        if let Some(old) = &old {
            // If the tokens went backwards, the lower one belongs to the newer holder.
            if low.f.changes() && new.is_some_and(|new| old.is_superseded_by(&new)) {
                let write = Culprit::under(Role::LateWrite, old, low.invoke, low.done);
                finding = finding.caused_by(write);
            }
            finding = finding.outlived(old, now, &fold.faults);
        }

        let findings = if low.f.changes() {
            &mut self.stale_writes
        } else {
            &mut self.stale_reads
        };
        findings.add_excusable(finding, fold.excuses_of_store(high.invoke, now));
    }
}

impl Lock {
    fn acknowledge(&mut self, access: Access) {
        let is_below = |high: Option<Access>| high.is_none_or(|high| high.fence < access.fence);
        if is_below(self.highest.any) {
            self.highest.any = Some(access);
        }
        if access.f.changes() && is_below(self.highest.write) {
            self.highest.write = Some(access);
        }

        for open in &mut self.open {
            if open.fence.is_some_and(|fence| fence < access.fence) {
                open.overtaken_by.any.get_or_insert(access);
                if access.f.changes() {
                    open.overtaken_by.write.get_or_insert(access);
                }
            }
        }
    }
}

fn noun(f: F) -> &'static str {
    if f.changes() { "write" } else { "read" }
}

fn uses_store(op: &Op) -> bool {
    op.f == F::Read || op.f.changes()
}

impl Check for StaleFence {
    fn event(&mut self, cx: &Cx<'_>) {
        if !self.is_exclusive || self.is_faulted || cx.run.store.kind == StoreFacts::NONE {
            return;
        }
        match &cx.seen.what {
            What::Invoked(process) => {
                if let Some(op) = cx.fold.open(*process).filter(|op| uses_store(op)) {
                    self.invoked(op);
                }
            }
            What::Done(op, kind) if uses_store(op) => self.completed(cx, op, *kind),
            _ => {}
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        let mut both = [&self.stale_writes, &self.stale_reads].into_iter();
        Some((ENTRY.name, both.find(|findings| findings.count > 0)?))
    }

    fn finish(self: Box<Self>, run: &RunFile, fold: &Fold) -> Answers {
        if !self.is_exclusive {
            return not_applicable("locks are not exclusive").into();
        }
        if self.is_faulted {
            return unknown("a fault affected the store itself").into();
        }
        if run.store.kind == StoreFacts::NONE {
            return not_applicable("the store keeps no values").into();
        }
        if self.has_accesses && !self.has_tokens {
            return not_applicable("no store operation has a fencing token").into();
        }

        let (writes, reads) = (
            self.stale_writes.settle(fold),
            self.stale_reads.settle(fold),
        );
        let count = writes.count + reads.count;
        let mut findings = if writes.is_empty() { reads } else { writes };
        findings.count = count;

        let why = plural(self.rejected, "operation") + " with an old token, all rejected";
        let unmet = "no operation with an old token reached the store";
        let exercised = self.rejected + count;
        (findings.conclude(exercised, holds_if(exercised, why, unmet))).into()
    }
}
