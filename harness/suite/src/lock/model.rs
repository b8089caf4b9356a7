//! Simulates who holds and who waits for a lock during a [`List`] of client steps (moves), such as
//! `A.acquire+B.wait`. The simulation rejects impossible moves, such as one by a killed client, and
//! translates the others into the actions of a test case.
//!
//! A is the client under test, A2 is a second caller in A's process, and B is a rival. C and C2
//! are rivals in a third process. The actions need both, so a list can only have C try for a lock.
//! The ending is the actions that are appended to every case, and that use the lock again.

use fencepost_history::Mode;
use fencepost_systems::system::Intervention;

use super::action::Action::{self, *};
use super::action::{Name, Reach, Target};
use super::actor::Actor::{self, A, B, C, C2};
use super::description::{Lock, Need, PERMITS};
use super::list::{InvalidMove, List, Move, Verb};
use super::operation::Operation;

/// The reason to skip a case if a caller cannot get the lock that another caller in its process has
/// lost but not released.
const NO_TAKEOVER_IN_PROCESS: &str = "a second caller cannot take over before the first releases";

const STILL_TAKEN: &str = "the operator's action does not free the lock; if the lock has several \
    keys, a `delete` hook can remove them all";
const ONLY_A: &str = "only A can make this move; swap the roles of the clients";
const NO_EXPIRY: &str = "the lock does not expire during its holder's fault";

/// The simulated holders and waiters of a case's locks after some moves.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Model {
    /// The move with which each hold began. A re-entry is a hold of its own.
    holds: Vec<Move>,
    /// The holds that a pause or an outage has ended, and that are not released yet.
    lost: Vec<Move>,
    /// At most one client waits, because a lock need not serve waiters in order.
    waiter: Option<Move>,
    /// Whether A's process has been killed and not restarted.
    is_dead: bool,
    /// Whether B has been killed.
    is_rival_dead: bool,
    /// If set, the reason why no further move is valid.
    closed_because: Option<&'static str>,
    /// Whether some lease has expired while another hold continued.
    has_aged: bool,
    /// Whether the lock is a semaphore, once a move has used it.
    is_semaphore: Option<bool>,
}

impl Model {
    /// Whether no client holds a lock, waits for one, or still has to release a lost one.
    pub(crate) fn is_idle(&self) -> bool {
        self.holds.is_empty() && self.lost.is_empty() && self.waiter.is_none()
    }

    pub(crate) fn holds(&self, who: Actor, name: Name) -> bool {
        self.holds.iter().any(|h| h.who == who && h.name == name)
    }

    /// Whether the client has lost the main lock, and has not released it yet.
    pub(crate) fn has_lost(&self, who: Actor) -> bool {
        (self.lost.iter()).any(|hold| hold.who == who && hold.name == Name::Lock)
    }

    /// The move with which each hold began, and that of the waiter.
    pub(crate) fn stakes(&self) -> impl Iterator<Item = &Move> + Clone {
        self.holds.iter().chain(&self.waiter)
    }

    /// The other clients whose holds prevent `request` from being granted.
    fn blockers(&self, request: &Move) -> Vec<Actor> {
        let is_other = |hold: &&Move| hold.name == request.name && hold.who != request.who;
        let others = self.holds.iter().filter(is_other);
        let has_room = match request.mode {
            Mode::Exclusive => false,
            Mode::Shared => others.clone().all(|hold| hold.mode == Mode::Shared),
            Mode::Semaphore => others.clone().count() < PERMITS as usize,
        };
        if has_room {
            return Vec::new();
        }
        let mut blockers: Vec<Actor> = others.map(|hold| hold.who).collect();
        blockers.dedup();
        blockers
    }

