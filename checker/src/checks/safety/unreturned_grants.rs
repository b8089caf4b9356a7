//! Holds back a suspected violation of `owner-only` or `unheld-write` until it is certain.
//!
//! Both checks look for operations that use a grant which no acquire has returned. An acquire that
//! is still in progress may yet return that grant, so the violation is reported only after all such
//! acquires have ended without it.

use fencepost_history::{EventType, Value};

use crate::checks::Finding;
use crate::fold::{F, Fold, KeyId, Op};

/// The maximum number of findings that are held back at once.
const MOST: usize = 256;

struct Question {
    finding: Finding,
    key: KeyId,
    owner: Value,
    fence: Option<u64>,
    /// Processes whose acquires were open at the time.
    open: Vec<u64>,
}

#[derive(Default)]
pub(crate) struct UnreturnedGrants(Vec<Question>);

impl UnreturnedGrants {
    /// Returns the finding if no acquire of its lock is open. Otherwise holds it back until those
    /// acquires have ended.
    pub(crate) fn add(&mut self, fold: &Fold, op: &Op, finding: Finding) -> Option<Finding> {
        let acquires = fold
            .open_ops()
            .filter(|o| o.key == op.key && o.f == F::Acquire);
        let open: Vec<u64> = acquires.map(|o| o.process).collect();
        if open.is_empty() {
            return Some(finding);
        }
        if self.0.len() < MOST {
            self.0.push(Question {
                finding,
                key: op.key,
                owner: op.owner.clone(),
                fence: op.fence,
                open,
            });
        }
        None
    }

    /// Handles the end of an acquire. Returns the findings that no open acquire can refute any
    /// more.
    pub(crate) fn returned(&mut self, fold: &Fold, acquire: &Op, kind: EventType) -> Vec<Finding> {
        let mut certain = Vec::new();
        for mut q in std::mem::take(&mut self.0) {
            if q.key != acquire.key || !q.open.contains(&acquire.process) {
                self.0.push(q);
                continue;
            }
            q.open.retain(|p| *p != acquire.process);
            let known = fold.known.contains(q.key, &q.owner, q.fence);
            if kind == EventType::Info || known != Some(false) {
                continue;
            }
            match q.open.is_empty() {
                true => certain.push(q.finding),
                false => self.0.push(q),
            }
        }
        certain
    }
}
