//! Defines what a case can request of a client, and keeps the record of each such call.
//!
//! A *call* is one acquire, renewal, release, read or write by one client. An *actor* is the name
//! of a client in its case, such as A or B, and its *slot* is its index among the case's actors. An
//! actor has at most one open call.

use std::fmt;
use std::ops::{Index, IndexMut};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{F, Mode, Refusal};
use fencepost_workloads::protocol::{Answer, Item};

use crate::lock::Actor;
use crate::workers::Call;

/// What a client is told to do with a lock. All but `Acquire` use its last grant of that lock.
pub(crate) enum Request {
    Acquire {
        mode: Mode,
        /// The lease, as a multiple of the client's usual one.
        leases: u32,
        /// How long the client may wait for the lock.
        wait: Duration,
    },
    Renew {
        ttl: Option<Duration>,
    },
    Release,
    /// Tells the worker's own store of the grant. The history does not show this call.
    Begin,
    Read,
    /// Replaces `prev` by `value` in the store.
    Write {
        value: Item,
        prev: Option<Item>,
        /// Which of the store's other writes to use, if any.
        name: Option<Arc<str>>,
        /// Whether the worker must stop just before the store, until it is told to continue.
        is_slow: bool,
    },
}

/// What is known about one call.
pub(crate) struct CallRecord {
    pub actor: Actor,
    /// The operation, such as an acquire. A store's `begin` counts as a read.
    pub f: F,
    /// Whether the history shows the call, which is so for all but `begin`.
    pub is_in_history: bool,
    /// The name of the lock.
    pub key: Arc<str>,
    /// The client's number in its worker.
    pub client: u32,
    /// The id of the request to the worker.
    pub id: u64,
    pub invoked: Instant,
    /// How long an acquire may wait.
    pub wait: Duration,
    /// Where the call's traffic begins: the index of its first request among those that its
    /// worker's proxy has captured.
    pub first_exchange: usize,
    /// Whether the worker has reported that the call waits in the queue of the lock.
    pub is_queued: bool,
    /// Whether the case has asked the worker to cancel the call.
    pub is_cancelled: bool,
    /// Whether the call is a write that has stopped just before the store.
    pub is_at_point: bool,
    /// When the call ended, and its response. It is `None` while the call is open.
    pub result: Option<(Instant, Answer)>,
}

/// All calls of a case, in the order in which they began.
pub(crate) struct Calls {
    records: Vec<CallRecord>,
    /// The last call of each actor, by its slot.
    last: Vec<Option<Call>>,
}

impl Calls {
    pub(super) fn new(actors: usize) -> Calls {
        Calls {
            records: Vec::new(),
            last: vec![None; actors],
        }
    }

    pub(super) fn push(&mut self, record: CallRecord) -> Call {
        let call = self.next_handle();
        self.last[record.actor.slot()] = Some(call);
        self.records.push(record);
        call
    }

    /// The handle that the next call will get.
    pub(crate) fn next_handle(&self) -> Call {
        Call(self.records.len())
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, CallRecord> {
        self.records.iter()
    }

    pub(crate) fn last_of(&self, actor: Actor) -> Option<Call> {
        self.last[actor.slot()]
    }

    pub(crate) fn last_release(&self, key: &str) -> Option<&CallRecord> {
        self.iter()
            .rfind(|call| call.f == F::Release && *call.key == *key)
    }

    /// The call that `actor` is in, if any.
    pub(crate) fn open_of(&self, actor: Actor) -> Option<Call> {
        self.last_of(actor)
            .filter(|call| self[*call].result.is_none())
    }

    /// Every call that has not returned.
    pub(crate) fn open(&self) -> impl Iterator<Item = Call> {
        let last = self.last.iter().flatten().copied();
        last.filter(|call| self[*call].result.is_none())
    }

    pub(crate) fn answer(&self, call: Call) -> Option<&Answer> {
        self[call].result.as_ref().map(|(_, answer)| answer)
    }

    pub(crate) fn is_granted(&self, call: Call) -> bool {
        matches!(self.answer(call), Some(Answer::Granted(_)))
    }
}

impl Index<Call> for Calls {
    type Output = CallRecord;

    fn index(&self, call: Call) -> &CallRecord {
        &self.records[call.0]
    }
}

impl IndexMut<Call> for Calls {
    fn index_mut(&mut self, call: Call) -> &mut CallRecord {
        &mut self.records[call.0]
    }
}

/// What has become of a call.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    Returned(Answer),
    /// The call is still open. The text is the evidence that it had time to finish.
    Waiting(&'static str),
}

impl Outcome {
    pub(crate) fn is_grant(&self) -> bool {
        matches!(self, Outcome::Returned(Answer::Granted(_)))
    }

    /// Whether the call failed or has an unknown outcome (`Info`). Finding the lock busy is no
    /// error.
    pub(crate) fn is_error(&self) -> bool {
        match self {
            Outcome::Returned(Answer::Fail(why)) => !Refusal::Busy.is(why),
            Outcome::Returned(Answer::Info(_)) => true,
            _ => false,
        }
    }
}

/// Formats a phrase that completes a sentence which begins with the client's name.
impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Waiting(evidence) => f.write_str(evidence),
            Outcome::Returned(Answer::Granted(_)) => f.write_str("was granted the lock"),
            Outcome::Returned(Answer::Fail(why) | Answer::Info(why)) if self.is_error() => {
                write!(f, "got an error ({})", why.replace('\n', " "))
            }
            Outcome::Returned(Answer::Fail(_)) => f.write_str("was refused"),
            Outcome::Returned(Answer::Released { held: Some(false) }) => {
                f.write_str("was told that it did not hold the lock")
            }
            Outcome::Returned(_) => f.write_str("reported success"),
        }
    }
}