    /// The features that the lock needs for the move `next` in the current state.
    pub(crate) fn needs(&self, next: &Move) -> Vec<Need> {
        let reenters = next.verb == Verb::Acquire && self.holds(next.who, next.name);
        let has_holds = self.holds.iter().any(|hold| hold.who.is_under_test());
        let is_outage = next.verb == Verb::Outage;
        // Each need is paired with the condition under which it applies.
        let needs = [
            (true, Need::Mode(next.mode)),
            (next.who == Actor::A2, Need::TwoClients),
            // The ending needs two rivals, which are then C and C2.
            (next.who == B && next.verb == Verb::Kill, Need::TwoClients),
            (next.verb == Verb::Renew, Need::Renewal),
            (reenters, Need::Reentrant),
            (next.is_long, Need::LeasePerRequest),
            (
                matches!(next.verb, Verb::Pause | Verb::Takeover),
                Need::Lease,
            ),
            (is_outage, Need::Server),
            (is_outage && has_holds, Need::Lease),
            (
                matches!(next.verb, Verb::Try | Verb::Timeout),
                Need::Refusal,
            ),
            (
                matches!(next.verb, Verb::Wait | Verb::Timeout | Verb::Cancel),
                Need::Waiting,
            ),
            (next.verb == Verb::Cancel, Need::Cancellation),
            (self.has_aged, Need::LastingHold),
        ];
        let needed = needs.into_iter().filter(|(is_needed, _)| *is_needed);
        let mut needs: Vec<Need> = needed.map(|(_, need)| need).collect();
        if let Some(intervention) = next.verb.intervention() {
            needs.extend([Need::Operator(intervention), Need::LastingHold]);
        }
        needs
    }

    /// Applies the move `next` to the model, and returns the actions that perform it.
    ///
    /// # Errors
    /// If the move is impossible in the current state.
    pub(crate) fn apply(&mut self, next: Move, lock: &Lock) -> Result<Vec<Action>, String> {
        let who = next.who;
        if let Some(why) = self.closed_because {
            return Err(why.into());
        }
        if self.is_dead && who.is_under_test() {
            return Err("A's process has been killed".into());
        }
        if who == C && next.verb != Verb::Try {
            return Err("C can only try for the lock; use B".into());
        }
        if self.is_rival_dead && who == B {
            return Err("B has been killed".into());
        }
        if self.waiter.is_some_and(|waiter| waiter.who == who) && !next.verb.is_fault() {
            return Err(format!("{who} is still waiting"));
        }

        // The first request decides whether the lock is a semaphore, and all later ones must agree.
        let is_semaphore = next.mode == Mode::Semaphore;
        if next.verb.requests_lock()
            && *self.is_semaphore.get_or_insert(is_semaphore) != is_semaphore
        {
            return Err(
                "the list mixes modes; use `.semaphore` on every request or on none".into(),
            );
        }

        match next.verb {
            Verb::Acquire => self.acquire(next, lock),
            Verb::Try | Verb::Wait | Verb::Timeout | Verb::Cancel => self.request_held(next, lock),
            Verb::Renew => self.renew(who),
            Verb::Release => self.release(next),
            Verb::Takeover => self.take_over(who),
            Verb::Kill if who == B => self.kill_rival(),
            Verb::Kill | Verb::Pause | Verb::Outage | Verb::Restart => self.disturb(next),
            Verb::Delete => self.intervene(next, Intervention::Delete),
            Verb::Revoke => self.intervene(next, Intervention::Revoke),
        }
    }

    /// An operator ends A's hold. No rival asks for the lock before A could have noticed that,
    /// because no client can prevent two holders until then.
    fn intervene(&mut self, next: Move, intervention: Intervention) -> Result<Vec<Action>, String> {
        if next.who != A {
            return Err(ONLY_A.into());
        }
        self.end_sole_hold()?;

        let mut actions = vec![Intervene(intervention), AwaitRenewal, TakeOver(C)];
        if intervention == Intervention::Delete {
            actions.push(DeleteAgain);
        }
        actions.extend([
            SkipUnlessHolds(C, STILL_TAKEN),
            Notice,
            Release(C, Name::Lock),
        ]);
        Ok(actions)
    }

    /// Makes A lose the lock, which nobody else may hold or wait for.
    fn end_sole_hold(&mut self) -> Result<(), String> {
        let is_plain_hold = |hold: &Move| *hold == Move::plain(A, Verb::Acquire);
        if self.holds.is_empty() || !self.holds.iter().all(is_plain_hold) {
            return Err("A must be the only holder, after an `acquire` without options".into());
        }
        if let Some(waiter) = self.waiter {
            return Err(format!(
                "{} is waiting, and would get the lock before A can notice its loss",
                waiter.who
            ));
        }

        self.lost.append(&mut self.holds);
        Ok(())
    }

    /// B acquires the lock while A is paused, and still holds it when A goes on.
    fn take_over(&mut self, who: Actor) -> Result<Vec<Action>, String> {
        if who != B {
            return Err("only B can take the lock over".into());
        }
        self.end_sole_hold()?;

        self.holds.push(Move::plain(B, Verb::Acquire));
        Ok(vec![
            Pause,
            TakeOver(B),
            SkipUnlessHolds(B, NO_EXPIRY),
            Resume,
            Notice,
        ])
    }

