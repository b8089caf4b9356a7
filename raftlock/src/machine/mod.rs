//! The lock state machine, which holds one Raft group's locks and sessions. Applying a log entry
//! yields replies to its requests, and *effects* on others, such as a grant to the next waiter.
//!
//! It has no clock, no I/O and no randomness. Time enters only through entries: the leader runs the
//! timers and proposes `Expire`, `Cancel` and `EndDelay`, and every replica applies them at the
//! same log position. Replaying the log at any later time therefore gives the same state.
//!
//! A fencing token is `max(previous + 1, log position)`, where `previous` is the highest token of
//! the whole group and not just of that lock. A lock without holders can therefore be forgotten,
//! and its next token is still higher.

mod acquire;
mod breaking;
mod ending;
mod lock;
mod moves;
mod moving;
mod op;
mod planning;
mod release;
mod session;
mod shards;
mod snapshot;
mod types;
mod withdraw;

#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_breaking;
#[cfg(test)]
mod tests_modes;
#[cfg(test)]
mod tests_moving;
#[cfg(test)]
mod tests_retries;
#[cfg(test)]
mod tests_withdraw;

use std::collections::BTreeMap;
use std::sync::Arc;

use foldhash::HashMap;

pub use self::lock::{Holder, Lock, Waiter};
use self::moves::Moves;
pub use self::moves::{Move, Part, Step};
pub use self::op::Op;
pub use self::session::Session;
use self::shards::Shards;
pub use self::types::*;
use crate::buckets::{BucketMap, StoredMap};
use crate::flaw::{self, Flaw};
use crate::format::UNNAMED;

/// One group's locks and sessions. Cloning is cheap regardless of size.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct Machine {
    locks: Shards<Name, Lock>,
    sessions: Shards<SessionId, Session>,
    /// The number of sessions in each namespace.
    counts: HashMap<Name, u32>,
    /// Active lock-delays. Maps the token of the failed grant to the lock's name and the delay in
    /// milliseconds.
    delayed: BTreeMap<Token, (Name, u32)>,
    /// The counter that gives waiters their queue order. A new leader restarts the timers of
    /// waiters that have a deadline.
    next_wait: u64,
    /// Term of the leader whose `Lead` entry was applied last.
    epoch: u64,
    /// The highest token issued so far.
    high: Token,
    /// Forms the top 16 bits of each token. Every restore from a backup raises it.
    restore_epoch: u16,
    /// Log position of the entry being applied.
    position: u64,
    /// Wall time of the entry being applied, as the leader wrote it into the entry; for display
    /// only.
    at_ms: u64,
    /// Locks with at least one holder.
    held: u64,
    /// Clients in queues.
    waiting: u64,
    /// The bucket map. Only the map group has one.
    map: Option<StoredMap>,
    /// The latest format version set in this group's log, if any.
    format: Option<u32>,
    moves: Moves,
    /// The token counter of the seeded bug `TokenFromMemory`. Snapshots do not include it.
    #[cfg(test)]
    unsaved: u64,
}

impl Machine {
    /// An empty machine.
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies one log entry. `position` is its log index. `at_ms` is the leader's wall clock when
    /// it was proposed, which is stored for display and never compared.
    ///
    /// Returns one reply per operation, in order. Effects on other clients are appended to
    /// `effects`.
    pub fn apply(
        &mut self,
        position: u64,
        at_ms: u64,
        ops: &[Op],
        effects: &mut Vec<Effect>,
    ) -> Vec<Reply> {
        self.position = position;
        self.at_ms = at_ms;
        ops.iter().map(|op| self.apply_one(op, effects)).collect()
    }

    fn apply_one(&mut self, op: &Op, effects: &mut Vec<Effect>) -> Reply {
        if op.lock().is_some_and(|name| !self.serves(name)) {
            return Reply::Refused(Refusal::Moving);
        }
        match op {
            Op::Open {
                session,
                ttl_ms,
                label,
                namespace,
                max_sessions,
            } => {
                let opened = Session::new(*ttl_ms, label, namespace);
                self.open(*session, opened, *max_sessions, effects)
            }
            Op::Close { session } => self.end_session(*session, Ended::Closed, None, effects),
            Op::Expire { session, epoch } if *epoch == self.epoch => {
                self.end_session(*session, Ended::Expired, None, effects)
            }
            Op::Expire { .. } => Reply::Refused(Refusal::StaleEpoch {
                current: self.epoch,
            }),
            Op::Acquire(acquire) => self.acquire(acquire, effects),
            Op::Cancel { session, request } => self.cancel(*session, *request, effects),
            Op::Release(release) => self.release(release, effects),
            Op::EndDelay { token } => self.end_delay(*token, effects),
            Op::Lead { term } => {
                self.epoch = self.epoch.max(*term);
                Reply::Done
            }
            Op::SetMap { expected, map } => self.set_map(*expected, map),
            Op::Withdraw(withdrawal) => self.withdraw(withdrawal, effects),
            Op::BreakLock(ask) => self.break_lock(ask, effects),
            Op::BreakSession { session, by } => {
                self.end_session(*session, Ended::Broken, Some(by), effects)
            }
            Op::Format(format) => {
                self.format = self.format.max(Some(*format));
                Reply::Done
            }
            Op::Move(step) => self.step(step, effects),
        }
    }

    fn set_map(&mut self, expected: u64, next: &StoredMap) -> Reply {
        let current = self.map.as_ref().map_or(0, |map| map.map().version);
        let new = next.map();
        let fits = new.is_whole() && next.follows(self.map.as_ref());
        if current != expected || new.version != expected + 1 || !fits {
            return Reply::Refused(Refusal::StaleMap { current });
        }
        self.map = Some(next.clone());
        Reply::Done
    }

