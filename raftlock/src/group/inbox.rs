//! Defines `Group`, the handle through which HTTP handlers and other tasks send requests to one
//! Raft group. The requests wait in a bounded queue for the task in `driver.rs`. If the queue is
//! full, a request is refused at once.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use super::reply::{Answer, ReplyTo};
use super::shared::Shared;
use crate::machine::{Op, SessionId};

/// A request to the driver.
pub(crate) enum Cmd {
    /// Appends an operation to the log, and responds with the state machine's reply.
    Propose { op: Op, to: ReplyTo },
    /// Extends a session's lease, and responds once the leadership is confirmed.
    Keepalive { session: SessionId, to: ReplyTo },
    /// Responds once a round that started after this request has confirmed the leadership. The
    /// caller can then read linearizably.
    Confirm { to: ReplyTo },
}

impl Cmd {
    pub(super) fn to(self) -> ReplyTo {
        match self {
            Cmd::Propose { to, .. } | Cmd::Keepalive { to, .. } | Cmd::Confirm { to } => to,
        }
    }
}

/// The handle for sending requests to one Raft group.
#[derive(Clone)]
pub(crate) struct Group {
    /// The group's number.
    pub id: u32,
    /// The shared state.
    pub shared: Arc<Shared>,
    tx: mpsc::Sender<Cmd>,
}

/// The capacity of a driver's inbox. Further requests are rejected.
const INBOX: usize = 65_536;

impl Group {
    /// Creates a handle, and the inbox for its driver.
    pub(crate) fn new(id: u32, shared: Arc<Shared>) -> (Self, mpsc::Receiver<Cmd>) {
        let (tx, rx) = mpsc::channel(INBOX);
        (Group { id, shared, tx }, rx)
    }

    /// Sends a request to the driver. If the inbox is full or the driver has stopped, the request
    /// gets an error immediately.
    pub(crate) fn send(&self, cmd: Cmd) {
        if let Err(error) = self.tx.try_send(cmd) {
            let (cmd, answer) = match error {
                mpsc::error::TrySendError::Full(cmd) => (cmd, Answer::Overloaded),
                mpsc::error::TrySendError::Closed(cmd) => (cmd, Answer::Stopped),
            };
            cmd.to().send(answer);
        }
    }

    /// Sends the request that `build` makes from a one-shot reply channel, and awaits the response.
    pub(crate) async fn call(&self, build: impl FnOnce(ReplyTo) -> Cmd) -> Answer {
        let (tx, rx) = oneshot::channel();
        self.send(build(ReplyTo::One(tx)));
        rx.await.unwrap_or(Answer::Unknown("the node is stopping"))
    }
}