    /// A holder renews when its timer fires. A client that has lost the lock is told to renew.
    fn renew(&self, who: Actor) -> Result<Vec<Action>, String> {
        if who != A {
            return Err(ONLY_A.into());
        }

        if self.holds.iter().any(|hold| hold.who == A && hold.is_long) {
            Err("a long lease is not renewed in time; remove `.long`".into())
        } else if self.holds(A, Name::Lock) {
            Ok(vec![Renews])
        } else if !self.has_lost(A) {
            Err("A has no grant to renew".into())
        } else if self.holds.is_empty() {
            Ok(vec![Renew])
        } else {
            Ok(vec![Renew, Probe])
        }
    }

    /// Kills B. If that leaves nobody with the lock, it must become free while A's process is in
    /// whatever state the earlier moves have left it.
    fn kill_rival(&mut self) -> Result<Vec<Action>, String> {
        if self.is_semaphore == Some(true) {
            return Err("with a semaphore, only A can be killed".into());
        }
        if self.stakes().all(|stake| stake.who != B) {
            return Err("B neither holds a lock nor waits for one".into());
        }

        self.is_rival_dead = true;
        self.holds.retain(|hold| hold.who != B);
        self.waiter.take_if(|waiter| waiter.who == B);
        self.has_aged |= !self.holds.is_empty();

        let mut actions = vec![Kill(B), self.serve().unwrap_or(Expire)];
        if self.holds.is_empty() {
            actions.extend([Obtain(C), Release(C, Name::Lock)]);
        }
        Ok(actions)
    }

    /// Applies an acquire that must be granted, because no holder and no waiter is in its way.
    fn acquire(&mut self, next: Move, lock: &Lock) -> Result<Vec<Action>, String> {
        let Move { who, name, .. } = next;
        let own = self.holds.iter().find(|h| h.who == who && h.name == name);
        if let Some(blocker) = self.blockers(&next).first() {
            return Err(format!(
                "{blocker} holds the lock; use try, wait or timeout"
            ));
        }
        if let Some(own) = own.filter(|own| own.mode != next.mode || own.mode == Mode::Semaphore) {
            return Err(format!(
                "{who} holds the lock already, in {} mode",
                own.mode
            ));
        }
        if let Some(waiter) = self.waiter.filter(|w| w.name == name && own.is_none()) {
            return Err(format!(
                "{} is waiting, and may get the lock first",
                waiter.who
            ));
        }

        // `stale` is the other caller in the same process, if it has lost this lock and has not
        // released it yet.
        let is_neighbour =
            |h: &&Move| h.name == name && h.who != who && h.who.worker() == who.worker();
        let stale = self.lost.iter().find(is_neighbour).map(|hold| hold.who);
        if let Some(stale) = stale.filter(|_| name == Name::Other) {
            return Err(format!(
                "{stale} must first release the grant that it has lost"
            ));
        }

        // The driver releases a lost grant before its client acquires again.
        self.lost
            .retain(|hold| hold.who != who || hold.name != name);
        self.holds.push(next);

        // A library may block the acquire until the stale caller has released. The case is then
        // skipped.
        Ok(match stale {
            Some(_) => vec![
                TryFor(who, next.target(), lock.leases(2.0)),
                SkipUnlessHolds(who, NO_TAKEOVER_IN_PROCESS),
            ],
            None => vec![Acquire(who, next.target())],
        })
    }

