//! Translates the operations on one lock of an external history into the events that
//! `fencepost run` would have recorded, so that `replay.rs` can apply a run's checks to them.
//!
//! In a run, every grant has an owner of its own, and a client names that owner when it releases or
//! renews. Here the position of the acquire in the list of operations serves as the owner.

use fencepost_history::{EventType, F};
use hashbrown::{HashMap, HashSet};

use crate::models::lock_ops::{Answer, LockCall, LockOp};
use crate::ops::Timed;

/// One event to replay.
pub(super) struct Step {
    pub stamp: u64,
    /// The position of the operation that it stands for.
    pub op: usize,
    pub process: u64,
    pub kind: EventType,
    pub f: F,
    pub owner: usize,
    pub fence: Option<u64>,
}

struct Script<'o> {
    ops: &'o [Timed<LockOp>],
    steps: Vec<Step>,
    /// Grants that may have been released before their acquire returned. They prove nothing.
    uncertain: HashSet<usize>,
}

impl<'o> Script<'o> {
    fn new(ops: &'o [Timed<LockOp>]) -> Self {
        Script {
            ops,
            steps: Vec::new(),
            uncertain: HashSet::new(),
        }
    }

    /// Adds a successful operation, with its recorded invocation and response.
    fn answered(&mut self, op: usize, f: F, owner: usize, fence: Option<u64>) {
        let Timed {
            call, ret, process, ..
        } = self.ops[op];
        self.add(
            [(call, EventType::Invoke), (ret, EventType::Ok)],
            op,
            process,
            f,
            owner,
            fence,
        );
    }

    /// Adds an operation of unknown outcome, on a process that has no other.
    fn unanswered(&mut self, stamp: u64, op: usize, f: F, owner: usize) {
        let process = u64::MAX - self.steps.len() as u64;
        self.add(
            [(stamp, EventType::Invoke), (stamp, EventType::Info)],
            op,
            process,
            f,
            owner,
            None,
        );
    }

    fn add(
        &mut self,
        ends: [(u64, EventType); 2],
        op: usize,
        process: u64,
        f: F,
        owner: usize,
        fence: Option<u64>,
    ) {
        self.steps.extend(ends.map(|(stamp, kind)| Step {
            stamp,
            op,
            process,
            kind,
            f,
            owner,
            fence,
        }));
    }

    /// Records that a grant may have ended when an operation was called.
    fn may_end(&mut self, grant: usize, op: usize) {
        if self.ops[grant].ret > self.ops[op].call {
            self.uncertain.insert(grant);
        } else {
            self.unanswered(self.ops[op].call, op, F::Release, grant);
        }
    }

    fn finish(mut self) -> Vec<Step> {
        self.steps.sort_by_key(|step| step.stamp);
        self.steps
    }
}

/// The events that show who held the lock. If `ownerless`, any client may release any grant.
pub(super) fn holders(ops: &[Timed<LockOp>], ownerless: bool) -> Vec<Step> {
    let mut script = Script::new(ops);
    let mut latest: HashMap<u32, usize> = HashMap::new();
    let mut unreleased: HashSet<usize> = HashSet::new();
    for (at, Timed { op, call, .. }) in ops.iter().enumerate() {
        let own = latest.get(&op.owner).copied();
        let returned = own.filter(|grant| ops[*grant].ret < *call);
        match (op.call, op.answer) {
            (LockCall::Acquire, Answer::Yes | Answer::Unknown) => {
                if let Some(earlier) = own.filter(|grant| unreleased.remove(grant)) {
                    script.may_end(earlier, at);
                }
                latest.insert(op.owner, at);
                unreleased.insert(at);
            }
            (LockCall::Renew, Answer::Yes) => returned
                .into_iter()
                .for_each(|grant| script.answered(at, F::Renew, grant, None)),
            (LockCall::Release, answer) => match own.filter(|grant| unreleased.remove(grant)) {
                Some(grant) if answer == Answer::Yes && returned.is_some() => {
                    script.answered(at, F::Release, grant, None)
                }
                Some(grant) => script.may_end(grant, at),
                // Nothing was granted yet, so this releases a grant from before the history.
                None if answer == Answer::No || latest.is_empty() => {}
                None if answer == Answer::Yes && !ownerless => {
                    script.answered(at, F::Release, own.unwrap_or(at), None)
                }
                None => std::mem::take(&mut unreleased)
                    .into_iter()
                    .for_each(|grant| script.may_end(grant, at)),
            },
            _ => {}
        }
    }
    for (at, o) in ops
        .iter()
        .enumerate()
        .filter(|(_, o)| o.op.call == LockCall::Acquire)
    {
        match o.op.answer {
            Answer::No => {}
            Answer::Yes if !script.uncertain.contains(&at) => {
                script.answered(at, F::Acquire, at, None)
            }
            _ => script.unanswered(o.call, at, F::Acquire, at),
        }
    }
    script.finish()
}

/// The events that show the order of tokens: each token is a grant that is released at once.
pub(super) fn tokens(ops: &[Timed<LockOp>], renewed: &[(usize, u64)]) -> Vec<Step> {
    let mut script = Script::new(ops);
    let acquires = ops
        .iter()
        .enumerate()
        .filter(|(_, o)| o.op.call == LockCall::Acquire);
    let granted = acquires.filter_map(|(at, o)| Some((at, o.op.fence?)));
    for (at, token) in granted.chain(renewed.iter().copied()) {
        let owner = ops[at].op.owner as usize;
        script.answered(at, F::Acquire, owner, Some(token));
        script.unanswered(ops[at].ret, at, F::Release, owner);
    }
    script.finish()
}
