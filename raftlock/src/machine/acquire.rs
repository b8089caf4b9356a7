//! Acquiring a lock, queueing for it, and granting it to the next waiter.

use std::sync::Arc;

use super::session::Asked;
use super::{
    Acquire, DRAWN, Effect, Holder, Lock, Machine, Mode, Name, Refusal, Reply, RequestId,
    SessionId, Token, Waiter, Who, namespace_of,
};
use crate::flaw::{self, Flaw};

impl Machine {
    pub(super) fn acquire(&mut self, ask: &Acquire, effects: &mut Vec<Effect>) -> Reply {
        let Some(session) = self.sessions.get(&ask.session) else {
            return Reply::Refused(Refusal::SessionUnknown);
        };
        match session.answer_to(ask.request, Asked::acquire(&ask.name)) {
            Some(Reply::Withdrawn(_)) => return Reply::Refused(Refusal::Withdrawn),
            Some(reply) => return reply,
            None => {}
        }
        if let Some((name, place)) = session.waits.get(&ask.request) {
            if *name != ask.name {
                return Reply::Refused(Refusal::RequestReused);
            }
            return Reply::Queued {
                ahead: self.ahead_of(name, *place),
            };
        }
        if *session.namespace != *namespace_of(&ask.name) {
            return Reply::Refused(Refusal::OtherNamespace);
        }
        if self.is_stale(ask.session, ask.epoch) {
            return Reply::Refused(Refusal::StaleEpoch {
                current: self.epoch,
            });
        }
        let name = self.intern(&ask.name);
        let reply = match self.reenter(ask, &name) {
            Some(reply) => reply,
            None if self.is_guest(ask.session) => Reply::Refused(Refusal::Guest),
            None => self.take_or_queue(ask, &name, effects),
        };
        self.forget_if_idle(&name);
        if matches!(reply, Reply::Granted { .. }) {
            self.remember(ask.session, ask.request, Asked::acquire(&ask.name), reply);
        }
        reply
    }

    /// Predicts whether this acquire would have to queue if it were applied after `after` other
    /// operations. It assumes that each of them hands the lock to the next waiter.
    pub(crate) fn would_queue(&self, ask: &Acquire, after: usize) -> bool {
        let stays_taken = |lock: &Lock| match after {
            0 => !lock.queue.is_empty() || !lock.admits(ask.mode),
            _ => ask.mode == Mode::Exclusive && lock.queue.len() >= after,
        };
        ask.wait_ms > 0 && ask.owner.is_none() && self.locks.get(&ask.name).is_some_and(stays_taken)
    }

    /// If the same session and owner already hold the lock in this mode, increments that grant's
    /// count.
    fn reenter(&mut self, ask: &Acquire, name: &Name) -> Option<Reply> {
        let owner = ask.owner.as_ref()?;
        let lock = self.locks.get_mut(name)?;
        let holder = lock.holders.iter_mut().find(|held| {
            held.session == ask.session
                && held.owner.as_ref() == Some(owner)
                && held.mode == ask.mode
        })?;
        holder.count = holder.count.saturating_add(1);
        Some(Reply::Granted {
            token: holder.token,
            count: holder.count,
        })
    }

    fn take_or_queue(&mut self, ask: &Acquire, name: &Name, effects: &mut Vec<Effect>) -> Reply {
        let lock = self.locks.or_default(name);
        if lock.mismatches(ask.mode) {
            return Reply::Refused(Refusal::ModeMismatch);
        }
        if lock.queue.is_empty() && lock.admits(ask.mode) {
            let token = self.hold(name, waiter_of(ask));
            return Reply::Granted { token, count: 1 };
        }
        if ask.wait_ms == 0 {
            let delayed = lock.delay.is_some() && lock.holders.is_empty();
            return Reply::Refused(if delayed {
                Refusal::Delayed
            } else {
                Refusal::Busy
            });
        }
        if lock.queue.len() >= ask.max_waiters as usize {
            return Reply::Refused(Refusal::QueueFull);
        }
        let (place, ahead) = (self.next_wait, lock.queue.len() as u32);
        self.next_wait += 1;
        self.waiting += 1;
        lock.queue.insert(place, waiter_of(ask));
        if let Some(session) = self.sessions.get_mut(&ask.session) {
            session.waits.insert(ask.request, (name.clone(), place));
        }
        effects.push(Effect::Waiting {
            session: ask.session,
            request: ask.request,
            wait_ms: ask.wait_ms,
        });
        Reply::Queued { ahead }
    }

