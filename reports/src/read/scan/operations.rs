//! Keeps a compact record of every operation of a run. Which of them a report shows depends on the
//! verdict, and is known only after the last event.

use fencepost_checker::fold::{F, GrantId, KeyId, Op, Seen, Stamp, Who};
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
