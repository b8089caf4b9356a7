//! Moves locks between Raft groups when their bucket (a hash partition of the lock names) is
//! reassigned. The old group stops serving those locks and exports them, and the new group imports
//! them.
//!
//! Grants move with their bucket, but the holder's session (its lease) stays in its *home group*,
//! the group that opened it and gets its keepalives. The new group records that session as a
//! *guest*. A guest has no timer, and is removed once the session has ended in its home group.
//!
//! A session's tokens identify its grants uniquely only if they all come from one group, so a guest
//! gets no new grants. Waiters therefore do not move with their lock, and are told to retry.

use std::sync::Arc;

use super::moves::{Carried, Move, Moves, Part, Step};
use super::{Effect, Ended, Machine, Name, Reply, SessionId};
use crate::buckets::{Bucket, BucketMap, bucket_of};
use crate::flaw::{self, Flaw};

/// The number of items per log entry. That is typically tens of kB, and under 2 MB with the longest
/// names and the most remembered responses.
pub(super) const PART: usize = 256;

impl Machine {
    /// Returns false if the lock's bucket has left this group.
    pub fn serves(&self, name: &str) -> bool {
        let away = &self.moves.away;
        away.is_empty() || !away.contains(&(bucket_of(name) as Bucket))
    }

    /// Returns true if this group has finished its steps of that move.
    pub(crate) fn has_done(&self, number: u64) -> bool {
        self.moves.done >= number
    }

    /// How many items of the current move this group has imported.
    pub(crate) fn unpacked(&self) -> usize {
        self.moves.unpacked
    }

    /// Returns the part that starts at item `offset`, if this group has exported its locks for that
    /// move.
    pub fn part(&self, of: &Move, offset: usize) -> Option<Part> {
        let packed = self
            .moves
            .packed
            .as_ref()
            .filter(|_| self.moves.done == of.number)?;
        let rest = packed.get(offset..)?;
        Some(Part {
            of: of.clone(),
            high: self.high,
            offset,
            items: rest.iter().take(PART).cloned().collect(),
            last: rest.len() <= PART,
        })
    }

