//! Defines the responses that a Raft group can give to a request, such as the state machine's reply
//! or "not the leader", and the channel that returns a response to its caller.

use tokio::sync::{mpsc, oneshot};

use crate::machine::{Reply, Token};

/// The response to a request.
#[derive(Debug, Clone)]
pub(crate) enum Answer {
    /// The state machine's reply to a committed operation.
    Reply(Reply),
    /// The session is alive, and was extended from the time when the request was received.
    Alive { ttl_ms: u32, epoch: u64 },
    /// Leadership confirmed.
    Confirmed,
    /// A queued acquire was granted.
    Woken { token: Token },
    /// A queued acquire left the queue, because its session ended (`expired`) or its deadline
    /// passed.
    WaitEnded { expired: bool },
    /// The session is unknown or ending.
    NoSession,
    /// This node does not lead the group; nothing was done.
    NotLeader { leader: Option<u64> },
    /// Too many requests wait here; nothing was done.
    Overloaded,
    /// The node is stopping; nothing was done.
    Stopped,
    /// The outcome is not known.
    Unknown(&'static str),
}

/// The destination of a response.
pub(crate) enum ReplyTo {
    /// One caller.
    One(oneshot::Sender<Answer>),
    /// A stream, with the id that its client gave the request.
    Many(mpsc::UnboundedSender<(u64, Answer)>, u64),
    /// The response is discarded.
    Nobody,
}

impl ReplyTo {
    /// Sends the response. It is not an error if the caller has gone away.
    pub(crate) fn send(self, answer: Answer) {
        match self {
            ReplyTo::One(tx) => drop(tx.send(answer)),
            ReplyTo::Many(tx, id) => drop(tx.send((id, answer))),
            ReplyTo::Nobody => {}
        }
    }
}
