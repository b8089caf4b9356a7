//! Opening and ending sessions.

use std::sync::Arc;

use super::{Effect, Ended, Lost, Machine, Refusal, Reply, Session, SessionId, Who};
use crate::flaw::{self, Flaw};

impl Machine {
    pub(super) fn open(
        &mut self,
        id: SessionId,
        session: Session,
        max_sessions: u32,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        if self.sessions.contains_key(&id) {
            return Reply::Refused(Refusal::SessionTaken);
        }
        let count = self.counts.get(&session.namespace).copied().unwrap_or(0);
        if count >= max_sessions {
            return Reply::Refused(Refusal::TooManySessions);
        }
        effects.push(Effect::SessionOpened {
            session: id,
            ttl_ms: session.ttl_ms,
        });
        self.insert_session(id, session);
        Reply::Opened { session: id }
    }

    /// Adds a session and increments its namespace's session count.
    pub(super) fn insert_session(&mut self, id: SessionId, session: Session) {
        *self.counts.entry(session.namespace.clone()).or_default() += 1;
        self.sessions.insert(id, session);
    }

    fn remove_session(&mut self, id: SessionId) -> Option<Session> {
        let session = self.sessions.remove(&id)?;
        if let Some(count) = self.counts.get_mut(&session.namespace) {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&session.namespace);
            }
        }
        Some(session)
    }

    /// Ends a session. It leaves its queues first, so that the locks it frees are not granted to
    /// its own waiters.
    pub(super) fn end_session(
        &mut self,
        id: SessionId,
        why: Ended,
        by: Option<&Arc<str>>,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        let Some(session) = self.remove_session(id) else {
            return Reply::Refused(Refusal::SessionUnknown);
        };
        let mut touched = Vec::new();
        for (request, (name, place)) in session.waits {
            let owner = match flaw::active(Flaw::GrantToDead) {
                true => None,
                false => self.leave_queue(&name, place),
            };
            effects.push(Effect::WaitEnded {
                session: id,
                request,
                name: name.clone(),
                expired: true,
                who: Who {
                    client: Arc::clone(&session.label),
                    owner,
                },
            });
            touched.push(name);
        }
        let released = session.held.len() as u32;
        let mut lost = Vec::with_capacity(session.held.len());
        for (token, name) in session.held {
            let owner = self.drop_holder(&name, token, why != Ended::Closed, effects);
            touched.push(name.clone());
            lost.push(Lost { name, token, owner });
        }
        self.moves.guests.remove(&id);
        effects.push(Effect::SessionEnded {
            session: id,
            why,
            lost,
            client: session.label,
            by: by.cloned(),
        });
        for name in touched {
            self.grant_waiters(&name, effects);
            self.forget_if_idle(&name);
        }
        Reply::Ended { released }
    }
}