    /// Applies a move that requests a lock that another client holds.
    fn request_held(&mut self, next: Move, lock: &Lock) -> Result<Vec<Action>, String> {
        let (who, target, blockers) = (next.who, next.target(), self.blockers(&next));
        if self.holds(who, next.name) {
            return Err(format!("{who} already holds the lock; release it first"));
        }
        if blockers.is_empty() {
            return Err("no holder blocks this request; use acquire".into());
        }

        let is_own = |hold: &Move| hold.who == who && hold.name == next.name;
        if !next.skips_release {
            self.lost.retain(|hold| !is_own(hold));
        } else if !self.lost.iter().any(is_own) {
            return Err(format!("{who} has lost no grant; remove `.unreleased`"));
        }

        let wait = Wait(vec![who], target, lock.expiry() * 3 + lock.leases(2.0));
        let mut actions = match (next.verb, self.waiter) {
            (Verb::Try, _) => vec![Try(who, target)],
            (Verb::Timeout, _) => vec![TryFor(who, target, lock.leases(0.3)), TimesOut(who)],
            (Verb::Cancel, _) if who != A => return Err(ONLY_A.into()),
            (Verb::Cancel, _) => vec![wait, Cancel, TimesOut(A)],
            // The remaining verb is `Wait`.
            (_, Some(waiter)) => {
                return Err(format!(
                    "{} is already waiting, and a list allows only one waiter at a time",
                    waiter.who
                ));
            }
            (_, None) => {
                self.waiter = Some(next);
                vec![wait]
            }
        };

        // The request proves something only if its blockers still hold the lock afterwards.
        actions.extend(blockers.into_iter().map(|who| Holds(who, next.name)));
        Ok(actions)
    }

    /// Releases the client's newest hold, or else a grant that it has lost.
    fn release(&mut self, Move { who, name, .. }: Move) -> Result<Vec<Action>, String> {
        let is_own = |hold: &Move| hold.who == who && hold.name == name;
        match (
            self.holds.iter().rposition(is_own),
            self.lost.iter().rposition(is_own),
        ) {
            (Some(at), _) => self.holds.remove(at),
            (None, Some(at)) => self.lost.remove(at),
            (None, None) => return Err(format!("{who} has no grant to release")),
        };
        Ok([Release(who, name)]
            .into_iter()
            .chain(self.serve())
            .collect())
    }

    /// Grants the lock to the waiter, if no holder blocks it any more.
    fn serve(&mut self) -> Option<Action> {
        let waiter = self
            .waiter
            .filter(|waiter| self.blockers(waiter).is_empty())?;
        self.waiter = None;
        self.holds.push(waiter);
        Some(Served)
    }

    /// Applies a kill, a restart, a pause or an outage. Each ends the holds and the wait of A's
    /// process.
    fn disturb(&mut self, next: Move) -> Result<Vec<Action>, String> {
        if next.who != A {
            return Err(ONLY_A.into());
        }

        let is_hit = |hold: &mut Move| hold.who.is_under_test();
        let ended: Vec<Move> = self.holds.extract_if(.., is_hit).collect();
        let was_waiting = self.waiter.take_if(is_hit).is_some();
        if ended.is_empty() && !was_waiting {
            // Only an outage can hit a process that neither holds a lock nor waits.
            if next.verb == Verb::Outage {
                return Ok(vec![Disconnect(Reach::Nothing), Heal]);
            }
            return Err("A's process neither holds a lock nor waits for one".into());
        }

        self.has_aged |= !self.holds.is_empty();
        // A rival can take over if A's process was the only holder, and held only the main lock,
        // and not as a semaphore.
        let can_be_taken_over = self.holds.is_empty()
            && ended
                .iter()
                .all(|h| h.name == Name::Lock && h.mode != Mode::Semaphore);
        let served = self.serve();

        // After a kill, the case waits until the waiter has the lock, or else until the lease has
        // expired.
        if matches!(next.verb, Verb::Kill | Verb::Restart) {
            self.is_dead = next.verb == Verb::Kill;
            self.lost.retain(|hold| !hold.who.is_under_test());
            let mut actions = vec![Kill(A), served.unwrap_or(Expire)];
            if next.verb == Verb::Restart {
                actions.push(Respawn);
            }
            return Ok(actions);
        }

        // A pause or an outage lasts until the leases of A's process have expired. The process
        // survives with grants that it has lost, and gets time to notice that.
        if ended.iter().any(|hold| hold.is_long) {
            return Err("the fault ends before a long lease expires; remove `.long`".into());
        }
        if was_waiting {
            self.closed_because = Some("a fault during a wait must be the last action of the list");
        }
        self.lost.extend(ended);
        let meanwhile = match served {
            Some(served) => vec![served],
            // Some locks expire only when a rival takes them over.
            None if can_be_taken_over => vec![
                TakeOver(C),
                SkipUnlessHolds(C, NO_EXPIRY),
                Release(C, Name::Lock),
            ],
            None => vec![Outlast],
        };
        let (begin, end) = match next.verb {
            Verb::Pause => (Pause, Resume),
            _ => (Disconnect(Reach::Nothing), Heal),
        };
        Ok([vec![begin], meanwhile, vec![end, Notice]].concat())
    }

