//! One operation of a client, from its invocation to its completion.

use std::ops::Deref;
use std::sync::Arc;

use fencepost_history::Stamp;
use fencepost_history::body::Call;
use fencepost_history::stamp::nanos;

use super::client::Who;
use super::grant::{GrantId, KeyId};

/// An operation's arguments, and what the fold knows about it. It dereferences to its [`Call`].
#[derive(Clone, Debug)]
pub struct Op {
    pub call: Call,
    pub process: u64,
    pub who: Who,
    pub key: KeyId,
    pub name: Arc<str>,
    pub invoke: Stamp,
    /// A lower bound on when the operation took effect. That is its invocation, or the moment at
    /// which it was resumed if its worker was paused or it had stopped at a named point.
    pub act: Stamp,
    /// The worker is paused, so the operation can proceed only after it resumes.
    pub frozen: bool,
    pub at_point: bool,
    /// The grant that it refers to, if that is known.
    pub grant: Option<GrantId>,
    /// For a successful release, whether the lock was still held.
    pub held: Option<bool>,
}

impl Op {
    /// How long an acquire may wait, in nanoseconds.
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
