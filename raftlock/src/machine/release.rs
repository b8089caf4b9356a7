//! Releases a lock in the state machine. If the holder failed instead of releasing it, the lock may
//! first be withheld from other clients for a set time, called the lock-delay.

use std::sync::Arc;

use super::session::Asked;
use super::{Effect, Machine, Name, Refusal, Release, Reply, SessionId, Token};
use crate::flaw::{self, Flaw};

impl Machine {
    /// Releases a lock if the session holds it with exactly this token. Otherwise nothing changes.
    pub(super) fn release(&mut self, ask: &Release, effects: &mut Vec<Effect>) -> Reply {
        let Some(session) = self.sessions.get(&ask.session) else {
            return Reply::Refused(Refusal::SessionUnknown);
        };
        let asked = Asked::release(&ask.name, ask.token);
        if let Some(reply) = session.answer_to(ask.request, asked) {
            return reply;
        }
        if session.waits.contains_key(&ask.request) {
            return Reply::Refused(Refusal::RequestReused);
        }
        if self.is_stale(ask.session, ask.epoch) {
            return Reply::Refused(Refusal::StaleEpoch {
                current: self.epoch,
            });
        }
        if flaw::active(Flaw::ReleaseByAnyone) && session.held.get(&ask.token) != Some(&ask.name) {
            return self.free_all(&ask.name, effects);
        }
        if session.held.get(&ask.token) != Some(&ask.name) {
            return Reply::Refused(Refusal::NotHeld);
        }
        let remaining = self.give_back(ask.session, &ask.name, ask.token, effects);
        let reply = Reply::Released { remaining };
        self.remember(ask.session, ask.request, asked, reply);
        reply
    }

    /// Decrements the count of this session's grant. At 0, the lock passes to the next waiter.
    pub(super) fn give_back(
        &mut self,
        id: SessionId,
        name: &Name,
        token: Token,
        effects: &mut Vec<Effect>,
    ) -> u32 {
        let remaining = self.count_down(name, token);
        if remaining == 0 {
            if let Some(session) = self.sessions.get_mut(&id) {
                session.held.remove(&token);
            }
            self.drop_holder(name, token, false, effects);
            self.grant_waiters(name, effects);
            self.forget_if_idle(name);
        }
        remaining
    }

    /// Implements the seeded bug `ReleaseByAnyone`: frees the lock regardless of who holds it.
    fn free_all(&mut self, name: &Name, effects: &mut Vec<Effect>) -> Reply {
        let lock = self.locks.get(name);
        let tokens: Vec<Token> = lock.map_or_else(Vec::new, |lock| {
            lock.holders.iter().map(|held| held.token).collect()
        });
        for token in tokens {
            self.drop_holder(name, token, false, effects);
        }
        self.grant_waiters(name, effects);
        self.forget_if_idle(name);
        Reply::Released { remaining: 0 }
    }

    fn count_down(&mut self, name: &Name, token: Token) -> u32 {
        let holder = self
            .locks
            .get_mut(name)
            .and_then(|lock| lock.holders.iter_mut().find(|held| held.token == token));
        holder.map_or(0, |held| {
            held.count -= 1;
            held.count
        })
    }

    /// Removes one grant from its lock, and returns the holder's owner id. If the holder failed and
    /// had requested a lock-delay, the delay starts.
    pub(super) fn drop_holder(
        &mut self,
        name: &Name,
        token: Token,
        failed: bool,
        effects: &mut Vec<Effect>,
    ) -> Option<Arc<str>> {
        let lock = self.locks.get_mut(name)?;
        let at = lock.holders.iter().position(|held| held.token == token)?;
        let holder = lock.holders.remove(at);
        if let Some(session) = self.sessions.get_mut(&holder.session) {
            session.granted.remove(&holder.request);
        }
        if lock.holders.is_empty() {
            self.held -= 1;
        }
        if failed && holder.delay_ms > 0 {
            // A guest's token comes from another group, so it may collide with a token here.
            let token = if self.is_guest(holder.session) {
                self.next_token()
            } else {
                token
            };
            self.keep_back(name, token, holder.delay_ms, effects);
        }
        holder.owner
    }

    /// Starts a lock-delay. `token` identifies it, and must have been issued by this group.
    pub(super) fn keep_back(
        &mut self,
        name: &Name,
        token: Token,
        delay_ms: u32,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(earlier) = self.locks.or_default(name).delay.replace(token) {
            self.delayed.remove(&earlier);
        }
        self.delayed.insert(token, (name.clone(), delay_ms));
        effects.push(Effect::Delayed { token, delay_ms });
    }

    pub(super) fn end_delay(&mut self, token: Token, effects: &mut Vec<Effect>) -> Reply {
        let Some((name, _)) = self.delayed.remove(&token) else {
            return Reply::Done;
        };
        if let Some(lock) = self.locks.get_mut(&name)
            && lock.delay == Some(token)
        {
            lock.delay = None;
        }
        self.grant_waiters(&name, effects);
        self.forget_if_idle(&name);
        Reply::Done
    }
}
