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
    /// Put an operation in the log and answer with the machine's reply.
    Propose { op: Op, to: ReplyTo },
    /// Prolong a session; answered after the leadership was confirmed.
    Keepalive { session: SessionId, to: ReplyTo },
    /// Answer once the leadership is confirmed by a round begun after this request: a linearizable
    /// read follows.
    Confirm { to: ReplyTo },
}

impl Cmd {
    pub(super) fn to(self) -> ReplyTo {
        match self {
            Cmd::Propose { to, .. } | Cmd::Keepalive { to, .. } | Cmd::Confirm { to } => to,
        }
    }
}

/// The way into a group.
#[derive(Clone)]
pub(crate) struct Group {
    /// Its number.
    pub id: u32,
    /// The shared state.
    pub shared: Arc<Shared>,
    tx: mpsc::Sender<Cmd>,
}

/// Requests that may wait for a driver before new ones are refused.
const INBOX: usize = 65_536;

impl Group {
    /// A handle and the inbox for the driver.
    pub(crate) fn new(id: u32, shared: Arc<Shared>) -> (Self, mpsc::Receiver<Cmd>) {
        let (tx, rx) = mpsc::channel(INBOX);
        (Group { id, shared, tx }, rx)
    }

    /// Hands a request to the driver. A full inbox or a stopped driver is answered at once.
    pub(crate) fn send(&self, cmd: Cmd) {
        if let Err(error) = self.tx.try_send(cmd) {
            let (cmd, answer) = match error {
                mpsc::error::TrySendError::Full(cmd) => (cmd, Answer::Overloaded),
                mpsc::error::TrySendError::Closed(cmd) => (cmd, Answer::Stopped),
            };
            cmd.to().send(answer);
        }
    }

    /// Sends a request built around a one-shot reply and awaits the answer.
    pub(crate) async fn call(&self, build: impl FnOnce(ReplyTo) -> Cmd) -> Answer {
        let (tx, rx) = oneshot::channel();
        self.send(build(ReplyTo::One(tx)));
        rx.await.unwrap_or(Answer::Unknown("the node is stopping"))
    }
}
