//! Holds back a suspected violation of `owner-only` or `unheld-write` until it is certain.
//!
//! Both checks look for operations that use a grant which no acquire has returned. An acquire that
//! is still in progress may yet return that grant, so the violation is reported only after all such
//! acquires have ended without it.

use fencepost_history::{Stamp, Value};
use hashbrown::HashMap;

use crate::checks::{Cx, Finding};
use crate::fold::{F, Fold, KeyId, Op};

struct Question {
    finding: Finding,
    key: KeyId,
    owner: Value,
    fence: Option<u64>,
    /// Only an acquire that was invoked before this event can refute the finding.
    at: Stamp,
}

/// The open questions, by the process for whose acquire each waits.
#[derive(Default)]
pub(crate) struct UnreturnedGrants(HashMap<u64, Vec<Question>>);

impl UnreturnedGrants {
    /// Returns the finding if no acquire of its lock is open. Otherwise holds it back until those
    /// acquires have ended.
    pub(crate) fn add(&mut self, cx: &Cx<'_>, op: &Op, finding: Finding) -> Option<Finding> {
        let question = Question {
            finding,
            key: op.key,
            owner: op.owner.clone(),
            fence: op.fence,
            at: cx.seen.now,
        };
        self.ask(cx.fold, question)
    }

    /// Handles the end of an acquire. Returns the findings that no open acquire can refute any
    /// more.
    pub(crate) fn returned(&mut self, fold: &Fold, acquire: &Op) -> Vec<Finding> {
        let mut questions = self.0.remove(&acquire.process).unwrap_or_default();
        questions.retain(|question| {
            let unknown = fold.unknown_acquire(question.key);
            unknown.is_none_or(|invoked| invoked.index > question.at.index)
                && !(fold.known).contains(question.key, &question.owner, question.fence)
        });

        let questions = questions.into_iter();
        (questions.filter_map(|question| self.ask(fold, question))).collect()
    }

    fn ask(&mut self, fold: &Fold, question: Question) -> Option<Finding> {
        let may_refute = |open: &&Op| {
            open.key == question.key
                && open.f == F::Acquire
                && open.invoke.index < question.at.index
        };
        let Some(acquire) = fold.open_ops().find(may_refute) else {
            return Some(question.finding);
        };

        self.0.entry(acquire.process).or_default().push(question);
        None
    }
}