    /// The actions after the list that reveal its effect on the remaining holders. In a `Probe`,
    /// rivals try for the lock.
    fn aftermath(&self, lock: &Lock) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.holds.iter().any(|hold| hold.is_long) {
            // A long lease must still keep the rivals out after more than a usual lease.
            actions.extend([Probe, Sleep(lock.leases(1.3)), Probe]);
        } else if (self.is_dead || self.is_rival_dead) && self.has_aged && lock.renews {
            // A client has kept its hold since another was killed. The probe comes late, because
            // the checks excuse a taken lock for two leases after a crash.
            actions.extend([Sleep(lock.expiry().mul_f64(1.2)), Probe]);
        }

        // The ending expects that only one permit is free, so C2 takes the other one.
        if self.is_semaphore == Some(true) {
            actions.extend([Probe, Keep, ReleaseAll, Acquire(C2, Target::LOCK)]);
        }
        actions
    }
}

impl List {
    /// Checks that every move is possible. If `lock` is `None`, all features are assumed.
    ///
    /// # Errors
    /// The first move that cannot happen.
    pub(crate) fn validate(&self, lock: Option<&Lock>) -> Result<(), InvalidMove> {
        let (mut model, any) = (Model::default(), Lock::default());
        for (number, next) in (1..).zip(&self.0) {
            let lacks = |need| lock.and_then(|lock| lock.lacks(need));
            let applied = match model.needs(next).into_iter().find_map(lacks) {
                Some(why) => Err(why.into()),
                None => model.apply(*next, lock.unwrap_or(&any)),
            };
            applied.map_err(|why| InvalidMove {
                number,
                text: next.to_string(),
                why,
            })?;
        }
        Ok(())
    }

    /// Translates the list into actions. Panics if the list is not valid.
    pub(crate) fn actions(&self, lock: &Lock) -> Vec<Action> {
        let (mut model, mut actions) = (Model::default(), Vec::new());
        for next in &self.0 {
            // Before a release while the second lock is held, rivals try for both locks and must
            // get neither. If the second lock is to outlast the main one, the client first keeps
            // both for more than a lease (`Keep`), to show that it renews both. If the main lock
            // had room, a rival would get it and block the later moves.
            let has_both = model.holds.contains(&Move::plain(A, Verb::Acquire))
                && model.holds.iter().any(|hold| hold.name == Name::Other);
            if next.verb == Verb::Release && has_both {
                let outlasts = next.name == Name::Lock && lock.renews;
                actions.push(if outlasts { Keep } else { Probe });
            }
            let applied = model.apply(*next, lock);
            actions.extend(applied.expect("invariant: only a valid list becomes a case"));
        }
        actions.extend(model.aftermath(lock));
        actions
    }

    /// Whether the list ends with client A holding the exclusive lock and no client waiting.
    pub(crate) fn leaves_holder(&self) -> bool {
        let is_holder = |model: Model| model.holds(A, Name::Lock) && model.waiter.is_none();
        self.mode() == Mode::Exclusive && self.outcome().is_some_and(is_holder)
    }

    /// Whether client A holds the lock after the list.
    pub(crate) fn ends_in_hold(&self) -> bool {
        (self.outcome()).is_some_and(|model| model.holds(A, Name::Lock))
    }

    /// Whether the list can be the history of `operation`. It must use the exclusive lock without
    /// any fault, and leave it free. Before a renewal or a release, A may also hold it.
    pub(crate) fn can_precede(&self, operation: Operation) -> bool {
        let is_plain = self.mode() == Mode::Exclusive && !self.has(|step| step.verb.is_fault());
        let Some(model) = self
            .outcome()
            .filter(|_| is_plain && !operation.is_special())
        else {
            return false;
        };

        // The requests of a waiter in A's process would count as those of the operation.
        let is_held_by_a = model.holds == [Move::plain(A, Verb::Acquire)]
            && model.waiter.is_none_or(|waiter| waiter.who == B);
        model.is_idle() || (is_held_by_a && !operation.acquires())
    }

    /// The state after the list, or `None` if the list is not valid.
    fn outcome(&self) -> Option<Model> {
        let (mut model, any) = (Model::default(), Lock::default());
        let is_valid = self.0.iter().all(|next| model.apply(*next, &any).is_ok());
        is_valid.then_some(model)
    }
}
