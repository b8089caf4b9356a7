//! Uses the store's log to find writes that arrived after another owner's operation.
//!
//! A write can be invoked in time and still arrive late, if its worker is paused after it checks
//! the lease's deadline and before it sends the write. The history's timestamps cannot show that,
//! but the store's log can, because it lists operations in the order of their arrival.
//!
//! Suppose that client A holds the lock and then client B does, and the log has an operation of B
//! before a write of A. B sent that operation only after it had acquired the lock, so A's write
//! also arrived after B had acquired it.

use std::sync::Arc;

use fencepost_history::{EventType, Refusal, Value};
use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::checks::Cx;
use crate::fold::{F, Fold, Grant, KeyId, Op, Stamp, What, value_hash};
use crate::store::{ChangeId, StoreOp};
use crate::verdict::{Culprit, Role};

/// The maximum number of rivals that are remembered for one write. `LOOK` limits the later grants
/// that are examined for more.
const RIVALS: usize = 80;
const LOOK: u32 = 4096;
/// The maximum number of suspect writes that are remembered.
const SUSPECTS: usize = 4096;

/// A write under grant `a` that reached the store after the lease of `a` had expired and `b` had
/// been granted the lock.
pub(crate) struct LateWrite {
    pub a: Grant,
    pub b: Arc<Grant>,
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

struct Suspect {
    change: ChangeId,
    a: Grant,
    /// After this time, the write is past the lease of `a`.
    deadline: i64,
    op: Stamp,
    done: Option<Stamp>,
    rivals: Vec<Arc<Grant>>,
    /// The number of later grants that have been examined.
    looked: u32,
    /// The first rival whose operation has appeared in the store's log.
    shown: Option<Arc<Grant>>,
    told: bool,
}

type Rival = (u32, Arc<Grant>);
type Suspects = SmallVec<[u32; 2]>;

/// Collects suspect writes from the history, and then looks for them in the store's log.
#[derive(Default)]
pub(crate) struct StoreOrder {
    suspects: Vec<Suspect>,
    /// Writes of unknown outcome that still need rivals. Such a write may arrive at any later
    /// time.
    afloat: HashMap<KeyId, Vec<u32>>,
    /// The lookup tables for the log's lines, built after the history has ended.
    index: Option<Index>,
}

#[derive(Default)]
struct Index {
    writes: HashMap<(KeyId, ChangeId), Suspects>,
    rivals: HashMap<(KeyId, Option<u64>), Vec<Rival>>,
}

impl StoreOrder {
    pub(crate) fn event(&mut self, cx: &Cx<'_>) {
        if let What::Done(op, kind) = &cx.seen.what {
            let refused = *kind == EventType::Fail && !cx.event.says(Refusal::StaleFence);
            if !refused {
                self.consider(cx.fold, op, Some(cx.seen.now), *kind == EventType::Info);
            }
        }
        if let Some(b) = cx.seen.granted.and_then(|id| cx.fold.grant(id))
            && let Some(afloat) = self.afloat.get_mut(&b.key)
        {
            let b = Arc::new(b.clone());
            afloat.retain(|n| {
                let s = &mut self.suspects[*n as usize];
                s.looked += 1;
                if rivals(&s.a, s.deadline, &b) {
                    s.rivals.push(b.clone());
                }
                s.rivals.len() < RIVALS && s.looked < LOOK
            });
        }
    }

    fn consider(&mut self, fold: &Fold, op: &Op, done: Option<Stamp>, afloat: bool) {
        if !matches!(op.f, F::Write | F::Add) || self.suspects.len() >= SUSPECTS {
            return;
        }
        let Some(a) = op.grant.and_then(|id| fold.grant(id)) else {
            return;
        };
        // Without a lease, a write cannot be late.
        let Some(deadline) = a.write_deadline(op.act) else {
            return;
        };
        let late = afloat || done.is_none_or(|d| d.time > deadline);
        if !late {
            return;
        }
        // If the timestamps already prove that it followed another grant, the log adds nothing.
        if !afloat && a.late_write(op.act, fold.grants_of(a.key)).is_some() {
            return;
        }
        let rivals: Vec<Arc<Grant>> = fold
            .grants_of(op.key)
            .filter(|b| rivals(a, deadline, b))
            .take(RIVALS)
            .map(|b| Arc::new(b.clone()))
            .collect();
        if rivals.is_empty() && !afloat {
            return;
        }
        if afloat {
            let n = self.suspects.len() as u32;
            self.afloat.entry(op.key).or_default().push(n);
        }
        self.suspects.push(Suspect {
            change: (op.f, value_hash(&op.value)),
            a: a.clone(),
            deadline,
            op: op.invoke,
            done: if afloat { None } else { done },
            rivals,
            looked: 0,
            shown: None,
            told: false,
        });
    }

    /// Whether any write may have landed late.
    pub(crate) fn suspects(&self, fold: &Fold) -> bool {
        !self.suspects.is_empty() || fold.open_ops().any(|op| op.f.changes())
    }

    /// Processes the next line of the log, and returns the late write that it proves, if any.
    pub(crate) fn store(&mut self, fold: &Fold, line: &StoreOp) -> Option<LateWrite> {
        if self.index.is_none() {
            let open: Vec<Op> = fold.open_ops().cloned().collect();
            for op in open {
                self.consider(fold, &op, None, true);
            }
        }
        let index = self
            .index
            .get_or_insert_with(|| indexed(&mut self.suspects));
        if self.suspects.is_empty() {
            return None;
        }
        let key: KeyId = fold.find_key(&line.key)?;
        let mut found = None;
        if matches!(line.f, F::Write | F::Add)
            && let Some(writes) = index.writes.get(&(key, line.change()))
        {
            for n in writes {
                let s = &mut self.suspects[*n as usize];
                if !s.told
                    && let Some(b) = s.shown.clone()
                {
                    s.told = true;
                    found = Some(LateWrite {
                        a: s.a.clone(),
                        b,
                        op: s.op,
                        done: s.done,
                    });
                }
            }
        }
        // A rival that was seen once need not be looked for again.
        if let Some(rivals) = index.rivals.get_mut(&(key, line.fence)) {
            let change = line.change();
            rivals.retain(|(n, b)| {
                let s = &mut self.suspects[*n as usize];
                let its_own = s.change == change && matches!(line.f, F::Write | F::Add);
                if s.shown.is_none() && !its_own && under(b, line) {
                    s.shown = Some(b.clone());
                }
                s.shown.is_none()
            });
        }
        found
    }
}

fn indexed(suspects: &mut [Suspect]) -> Index {
    let mut index = Index::default();
    for (n, s) in (0..).zip(suspects) {
        let key = s.a.key;
        index.writes.entry((key, s.change)).or_default().push(n);
        for b in std::mem::take(&mut s.rivals) {
            let slot = (key, b.fence);
            index.rivals.entry(slot).or_default().push((n, b));
        }
    }
    index
}

/// Whether `b` is a later, conflicting grant that returned after the lease of `a` had expired.
fn rivals(a: &Grant, deadline: i64, b: &Grant) -> bool {
    a.is_superseded_by(b) && b.ok.time > deadline
}

/// Whether the log line is an operation under this grant.
fn under(g: &Grant, line: &StoreOp) -> bool {
    let owner = line.owner == Value::Null || line.owner == g.owner;
    let named = line.owner != Value::Null || line.fence.is_some();
    named && owner && g.has_fence(line.fence)
}
