//! Collects the part of the history that a report needs to explain and draw a violation: the
//! operations and grants of the affected lock, between the first and the last event that the checks
//! cite as evidence.

use std::collections::{BTreeSet, HashMap};

use fencepost_checker::fold::{F, Fold, Grant, GrantId, KeyId, Op, Seen, Stamp, What};
use fencepost_history::{Event, EventType, Refusal};

use crate::words::clip;

/// The most operations that are kept, apart from those that the evidence cites.
const MAX: usize = 4_000;

/// How an operation ended, as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Ok,
    /// The operation provably had no effect, and failed with this error.
    Refused(String),
    Unknown,
}

/// One operation on the lock of the trace.
#[derive(Clone, Debug)]
pub struct Act {
    pub op: Op,
    pub answered: Option<Stamp>,
    pub answer: Answer,
}

impl Act {
    pub fn writes(&self) -> bool {
        matches!(self.op.f, F::Write | F::Add)
    }

    /// Whether the store rejected it for a stale fencing token.
    pub fn stale(&self) -> bool {
        matches!(&self.answer, Answer::Refused(why) if Refusal::StaleFence.is(why))
    }

    /// Whether its client was paused between the invocation and sending the request.
    pub(crate) fn held_up(&self) -> bool {
        self.op.act != self.op.invoke
    }

    /// The index of its response, or `u64::MAX` if it has none.
    pub fn end(&self) -> u64 {
        self.answered.map_or(u64::MAX, |a| a.index)
    }
}

fn answer(event: &Event, kind: EventType) -> Answer {
    match kind {
        EventType::Ok => Answer::Ok,
        EventType::Fail => Answer::Refused(clip(event.error.as_deref().unwrap_or("refused"), 120)),
        _ => Answer::Unknown,
    }
}

fn takes_or_frees(op: &Op) -> bool {
    matches!(op.f, F::Acquire | F::Release)
}

/// The operations and grants of the lock that the trace is about.
#[derive(Default)]
pub struct Close {
    /// The indexes of the cited events. The first and the last bound the excerpt.
    wanted: BTreeSet<u64>,
    key: Option<KeyId>,
    made: BTreeSet<GrantId>,
    pub acts: Vec<Act>,
    pub grants: Vec<Grant>,
    /// The number of operations that were dropped because of the limit.
    pub left_out: u64,
    /// The last acquire or release of each lock before the trace, if the cause is wanted.
    before: Option<HashMap<KeyId, Act>>,
    /// The invocation index of that operation, for the lock of the trace.
    pub cause: Option<u64>,
}

impl Close {
    /// An excerpt around the events with these indexes. With `cause`, it includes the last earlier
    /// acquire or release of their lock.
    pub fn new(wanted: BTreeSet<u64>, cause: bool) -> Close {
        Close {
            wanted,
            before: cause.then(HashMap::new),
            ..Close::default()
        }
    }

    /// Whether the trace cites this event.
    pub fn told(&self, index: u64) -> bool {
        self.wanted.contains(&index)
    }

    /// Whether the trace cites this operation's invocation or response.
    pub(crate) fn tells(&self, act: &Act) -> bool {
        self.told(act.op.invoke.index) || act.answered.is_some_and(|at| self.told(at.index))
    }

    /// The lock of the trace, once one of its events has been seen.
    pub fn key(&self) -> Option<KeyId> {
        self.key
    }

    /// Adds an event. `seen` is its interpretation, and `fold` is the state after it.
    pub fn push(&mut self, event: &Event, seen: &Seen, fold: &Fold) {
        let (Some(&first), Some(&last)) = (self.wanted.first(), self.wanted.last()) else {
            return;
        };
        self.grants.extend(
            seen.archived
                .iter()
                .filter(|g| self.made.remove(&g.id))
                .cloned(),
        );
        if event.index < first {
            self.remember(event, seen);
            return;
        }
        if self.key.is_none() && self.wanted.contains(&event.index) {
            self.key = match &seen.what {
                What::Invoked(p) => fold.open(*p).map(|op| op.key),
                What::Done(op, _) => Some(op.key),
                _ => None,
            };
        }
        if let Some(g) = seen.granted.and_then(|id| fold.grant(id))
            && Some(g.key) == self.key
            && g.acquire.index <= last
        {
            self.made.insert(g.id);
        }
        if let What::Done(op, kind) = &seen.what
            && Some(op.key) == self.key
            && op.invoke.index <= last
        {
            self.keep(op, Some(seen.now), answer(event, *kind));
        }
    }

    /// Whether a later event can still change an operation or a grant of the excerpt.
    pub fn goes_on(&self, index: u64, fold: &Fold) -> bool {
        self.wanted.last().is_some_and(|last| {
            let open = |op: &Op| op.invoke.index <= *last;
            index < *last || !self.made.is_empty() || fold.open_ops().any(open)
        })
    }

    fn remember(&mut self, event: &Event, seen: &Seen) {
        if let (Some(before), What::Done(op, kind)) = (&mut self.before, &seen.what)
            && takes_or_frees(op)
            && *kind != EventType::Fail
        {
            let act = Act {
                op: op.clone(),
                answered: Some(seen.now),
                answer: answer(event, *kind),
            };
            before.insert(op.key, act);
        }
    }

    fn keep(&mut self, op: &Op, answered: Option<Stamp>, answer: Answer) {
        let told = self.told(op.invoke.index) || answered.is_some_and(|a| self.told(a.index));
        if self.acts.len() < MAX || told {
            let op = op.clone();
            self.acts.push(Act {
                op,
                answered,
                answer,
            });
        } else {
            self.left_out += 1;
        }
    }

    /// Completes the excerpt after the last event.
    pub fn finish(&mut self, fold: &Fold) {
        let Some(&last) = self.wanted.last() else {
            return;
        };
        let open = fold.open_ops();
        let open: Vec<Op> = open
            .filter(|op| Some(op.key) == self.key && op.invoke.index <= last)
            .cloned()
            .collect();
        for op in &open {
            self.keep(op, None, Answer::Unknown);
        }
        if let Some(mut before) = self.before.take() {
            // The trace may begin with the response of the operation that is the cause.
            let own = self.acts.iter().find(|a| {
                let first = a.answered.map(|at| at.index) == self.wanted.first().copied();
                first && takes_or_frees(&a.op) && !matches!(a.answer, Answer::Refused(_))
            });
            let own = own.map(|a| a.op.invoke.index);
            let earlier = self.key.and_then(|key| before.remove(&key));
            self.cause = own.or(earlier.as_ref().map(|a| a.op.invoke.index));
            self.wanted.extend(self.cause);
            self.acts.extend(earlier.filter(|_| own.is_none()));
        }
        let made = std::mem::take(&mut self.made);
        let left = made.iter().filter_map(|id| fold.grant(*id));
        self.grants.extend(left.cloned());
        self.grants.sort_by_key(|g| g.ok.index);
        self.acts.sort_by_key(|a| a.op.invoke.index);
    }

    /// The response index of the call that was invoked at `index`, unless its client was paused in
    /// between. A trace shows such a call and its response as one step.
    pub(crate) fn answer_of(&self, index: u64) -> Option<u64> {
        let mut acts = self.acts.iter();
        let act = acts.find(|a| a.op.invoke.index == index && !a.held_up())?;
        act.answered.map(|at| at.index)
    }

    pub fn grant(&self, id: Option<GrantId>) -> Option<&Grant> {
        self.grants.iter().find(|g| Some(g.id) == id)
    }
}
