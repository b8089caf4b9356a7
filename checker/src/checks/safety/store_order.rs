//! Uses the store's log to find writes that arrived after another owner's operation.
//!
//! A write can be invoked in time and still arrive late, if its worker is paused after it checks
//! the lease's deadline and before it sends the write. The history's timestamps cannot show that,
//! but the store's log can, because it lists operations in the order of their arrival.
//!
//! Suppose that client A holds the lock and then client B does, and the log has an operation of B
//! before a write of A. B sent that operation only after it had acquired the lock, so A's write
//! also arrived after B had acquired it.

use fencepost_history::{EventType, Refusal, Value};
use hashbrown::{HashMap, HashSet};

use crate::checks::Cx;
use crate::fold::{Fold, Grant, GrantId, KeyId, Op, Stamp, What, value_hash};
use crate::store::{ChangeId, LockGroup, StoreOp};
use crate::verdict::{Culprit, Role};

/// A write under grant `a` that reached the store after the lease of `a` had expired and `b` had
/// been granted the lock.
pub(crate) struct LateWrite {
    pub a: Grant,
    pub b: Grant,
    /// Invocation of the write, and its completion.
    pub op: Stamp,
    pub done: Option<Stamp>,
}

impl LateWrite {
    /// The event that completes the violation. The write landed after the grant of `b`, even if it
    /// has no response.
    pub(crate) fn at(&self) -> Stamp {
        let write = self.done.unwrap_or(self.op);
        std::cmp::max_by_key(write, self.b.ok, |s| s.index)
    }

    pub(crate) fn culprit(&self) -> Culprit {
        Culprit::under(Role::LateWrite, &self.a, self.op, self.done)
    }
}

/// A write that may have reached the store after its lease had expired.
struct Suspect {
    grant: GrantId,
    /// After this time, the write is past the lease.
    deadline: i64,
    op: Stamp,
    /// It is `None` if the outcome is unknown. Such a write may arrive at any later time.
    done: Option<Stamp>,
}

/// Collects suspect writes from the history, and then looks for them in the store's log.
#[derive(Default)]
pub(crate) struct StoreOrder {
    suspects: HashMap<KeyId, HashMap<ChangeId, Vec<Suspect>>>,
    has_read_log: bool,
    /// The grants whose operations have appeared in the log so far.
    shown: HashSet<GrantId>,
    /// For each lock, the one of those grants that was returned last.
    last_shown: HashMap<KeyId, GrantId>,
}

impl StoreOrder {
    pub(crate) fn event(&mut self, cx: &Cx<'_>) {
        if let What::Done(op, kind) = &cx.seen.what
            && (*kind != EventType::Fail || cx.event.says(Refusal::StaleFence))
        {
            let done = (*kind != EventType::Info).then_some(cx.seen.now);
            self.suspect(cx.fold, op, done);
        }
    }

    fn suspect(&mut self, fold: &Fold, op: &Op, done: Option<Stamp>) {
        let id = op.grant.filter(|_| op.f.changes());
        let Some(grant) = id.and_then(|id| fold.any_grant(id)) else {
            return;
        };
        // Without a lease, a write cannot be late.
        let Some(deadline) = grant.write_deadline(op.act) else {
            return;
        };

        if let Some(done) = done {
            let has_rival = || fold.successors(&grant, done.index).next().is_some();
            // If the timestamps already prove that it followed another grant, the log adds nothing.
            if done.time <= deadline || fold.late_write(&grant, op.act).is_some() || !has_rival() {
                return;
            }
        }

        let change = (op.f, value_hash(&op.value));
        let suspects = self.suspects.entry(op.key).or_default();
        suspects.entry(change).or_default().push(Suspect {
            grant: grant.id,
            deadline,
            op: op.invoke,
            done,
        });
    }

    /// The locks under which a write may have landed late.
    pub(crate) fn suspect_locks(&self, fold: &Fold) -> impl Iterator<Item = LockGroup> {
        let open = fold.open_ops().filter(|op| op.f.changes());
        let keys = self.suspects.keys().copied().chain(open.map(|op| op.key));
        keys.map(|key| LockGroup::of(fold.key_name(key)))
    }

    /// Processes the next line of the log, and returns the late write that it proves, if any.
    pub(crate) fn store(&mut self, fold: &Fold, line: &StoreOp) -> Option<LateWrite> {
        if !std::mem::replace(&mut self.has_read_log, true) {
            for op in fold.open_ops() {
                self.suspect(fold, op, None);
            }
        }
        if self.suspects.is_empty() {
            return None;
        }

        let key = fold.find_key(&line.key);
        let key = key.filter(|key| self.suspects.contains_key(key))?;
        let late = self.late_write(fold, key, line);
        self.show(fold, key, line);
        late
    }

    /// The suspect write of this line, if a rival's operation came before it in the log.
    fn late_write(&mut self, fold: &Fold, key: KeyId, line: &StoreOp) -> Option<LateWrite> {
        let suspects = self.suspects.get_mut(&key)?.get_mut(&line.change())?;
        let last_shown = fold.any_grant(*self.last_shown.get(&key)?)?.ok.index;

        let proof = |(position, suspect): (usize, &Suspect)| {
            let writer = fold.any_grant(suspect.grant)?;
            let until = last_shown.min(suspect.done.map_or(u64::MAX, |done| done.index));
            let rival = (fold.successors(&writer, until))
                .find(|rival| rival.ok.time > suspect.deadline && self.shown.contains(&rival.id))?;
            let late = LateWrite {
                a: writer.into_owned(),
                b: rival.into_owned(),
                op: suspect.op,
                done: suspect.done,
            };
            Some((position, late))
        };
        let (position, late) = suspects.iter().enumerate().find_map(proof)?;
        suspects.remove(position);
        Some(late)
    }

    /// Notes the grant under which the operation of this line was sent.
    fn show(&mut self, fold: &Fold, key: KeyId, line: &StoreOp) {
        if (line.owner != Value::Null || line.fence.is_some())
            && let Some(id) = fold.known.first(key, &line.owner, line.fence)
            && self.shown.insert(id)
        {
            let last = self.last_shown.entry(key).or_default();
            *last = id.max(*last);
        }
    }
}