    /// Records the grant on the lock and on its session.
    fn hold(&mut self, name: &Name, waiter: Waiter) -> Token {
        let token = self.next_token();
        let lock = self.locks.or_default(name);
        if lock.holders.is_empty() {
            self.held += 1;
        }
        lock.holders.push(Holder {
            session: waiter.session,
            request: waiter.request,
            token,
            mode: waiter.mode,
            count: 1,
            delay_ms: waiter.delay_ms,
            granted_at_ms: self.at_ms,
            owner: waiter.owner,
        });
        if let Some(session) = self.sessions.get_mut(&waiter.session) {
            session.held.insert(token, name.clone());
            if waiter.request < DRAWN {
                session.granted.insert(waiter.request, token);
            }
        }
        token
    }

    /// Grants the lock to compatible waiters in strict queue order. It stops at the first
    /// incompatible waiter, so that later readers cannot starve a writer.
    pub(super) fn grant_waiters(&mut self, name: &Name, effects: &mut Vec<Effect>) {
        loop {
            let Some(lock) = self.locks.get_mut(name) else {
                return;
            };
            let Some(waiter) = next_fitting(lock) else {
                return;
            };
            self.waiting -= 1;
            let (session, request) = (waiter.session, waiter.request);
            // An ended session leaves its queues immediately. This is a safeguard in case a waiter
            // was left behind.
            let Some(state) = self.sessions.get_mut(&session) else {
                if flaw::active(Flaw::GrantToDead) {
                    self.hold(name, waiter);
                }
                continue;
            };
            state.waits.remove(&request);
            let who = Who {
                client: Arc::clone(&state.label),
                owner: waiter.owner.clone(),
            };
            let token = self.hold(name, waiter);
            let reply = Reply::Granted { token, count: 1 };
            self.remember(session, request, Asked::acquire(name), reply);
            effects.push(Effect::Woken {
                session,
                request,
                name: name.clone(),
                token,
                who,
            });
        }
    }

    /// Removes a waiter whose deadline has passed. If it was granted the lock meanwhile, nothing
    /// changes.
    pub(super) fn cancel(
        &mut self,
        id: SessionId,
        request: RequestId,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        let Some(session) = self.sessions.get_mut(&id) else {
            return Reply::Refused(Refusal::SessionUnknown);
        };
        let Some((name, place)) = session.waits.remove(&request) else {
            return session
                .outcome_of(request)
                .unwrap_or(Reply::Refused(Refusal::NotHeld));
        };
        let client = Arc::clone(&session.label);
        let owner = self.leave_queue(&name, place);
        effects.push(Effect::WaitEnded {
            session: id,
            request,
            name: name.clone(),
            expired: false,
            who: Who { client, owner },
        });
        // The removed waiter may have been the only thing blocking those behind it.
        self.grant_waiters(&name, effects);
        self.forget_if_idle(&name);
        Reply::Done
    }

    /// Removes a waiter from the queue, and returns its owner id.
    pub(super) fn leave_queue(&mut self, name: &Name, place: u64) -> Option<Arc<str>> {
        let waiter = self.locks.get_mut(name)?.queue.remove(&place)?;
        self.waiting -= 1;
        waiter.owner
    }

    fn ahead_of(&self, name: &Name, place: u64) -> u32 {
        self.locks
            .get(name)
            .map_or(0, |lock| lock.queue.range(..place).count() as u32)
    }

    pub(super) fn remember(
        &mut self,
        id: SessionId,
        request: RequestId,
        asked: Asked,
        reply: Reply,
    ) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.remember(request, asked, reply);
        }
    }
}

fn next_fitting(lock: &mut Lock) -> Option<Waiter> {
    let (_, first) = lock.queue.first_key_value()?;
    let mode: Mode = first.mode;
    lock.admits(mode)
        .then(|| lock.queue.pop_first())
        .flatten()
        .map(|(_, waiter)| waiter)
}

fn waiter_of(ask: &Acquire) -> Waiter {
    Waiter {
        session: ask.session,
        request: ask.request,
        mode: ask.mode,
        wait_ms: ask.wait_ms,
        delay_ms: ask.delay_ms,
        owner: ask.owner.clone(),
    }
}
