//! Undoes an acquire that its client has abandoned, so that it leaves no waiter or grant behind.

use super::session::Asked;
use super::{Effect, Machine, Refusal, Reply, Undone, Withdrawal};

impl Machine {
    /// Undoes the acquire and remembers the withdrawal. The acquire is then refused if it arrives
    /// late or is retried.
    pub(super) fn withdraw(&mut self, ask: &Withdrawal, effects: &mut Vec<Effect>) -> Reply {
        let is_guest = self.is_guest(ask.session);
        let Some(session) = self.sessions.get_mut(&ask.session) else {
            return Reply::Refused(Refusal::SessionUnknown);
        };
        let asked = Asked::acquire(&ask.name);
        let undone = match (
            session.waits.get(&ask.request),
            session.answer_to(ask.request, asked),
        ) {
            (Some((name, _)), _) if *name != ask.name => {
                return Reply::Refused(Refusal::RequestReused);
            }
            (Some(_), _) => Undone::Wait,
            (None, Some(Reply::Granted { token, .. })) if session.held.contains_key(&token) => {
                Undone::Grant(token)
            }
            (None, Some(known @ (Reply::Withdrawn(_) | Reply::Refused(_)))) => return known,
            // The home group would not know of the withdrawal if the bucket moved back there.
            (None, _) if is_guest => {
                session.remember(ask.request, asked, Reply::Refused(Refusal::Guest));
                return Reply::Refused(Refusal::Guest);
            }
            (None, _) => Undone::Nothing,
        };
        session.granted.remove(&ask.request);
        let reply = Reply::Withdrawn(undone);
        session.remember(ask.request, asked, reply);
        match undone {
            Undone::Wait => drop(self.cancel(ask.session, ask.request, effects)),
            Undone::Grant(token) => {
                self.give_back(ask.session, &ask.name, token, effects);
            }
            Undone::Nothing => {}
        }
        reply
    }
}
