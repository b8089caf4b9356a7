//! Tracks the callers on this node that are waiting for something from a Raft group, so that each
//! result reaches the right one. A caller may wait for the reply to a request, for the grant of a
//! lock that it has queued for, or for a notice that its session or grant has ended.

use std::collections::BTreeMap;

use tokio::sync::mpsc;
use tokio::time::Instant;

use super::reply::{Answer, ReplyTo};
use crate::host;
use crate::machine::{Effect, Ended, Lost, Name, Op, Refusal, Reply, RequestId, SessionId, Token};

/// A notification that is pushed to a session's stream.
#[derive(Debug, Clone)]
pub(crate) enum Notice {
    /// The session ended with these grants.
    Ended {
        session: SessionId,
        why: Ended,
        lost: Vec<Lost>,
    },
    /// An administrator revoked this grant. The session stays alive.
    Broken {
        session: SessionId,
        name: Name,
        token: Token,
    },
    /// This node is no longer the leader, so the outcome of the stream's open requests is unknown.
    Deposed,
}

/// The callers on this node that are waiting for a result.
#[derive(Default)]
pub(crate) struct Hub {
    pending: BTreeMap<u64, (Instant, Vec<ReplyTo>)>,
    pub(super) wakes: BTreeMap<(SessionId, RequestId), Vec<ReplyTo>>,
    sessions: BTreeMap<SessionId, Vec<mpsc::UnboundedSender<Notice>>>,
    unheard: Vec<(SessionId, Notice)>,
}

impl Hub {
    /// Registers the callers of a batch that is about to be proposed. They receive its replies, and
    /// the results of any waits that it starts.
    pub(crate) fn proposed(&mut self, sequence: u64, ops: &[Op], to: Vec<ReplyTo>) {
        for (op, to) in ops.iter().zip(&to) {
            if let Op::Acquire(ask) = op
                && ask.wait_ms > 0
            {
                self.wakes_also(ask.session, ask.request, to);
            }
        }
        self.pending.insert(sequence, (host::now(), to));
    }

    /// Removes and returns the callers of a batch.
    pub(crate) fn take(&mut self, sequence: u64) -> Vec<ReplyTo> {
        self.take_timed(sequence).1
    }

    /// Like `take`, but also returns the time of the proposal.
    pub(super) fn take_timed(&mut self, sequence: u64) -> (Option<Instant>, Vec<ReplyTo>) {
        let taken = self.pending.remove(&sequence);
        taken.map_or((None, Vec::new()), |(since, to)| (Some(since), to))
    }

    /// Unregisters a caller whose acquire was not queued. Other callers stay registered, because
    /// the rejected request may have reused their id.
    pub(super) fn forget(&mut self, session: SessionId, request: RequestId, to: &ReplyTo) {
        let ReplyTo::Many(tx, id) = to else { return };
        if let Some(waiting) = self.wakes.get_mut(&(session, request)) {
            waiting.retain(|other| {
                !matches!(other, ReplyTo::Many(other, at) if at == id && other.same_channel(tx))
            });
            if waiting.is_empty() {
                self.wakes.remove(&(session, request));
            }
        }
    }

    /// Registers another caller for the result of a wait, which may already be in progress.
    pub(super) fn wakes_also(&mut self, session: SessionId, request: RequestId, to: &ReplyTo) {
        if let ReplyTo::Many(tx, id) = to {
            let again = ReplyTo::Many(tx.clone(), *id);
            let waiting = self.wakes.entry((session, request)).or_default();
            waiting.push(again);
        }
    }

    /// Subscribes `tx` to the session's notices. Returns false if it was already subscribed.
    pub(crate) fn watch(&mut self, session: SessionId, tx: &mpsc::UnboundedSender<Notice>) -> bool {
        let watchers = self.sessions.entry(session).or_default();
        watchers.retain(|other| !other.is_closed());
        let new = !watchers.iter().any(|other| other.same_channel(tx));
        if new {
            watchers.push(tx.clone());
        }
        new
    }