    /// Lists the guests. Each comes with the move number to pass to [`Machine::has_ended`] in its
    /// home group.
    pub(crate) fn guests(&self) -> impl Iterator<Item = (SessionId, u64)> + '_ {
        self.moves.guests.iter().map(|(id, left)| (*id, *left))
    }

    /// Whether a session of this group has ended since the move numbered `left`, at which it was
    /// alive. A lagging replica may still return false.
    pub fn has_ended(&self, id: SessionId, left: u64) -> bool {
        // If a grant returns to its home group after its session has ended, the session becomes a
        // guest there too.
        self.has_done(left) && (!self.sessions.contains_key(&id) || self.is_guest(id))
    }

    pub(super) fn is_guest(&self, id: SessionId) -> bool {
        self.moves.guests.contains_key(&id)
    }

    pub(super) fn step(&mut self, step: &Step, effects: &mut Vec<Effect>) -> Reply {
        match step {
            Step::Plan(wanted) => self.plan(wanted),
            Step::Freeze(of) => self.freeze(of, effects),
            Step::Copy(part) => self.copy(part, effects),
            Step::HandOver(number) => self.hand_over(*number),
            Step::Dismiss(guests) => guests.iter().for_each(|id| self.dismiss(*id, effects)),
        }
        Reply::Done
    }

    fn freeze(&mut self, of: &Move, effects: &mut Vec<Effect>) {
        if self.has_done(of.number) {
            return;
        }
        self.moves.done = of.number;
        if !flaw::active(Flaw::MoveWithoutFreeze) {
            self.moves.away.extend(&of.buckets);
        }
        let goes = |name: &str| of.buckets.contains(&(bucket_of(name) as Bucket));
        self.moves.packed = Some(Arc::new(self.pack(goes, effects)));
    }

    /// Removes and returns the locks that `goes` selects, in the same order on every replica.
    fn pack(
        &mut self,
        goes: impl Fn(&str) -> bool,
        effects: &mut Vec<Effect>,
    ) -> Vec<(Name, Carried)> {
        let names = self.locks.iter().map(|(name, _)| name);
        let mut names: Vec<Name> = names.filter(|name| goes(name)).cloned().collect();
        names.sort_unstable();
        let mut items = Vec::new();
        for name in names {
            let lock = self.locks.remove(&name).unwrap_or_default();
            self.held -= u64::from(!lock.holders.is_empty());
            self.waiting -= lock.queue.len() as u64;
            for waiter in lock.queue.into_values() {
                let (session, request) = (waiter.session, waiter.request);
                if let Some(session) = self.sessions.get_mut(&session) {
                    session.waits.remove(&request);
                }
                effects.push(Effect::WaitMoved { session, request });
            }
            for holder in lock.holders {
                let left = *self
                    .moves
                    .guests
                    .get(&holder.session)
                    .unwrap_or(&self.moves.done);
                if let Some(session) = self.sessions.get_mut(&holder.session) {
                    let part = Box::new(session.split_off(&name, holder.token, holder.request));
                    items.push((name.clone(), Carried::Grant(holder, part, left)));
                }
            }
            if let Some((_, ms)) = lock.delay.and_then(|token| self.delayed.remove(&token)) {
                items.push((name, Carried::Delay(ms)));
            }
        }
        items
    }

    fn copy(&mut self, part: &Part, effects: &mut Vec<Effect>) {
        if self.has_done(part.of.number) || part.offset != self.moves.unpacked {
            return;
        }
        // Any exported items belong to an earlier move, which has finished.
        self.moves.packed = None;
        if !flaw::active(Flaw::MoveWithoutTokens) {
            self.high = self.high.max(part.high);
        }
        for (name, item) in &part.items {
            self.unpack(name, item, effects);
        }
        self.moves.unpacked += part.items.len();
        if part.last {
            (self.moves.done, self.moves.unpacked) = (part.of.number, 0);
            self.moves
                .away
                .retain(|bucket| !part.of.buckets.contains(bucket));
        }
    }

    fn unpack(&mut self, name: &Name, item: &Carried, effects: &mut Vec<Effect>) {
        match item {
            Carried::Grant(..) if flaw::active(Flaw::MoveWithoutGrants) => {}
            Carried::Grant(holder, part, left) => {
                if let Some(session) = self.sessions.get_mut(&holder.session) {
                    session.join(part);
                } else {
                    self.insert_session(holder.session, (**part).clone());
                    self.moves.guests.insert(holder.session, *left);
                }
                let lock = self.locks.or_default(name);
                self.held += u64::from(lock.holders.is_empty());
                lock.holders.push(holder.clone());
            }
            Carried::Delay(ms) => {
                let token = self.next_token();
                self.keep_back(name, token, *ms, effects);
            }
        }
    }

    /// Removes a guest. This group does not know how the session ended, so the lock-delay applies
    /// to its locks.
    fn dismiss(&mut self, id: SessionId, effects: &mut Vec<Effect>) {
        if let Some(guest) = self.sessions.get(&id).filter(|_| self.is_guest(id)) {
            let why = if guest.held.is_empty() {
                Ended::Closed
            } else {
                Ended::Expired
            };
            self.end_session(id, why, None, effects);
        }
    }

    /// Resolves unfinished moves when restoring `group`. A backup captures each group at a
    /// different moment, so groups may disagree about a move. The map decides, and a move that it
    /// does not yet show is cancelled.
    pub(crate) fn settle_moves(&mut self, map: &BucketMap, group: u32) {
        let (foreign, unheard) = (|name: &str| map.group_of(name) != group, &mut Vec::new());
        self.pack(foreign, unheard);
        let packed = self.moves.packed.take().unwrap_or_default();
        for (name, item) in packed.iter().filter(|(name, _)| !foreign(name)) {
            self.unpack(name, item, unheard);
        }
        self.moves = Moves {
            guests: self.guests().map(|(id, _)| (id, 0)).collect(),
            ..Moves::default()
        };
    }
}
