//! Revokes a lock from its holders at an administrator's request.

use super::session::Asked;
use super::{Break, Effect, Holder, Machine, Reply, Who};

impl Machine {
    /// The holders may not notice and keep working. So, as after a holder's failure, the lock is
    /// withheld for its lock-delay, and the next grant has a higher token.
    pub(super) fn break_lock(&mut self, ask: &Break, effects: &mut Vec<Effect>) -> Reply {
        let Some((name, lock)) = self.locks.get_key_value(&ask.name) else {
            return Reply::Broken { grants: 0 };
        };
        let name = name.clone();
        let meant = |held: &&Holder| ask.token.is_none_or(|token| token == held.token);
        let taken: Vec<Holder> = lock.holders.iter().filter(meant).cloned().collect();
        for held in &taken {
            self.drop_holder(&name, held.token, true, effects);
            let mut who = Who::default();
            if let Some(session) = self.sessions.get_mut(&held.session) {
                who.client = session.label.clone();
                who.owner = held.owner.clone();
                session.held.remove(&held.token);
                session.overrule(held.request, Asked::acquire(&name), held.token);
            }
            effects.push(Effect::Broken {
                session: held.session,
                name: name.clone(),
                token: held.token,
                who,
                by: ask.by.clone(),
            });
        }
        self.grant_waiters(&name, effects);
        self.forget_if_idle(&name);
        let grants = taken.len() as u32;
        Reply::Broken { grants }
    }
}
