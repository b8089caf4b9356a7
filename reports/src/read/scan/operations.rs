//! Keeps a compact record of every operation of a run. Which of them a report shows depends on the
//! verdict, and is known only after the last event.

use fencepost_checker::fold::{F, GrantId, KeyId, Op, Seen, Stamp, Who};
use fencepost_checker::packed::Packed;
use fencepost_history::EventType;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Ok,
    Refused,
    Unknown,
}

/// What the checker knew about an operation. Its arguments and its error are only in the history.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Operation {
    pub f: F,
    pub key: KeyId,
    pub who: Who,
    pub invoke: Stamp,
    /// When it was resumed, if it was held up after its invocation.
    pub resumed: Option<Stamp>,
    pub response: Option<Stamp>,
    pub outcome: Outcome,
    /// The grant that it named, and the one that it made.
    pub grant: Option<GrantId>,
    pub granted: Option<GrantId>,
    /// Whether the store accepted it, if it was a late write.
    pub late_accepted: Option<bool>,
}

impl Operation {
    /// An operation that has no response.
    pub(crate) fn open(op: &Op) -> Operation {
        Operation {
            f: op.f,
            key: op.key,
            who: op.who,
            invoke: op.invoke,
            resumed: Some(op.act).filter(|act| *act != op.invoke),
            response: None,
            outcome: Outcome::Unknown,
            grant: op.grant,
            granted: None,
            late_accepted: None,
        }
    }

    pub(crate) fn done(
        op: &Op,
        kind: EventType,
        seen: &Seen,
        late_accepted: Option<bool>,
    ) -> Operation {
        Operation {
            response: Some(seen.now),
            outcome: match kind {
                EventType::Ok => Outcome::Ok,
                EventType::Fail => Outcome::Refused,
                EventType::Info | EventType::Invoke => Outcome::Unknown,
            },
            granted: seen.granted,
            late_accepted,
            ..Operation::open(op)
        }
    }

    /// The index of its invocation, and that of its response if it has one.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = u64> + use<> {
        let response = self.response.map(|response| response.index);
        std::iter::once(self.invoke.index).chain(response)
    }

    /// The index of its response, or `u64::MAX` if it has none.
    pub(crate) fn end(&self) -> u64 {
        self.response.map_or(u64::MAX, |response| response.index)
    }
}

/// All operations of a run. Each is stored as its difference from the one before, in which the
/// numbers are small.
pub(crate) struct Operations {
    differences: Packed<Operation>,
    last: Base,
}

impl Default for Operations {
    fn default() -> Operations {
        Operations {
            differences: Packed::for_iteration(),
            last: Base::default(),
        }
    }
}

/// The last response, and the last grant that was made.
#[derive(Clone, Copy, Default)]
struct Base {
    response: Stamp,
    grant: GrantId,
}

impl Base {
    fn after(self, op: &Operation) -> Base {
        Base {
            response: op.response.unwrap_or(self.response),
            grant: op.granted.unwrap_or(self.grant),
        }
    }
}

fn minus(a: Stamp, b: Stamp) -> Stamp {
    Stamp {
        index: a.index.wrapping_sub(b.index),
        time: a.time.wrapping_sub(b.time),
    }
}

fn plus(a: Stamp, b: Stamp) -> Stamp {
    Stamp {
        index: a.index.wrapping_add(b.index),
        time: a.time.wrapping_add(b.time),
    }
}

impl Operations {
    pub(crate) fn push(&mut self, op: &Operation) {
        let (before, after) = (self.last, self.last.after(op));
        self.differences.push(&Operation {
            response: op.response.map(|at| minus(at, before.response)),
            granted: op.granted.map(|id| id.wrapping_sub(before.grant)),
            invoke: minus(after.response, op.invoke),
            grant: op.grant.map(|id| after.grant.wrapping_sub(id)),
            ..*op
        });
        self.last = after;
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Operation> {
        let mut base = Base::default();
        self.differences.iter().map(move |mut op| {
            op.response = op.response.map(|step| plus(base.response, step));
            op.granted = op.granted.map(|step| base.grant.wrapping_add(step));

            base = base.after(&op);
            op.invoke = minus(base.response, op.invoke);
            op.grant = op.grant.map(|distance| base.grant.wrapping_sub(distance));
            op
        })
    }
}
