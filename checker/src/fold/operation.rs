//! One operation of a client, from its invocation to its completion.

use std::ops::Deref;
use std::sync::Arc;

use fencepost_history::Stamp;
use fencepost_history::body::Call;
use fencepost_history::stamp::nanos;

use super::client::Who;
use super::grant::{GrantId, KeyId};

/// What was asked for ([`Call`], whose members it has), and what the fold knows of it.
#[derive(Clone, Debug)]
pub struct Op {
    pub call: Call,
    pub process: u64,
    pub who: Who,
    pub key: KeyId,
    pub name: Arc<str>,
    pub invoke: Stamp,
    /// The operation took effect, if at all, no earlier than this: its invocation, or where its
    /// worker was stopped then, or stopped at a point before the effect, the moment at which it
    /// was let go.
    pub act: Stamp,
    /// The worker is stopped, and what it does next for this operation it does after.
    pub frozen: bool,
    pub at_point: bool,
    /// The grant that it names, where that is known.
    pub grant: Option<GrantId>,
    /// A release was answered ok, and says whether the lock was held.
    pub held: Option<bool>,
}

impl Op {
    /// For how many nanoseconds an acquire would wait.
    pub(crate) fn wait(&self) -> i64 {
        nanos(self.wait_ms)
    }

    /// The earliest time at which that wait can be over.
    pub(crate) fn wait_over(&self) -> i64 {
        self.invoke.time + self.wait()
    }
}

impl Deref for Op {
    type Target = Call;

    fn deref(&self) -> &Call {
        &self.call
    }
}
