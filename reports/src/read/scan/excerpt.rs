//! Collects the part of the history that a report needs to explain and draw a violation: the
//! operations and grants of the affected lock, between the first and the last event that the checks
//! cite as evidence.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use fencepost_checker::fold::{F, Fold, Grant, GrantId, KeyId, Op, Stamp};
use fencepost_history::{Body, Event, Process, Refusal};

use super::operations::{Operation, Outcome};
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

    /// Joins an operation with its events. Returns `None` if the history has lost its invocation.
    fn new(logged: &Operation, events: &BTreeMap<u64, Event>, fold: &Fold) -> Option<Act> {
        let Body::Call(call) = Body::decode(events.get(&logged.invoke.index)?) else {
            return None;
        };
        let response = events.get(&logged.end());
        let error = response.and_then(|response| response.error.as_deref());

        let op = Op {
            call,
            process: logged.who.process,
            who: logged.who,
            key: logged.key,
            name: fold.key_name(logged.key).clone(),
            invoke: logged.invoke,
            act: logged.resumed.unwrap_or(logged.invoke),
            frozen: false,
            at_point: false,
            grant: logged.grant,
            held: None,
        };
        let answer = match logged.outcome {
            Outcome::Ok => Answer::Ok,
            Outcome::Refused => Answer::Refused(clip(error.unwrap_or("refused"), 120)),
            Outcome::Unknown => Answer::Unknown,
        };
        Some(Act {
            op,
            answered: logged.response,
            answer,
        })
    }
}

fn takes_or_frees(op: &Operation) -> bool {
    matches!(op.f, F::Acquire | F::Release) && op.outcome != Outcome::Refused
}

/// The operations and grants of the lock that the trace is about.
#[derive(Default)]
pub(crate) struct Close {
    /// The indexes of the cited events. The first and the last bound the excerpt.
    wanted: BTreeSet<u64>,
    /// The lock of the first cited event of a client, and the index of that event.
    subject: Option<(u64, KeyId)>,
    selected: Vec<Operation>,
    pub acts: Vec<Act>,
    pub grants: Vec<Grant>,
    /// The number of operations that were dropped because of the limit.
    pub left_out: u64,
    needs_cause: bool,
    /// The lock's last acquire or release before the trace.
    before: Option<Operation>,
    /// The invocation index of the operation that is the cause, if one is needed.
    pub cause: Option<u64>,
}

impl Close {
    /// An excerpt around the events with these indexes. With `needs_cause`, it includes the last
    /// earlier acquire or release of their lock.
    pub(crate) fn new(wanted: BTreeSet<u64>, needs_cause: bool) -> Close {
        Close {
            wanted,
            needs_cause,
            ..Close::default()
        }
    }

    /// Whether the trace cites this event.
    pub(crate) fn told(&self, index: u64) -> bool {
        self.wanted.contains(&index)
    }

    /// Whether the trace cites this operation's invocation or response.
    pub(crate) fn tells(&self, act: &Act) -> bool {
        self.told(act.op.invoke.index) || act.answered.is_some_and(|at| self.told(at.index))
    }

    /// The lock of the trace, if it cites an operation.
    pub(crate) fn key(&self) -> Option<KeyId> {
        self.subject.map(|(_, key)| key)
    }

    /// Finds the lock of the trace among the cited `events`.
    pub(crate) fn find_subject(&mut self, events: &BTreeMap<u64, Event>, fold: &Fold) {
        let mut cited = self.wanted.iter().filter_map(|index| events.get(index));
        let first = cited.find(|event| matches!(event.process, Process::Client(_)));
        self.subject = first.and_then(|event| {
            let key = fold.find_key(event.key.as_deref().unwrap_or_default())?;
            Some((event.index, key))
        });
    }

    /// Keeps an operation if it belongs to the excerpt. They come in the order of their responses.
    pub(crate) fn offer(&mut self, op: &Operation, fold: &Fold) {
        let Some((start, _)) = self.subject.filter(|(_, key)| *key == op.key) else {
            return;
        };
        if Some(&op.end()) < self.wanted.first() && takes_or_frees(op) {
            self.before = Some(*op);
        }
        if op.end() < start || Some(&op.invoke.index) > self.wanted.last() {
            return;
        }

        if self.selected.len() < MAX || op.indexes().any(|index| self.told(index)) {
            self.selected.push(*op);
            let grant = op.granted.and_then(|id| fold.any_grant(id));
            self.grants.extend(grant.map(Cow::into_owned));
        } else {
            self.left_out += 1;
        }
    }

    /// Ends the selection, and returns the indexes of the events that [`Close::finish`] needs.
    pub(crate) fn end_selection(&mut self) -> impl Iterator<Item = u64> {
        if self.needs_cause {
            // The trace may begin with the response of the operation that is the cause.
            let begins_trace = |op: &&Operation| Some(&op.end()) == self.wanted.first();
            let own = self.selected.iter().find(begins_trace).copied();
            let own = own.filter(takes_or_frees);

            self.cause = own.or(self.before).map(|op| op.invoke.index);
            self.wanted.extend(self.cause);
            self.selected.extend(self.before.filter(|_| own.is_none()));
        }
        self.selected.iter().flat_map(Operation::indexes)
    }

    pub(crate) fn finish(&mut self, events: &BTreeMap<u64, Event>, fold: &Fold) {
        let selected = std::mem::take(&mut self.selected);
        (self.acts).extend(selected.iter().filter_map(|op| Act::new(op, events, fold)));
        self.acts.sort_by_key(|act| act.op.invoke.index);
    }

    /// The response index of the call that was invoked at `index`, unless its client was paused in
    /// between. A trace shows such a call and its response as one step.
    pub(crate) fn answer_of(&self, index: u64) -> Option<u64> {
        let mut acts = self.acts.iter();
        let act = acts.find(|a| a.op.invoke.index == index && !a.held_up())?;
        act.answered.map(|at| at.index)
    }

    pub(crate) fn grant(&self, id: Option<GrantId>) -> Option<&Grant> {
        self.grants.iter().find(|g| Some(g.id) == id)
    }
}