    /// Returns the bucket map, if this is the map group and the map has been created.
    pub fn map(&self) -> Option<&Arc<BucketMap>> {
        self.map.as_ref().map(StoredMap::map)
    }

    /// The active format version of this group.
    pub fn format(&self) -> u32 {
        self.format.unwrap_or(UNNAMED)
    }

    /// Returns true if the leader has changed since the client learned this epoch. Guests are
    /// exempt, because they only know the epoch of their home group.
    fn is_stale(&self, session: SessionId, epoch: Option<u64>) -> bool {
        epoch.is_some_and(|epoch| epoch != self.epoch && !self.is_guest(session))
    }

    /// The bucket map in its stored form.
    pub(crate) fn stored_map(&self) -> Option<&StoredMap> {
        self.map.as_ref()
    }

    /// The next fencing token: above every earlier one and not below the log position.
    fn next_token(&mut self) -> Token {
        #[cfg(test)]
        if flaw::active(Flaw::TokenFromMemory) {
            self.unsaved += 1;
            return self.unsaved;
        }
        let floor = (u64::from(self.restore_epoch) << 48) | self.position;
        self.high = self.high.saturating_add(1).max(floor);
        self.high
    }

    /// Turns this state into the initial state of a cluster restored from a backup. New tokens are
    /// higher than any in the lost history. Raft terms restart, so the epoch is reset too. Sessions
    /// that are kept get a full TTL under the first leader.
    pub fn restore(&mut self, restore_epoch: u16, keep_sessions: bool) {
        if !flaw::active(Flaw::RestoreWithoutEpoch) {
            self.restore_epoch = restore_epoch;
        }
        self.epoch = 0;
        // Drop the member list, because the new cluster has its own replicas.
        self.map = self
            .map
            .take()
            .map(|map| StoredMap::V1(Arc::clone(map.map())));
        if !keep_sessions {
            self.sessions.clear();
            self.counts.clear();
            self.moves.guests.clear();
            self.locks.clear();
            self.delayed.clear();
            (self.held, self.waiting) = (0, 0);
        }
    }

    /// The restore counter, which the operator sets at each restore from a backup.
    pub fn restore_epoch(&self) -> u16 {
        self.restore_epoch
    }

    /// The epoch: the term of the last leader that announced itself.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The lock of that name, if it has holders, waiters or a delay.
    pub fn lock(&self, name: &str) -> Option<&Lock> {
        self.locks.get(name)
    }

    /// The session of that id, while it lives.
    pub fn session(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(&id)
    }

    /// Returns the client and owner behind an operation. Call it before applying the operation. The
    /// result is empty for operations that timers propose.
    pub fn who(&self, op: &Op) -> Who {
        let holder = |name: &Name, fits: &dyn Fn(&Holder) -> bool| {
            let held = self
                .locks
                .get(name)?
                .holders
                .iter()
                .find(|held| fits(held))?;
            held.owner.clone()
        };
        let (session, owner) = match op {
            Op::Acquire(ask) => (ask.session, ask.owner.clone()),
            Op::Release(ask) => {
                let owner = holder(&ask.name, &|held| held.token == ask.token);
                (ask.session, owner)
            }
            Op::Withdraw(ask) => {
                let same =
                    |held: &Holder| (held.session, held.request) == (ask.session, ask.request);
                (ask.session, holder(&ask.name, &same))
            }
            _ => return Who::default(),
        };
        let client = self.sessions.get(&session).map(|known| &known.label);
        Who {
            client: client.cloned().unwrap_or_default(),
            owner,
        }
    }

    /// This group's live sessions, excluding guests, in arbitrary order.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        let all = self.sessions.iter().map(|(id, session)| (*id, session));
        all.filter(|(id, _)| !self.is_guest(*id))
    }

    /// All locks that are held, awaited or delayed, in arbitrary order.
    pub fn locks(&self) -> impl Iterator<Item = (&Name, &Lock)> {
        self.locks.iter()
    }

    /// The active lock-delays, each as the token of the failed grant and the delay in milliseconds.
    pub fn delayed(&self) -> impl Iterator<Item = (Token, u32)> + '_ {
        self.delayed.iter().map(|(token, (_, ms))| (*token, *ms))
    }

    /// Counts for metrics.
    pub fn counts(&self) -> Counts {
        Counts {
            sessions: self.sessions.len().saturating_sub(self.moves.guests.len()) as u64,
            held: self.held,
            waiting: self.waiting,
        }
    }

    /// Is `token` a current grant of `name`? (Chubby's sequencer check.)
    pub(crate) fn token_is_current(&self, name: &str, token: Token) -> bool {
        self.locks
            .get(name)
            .is_some_and(|lock| lock.holders.iter().any(|holder| holder.token == token))
    }

    /// Removes a lock that has no holders, no waiters and no active lock-delay.
    fn forget_if_idle(&mut self, name: &Name) {
        if self.locks.get(name).is_some_and(Lock::is_idle) {
            self.locks.remove(name);
        }
    }

    /// Returns the shared copy of a name, so that each of a million locks does not store it three
    /// times. Short names are stored inline and are not shared.
    fn intern(&self, name: &Name) -> Name {
        let known = name
            .is_heap_allocated()
            .then(|| self.locks.get_key_value(name));
        match known.flatten() {
            Some((known, _)) => known.clone(),
            None => name.clone(),
        }
    }
}

/// Size statistics of a state machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Live sessions.
    pub sessions: u64,
    /// Locks with at least one holder.
    pub held: u64,
    /// Clients in queues.
    pub waiting: u64,
}