    /// Unsubscribes `tx` from the session's notices.
    pub(crate) fn unwatch(&mut self, session: SessionId, tx: &mpsc::UnboundedSender<Notice>) {
        if let Some(watchers) = self.sessions.get_mut(&session) {
            watchers.retain(|other| !other.same_channel(tx));
            if watchers.is_empty() {
                self.sessions.remove(&session);
            }
        }
    }

    /// Sends a notice to the session's subscribers.
    pub(crate) fn tell(&self, session: SessionId, notice: &Notice) {
        for tx in self.sessions.get(&session).into_iter().flatten() {
            let _ = tx.send(notice.clone());
        }
    }

    /// Removes and returns the revocation notices whose sessions have no subscriber on this node.
    pub(crate) fn unheard(&mut self) -> Vec<(SessionId, Notice)> {
        std::mem::take(&mut self.unheard)
    }

    /// Handles the loss of leadership by telling all waiting callers that their outcome is unknown.
    pub(crate) fn deposed(&mut self) {
        let pending = std::mem::take(&mut self.pending).into_values();
        let pending = pending.map(|(_, to)| to);
        let wakes = std::mem::take(&mut self.wakes).into_values();
        for to in pending.flatten().chain(wakes.flatten()) {
            to.send(Answer::Unknown(
                "the leader changed before the outcome was known",
            ));
        }
        let sessions = std::mem::take(&mut self.sessions).into_values();
        for tx in sessions.flatten() {
            let _ = tx.send(Notice::Deposed);
        }
    }

    pub(super) fn effect(&mut self, effect: &Effect) {
        match effect {
            Effect::Woken {
                session,
                request,
                token,
                ..
            } => {
                self.wake(*session, *request, &Answer::Woken { token: *token });
            }
            Effect::WaitEnded {
                session,
                request,
                expired,
                ..
            } => {
                self.wake(*session, *request, &Answer::WaitEnded { expired: *expired });
            }
            Effect::SessionEnded {
                session, why, lost, ..
            } => {
                for tx in self.sessions.remove(session).unwrap_or_default() {
                    let _ = tx.send(Notice::Ended {
                        session: *session,
                        why: *why,
                        lost: lost.clone(),
                    });
                }
            }
            Effect::Broken {
                session,
                name,
                token,
                ..
            } => {
                let notice = Notice::Broken {
                    session: *session,
                    name: Name::clone(name),
                    token: *token,
                };
                self.tell(*session, &notice);
                if !self.sessions.contains_key(session) {
                    self.unheard.push((*session, notice));
                }
            }
            Effect::WaitMoved { session, request } => {
                self.wake(
                    *session,
                    *request,
                    &Answer::Reply(Reply::Refused(Refusal::Moving)),
                );
            }
            Effect::SessionOpened { .. } | Effect::Waiting { .. } | Effect::Delayed { .. } => {}
        }
    }

    fn wake(&mut self, session: SessionId, request: RequestId, answer: &Answer) {
        for to in self.wakes.remove(&(session, request)).unwrap_or_default() {
            to.send(answer.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn who_watches_a_session_twice_is_told_once_and_may_stop() {
        let mut hub = Hub::default();
        let (tx, mut rx) = mpsc::unbounded_channel();
        let (other, mut others) = mpsc::unbounded_channel();
        assert!(hub.watch(1, &tx) && !hub.watch(1, &tx) && hub.watch(1, &other));
        let ended = Effect::SessionEnded {
            session: 1,
            why: Ended::Closed,
            lost: Vec::new(),
            client: Arc::from(""),
            by: None,
        };
        hub.effect(&ended);
        assert!(rx.try_recv().is_ok() && rx.try_recv().is_err());
        assert!(others.try_recv().is_ok());
        hub.watch(2, &tx);
        hub.unwatch(2, &tx);
        assert!(hub.sessions.is_empty(), "nothing is kept of it");
    }
}
