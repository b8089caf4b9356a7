//! Files the grants of each lock, and finds them again, however old they are.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use fencepost_history::{Mode, Stamp, Value};

use super::{Fold, Grant, GrantId, KeyId, push_pruned};
use crate::work;

/// The number of ended grants that stay at hand, for all locks together. A lock's share is within
/// `RECENT`. These limits only save memory, because every older grant can be unpacked.
const AT_HAND: usize = 4096;
const RECENT: RangeInclusive<usize> = 2..=64;
/// If a lock has more live grants than this, those that have expired are treated as ended, and the
/// others are found by their names.
const LIVE: usize = 64;

/// The client or worker that refers to a grant.
#[derive(Clone, Copy)]
pub(super) enum By {
    /// A client, identified by its process.
    Client(u64),
    Worker(Option<u32>),
}

impl Fold {
    /// A grant that is at hand, as all live ones are, and all that the last event named.
    #[inline]
    pub fn grant(&self, id: GrantId) -> Option<&Grant> {
        self.grants.get(id)
    }

    /// A grant of any age.
    pub fn any_grant(&self, id: GrantId) -> Option<Cow<'_, Grant>> {
        let archived = || self.grants.unpack(id, &self.names).map(Cow::Owned);
        self.grant(id).map(Cow::Borrowed).or_else(archived)
    }

    /// All grants so far. A long history yields them in no particular order.
    pub fn grants(&self) -> impl Iterator<Item = Grant> {
        self.grants.iter(&self.names)
    }

    /// The number of grants so far.
    pub fn grant_count(&self) -> usize {
        self.grants.next_id() as usize
    }

    /// A lock's grants that have not ended. Their leases may have expired.
    pub fn live_of(&self, key: KeyId) -> impl Iterator<Item = &Grant> {
        work::step();
        let live = self.books[key as usize].live().iter();
        live.filter_map(|id| self.grant(*id))
    }

    /// The live grants of a lock that may conflict with a grant in this mode, and perhaps others.
    pub(crate) fn live_rivals(&self, key: KeyId, mode: Mode) -> impl Iterator<Item = &Grant> {
        let rivals = self.books[key as usize].live_rivals(mode).iter();
        rivals.filter_map(|id| self.grant(*id))
    }

    /// How many permits of a semaphore are provably held. The number is current only at an event
    /// that has granted or renewed one of them.
    pub(crate) fn held_permits(&self, key: KeyId) -> u64 {
        self.permits.count(key)
    }

    /// The last two grants of a lock that have ended.
    pub(crate) fn just_ended(&self, key: KeyId) -> impl Iterator<Item = &Grant> {
        let ended = self.books[key as usize].recent.iter().rev();
        ended.take(*RECENT.start()).filter_map(|id| self.grant(*id))
    }

    /// A worker's grants, from the oldest. They include all that are live, and may include others.
    pub(crate) fn grants_of(&self, worker: u32) -> impl DoubleEndedIterator<Item = &Grant> {
        let ids = self.by_worker.get(&Some(worker)).into_iter().flatten();
        ids.filter_map(|id| self.grant(*id))
    }

    /// The live grants of all locks.
    pub(crate) fn all_live(&self) -> impl Iterator<Item = &Grant> {
        let ids = self.by_worker.values().flat_map(|ids| ids.iter().rev());
        (ids.filter_map(|id| self.grant(*id))).filter(|grant| grant.is_live())
    }

    /// Whether a lock has too many live grants to look at each of them for every event.
    pub(super) fn is_crowded(&self, key: KeyId) -> bool {
        self.books[key as usize].live().len() > LIVE
    }

    /// The last grant of a lock with this name and the last one of this process, if they are live.
    pub(super) fn last_live(
        &self,
        key: KeyId,
        owner: &Value,
        fence: Option<u64>,
        process: Option<u64>,
    ) -> impl Iterator<Item = &Grant> {
        let of_process = process.into_iter();
        let of_process = of_process.filter_map(move |own| self.known.last_of_process(key, own));
        let ids = (self.known.last(key, owner, fence).into_iter()).chain(of_process);
        (ids.filter_map(|id| self.grant(id))).filter(|grant| grant.is_live())
    }

    /// The grants of a lock that were live at the event `since` or later. The live ones come first,
    /// and then the others from the latest backwards.
    pub(crate) fn live_since(
        &self,
        key: KeyId,
        since: Stamp,
    ) -> impl Iterator<Item = Cow<'_, Grant>> {
        let mut next = self.books[key as usize].recent.back().copied();
        let ended = std::iter::from_fn(move || {
            let grant = self.any_grant(next.take()?)?;
            next = grant.retired_after;
            Some(grant)
        });
        let ended = ended.take_while(move |grant| grant.retired >= Some(since.index));
        self.live_of(key).map(Cow::Borrowed).chain(ended)
    }

    /// All grants of a lock that were returned after the event `since`, in that order.
    pub(crate) fn granted_after(
        &self,
        key: KeyId,
        since: Stamp,
    ) -> impl Iterator<Item = Cow<'_, Grant>> {
        let (_, lines) = self.books[key as usize].split(since.index);
        lines.iter().filter_map(|line| self.any_grant(line.id()))
    }

    /// All grants of a lock that were returned up to the event `until`, from the latest backwards.
    pub(crate) fn granted_until(
        &self,
        key: KeyId,
        until: Stamp,
    ) -> impl Iterator<Item = Cow<'_, Grant>> {
        let (lines, _) = self.books[key as usize].split(until.index);
        let latest_first = lines.iter().rev();
        latest_first.filter_map(|line| self.any_grant(line.id()))
    }

    /// The highest token of a lock that was returned up to the index `until`, and its first grant.
    /// The token is 0 if there were only grants without one.
    pub(crate) fn highest_until(&self, key: KeyId, until: u64) -> Option<(u64, GrantId)> {
        let (lines, _) = self.books[key as usize].split(until);
        let first = match lines {
            [.., before, last] if before.highest == last.highest => {
                &lines[lines.partition_point(|line| line.highest < last.highest)]
            }
            _ => lines.last()?,
        };
        Some((first.highest, first.id()))
    }

    /// All grants that supersede `grant` and were returned up to the index `until`, in that order.
    pub(crate) fn successors<'f>(
        &'f self,
        grant: &Grant,
        until: u64,
    ) -> impl Iterator<Item = Cow<'f, Grant>> {
        (self.books[grant.key as usize].after(grant, until))
            .filter_map(|line| self.any_grant(line.id()))
            .filter(|other| grant.is_superseded_by(other))
    }

    /// The grant that makes a write under `grant` late, if the write took effect no earlier than
    /// `act`. See [`Grant::late_write`].
    pub fn late_write(&self, grant: &Grant, act: Stamp) -> Option<Cow<'_, Grant>> {
        (grant.expired_for(act)).then(|| self.successors(grant, act.index).next())?
    }

    /// Files a new grant.
    pub(super) fn file(&mut self, grant: Box<Grant>) {
        let (key, now) = (grant.key, grant.ok);
        self.books[key as usize].add(&grant);
        let is_in_use = |old: &Grant| old.is_live() || old.end.is_none();
        let of_worker = self.by_worker.entry(grant.worker).or_default();
        push_pruned(of_worker, grant.id, |id| {
            self.grants.get(id).is_some_and(is_in_use)
        });
        self.grants.push(grant);

        let book = &self.books[key as usize];
        if self.is_crowded(key) && book.all.len() >= book.next_sweep {
            self.retire_lapsed(key, now);
        }
    }

    fn retire_lapsed(&mut self, key: KeyId, now: Stamp) {
        let lapsed = self.live_of(key).filter(|grant| grant.over_at(now));
        for id in Vec::from_iter(lapsed.map(|grant| grant.id)) {
            self.retire(id, now);
        }

        // The more grants remain, the more new ones share the cost of the next search.
        let book = &mut self.books[key as usize];
        book.next_sweep = book.all.len() + book.live().len().saturating_sub(LIVE) / 2;
    }

    /// Moves a grant that has ended out of the live ones.
    pub(super) fn retire(&mut self, id: GrantId, now: Stamp) {
        let share = (AT_HAND / self.books.len()).clamp(*RECENT.start(), *RECENT.end());
        let Some(grant) = self.grants.get_mut(id).filter(|g| g.retired.is_none()) else {
            return;
        };

        let book = &mut self.books[grant.key as usize];
        (grant.retired, grant.retired_after) = (Some(now.index), book.recent.back().copied());
        book.retire(grant);

        let excess = book.recent.len().saturating_sub(share);
        for oldest in book.recent.drain(..excess) {
            self.grants.archive(oldest);
        }
    }

    pub(super) fn recall(&mut self, id: GrantId) {
        self.grants.recall(id, &self.names);
    }

    /// Finds the grant with this owner and token, and brings it to hand. A missing owner or token
    /// matches any. If several recent grants match, one that belongs to `by` is preferred.
    pub(super) fn resolve(
        &mut self,
        key: KeyId,
        owner: &Value,
        fence: Option<u64>,
        by: By,
    ) -> Option<GrantId> {
        let is_nameless = *owner == Value::Null && fence.is_none();
        let fits = |grant: &&Grant| {
            if is_nameless {
                return matches!(by, By::Client(process) if process == grant.process);
            }
            (*owner == Value::Null || grant.owner == *owner)
                && (fence.is_none() || grant.has_fence(fence))
        };
        let is_own = |grant: &&Grant| match by {
            By::Client(process) => grant.caller == Some(self.caller(process)),
            By::Worker(worker) => worker.is_some() && grant.worker == worker,
        };

        let process = match by {
            By::Client(process) => Some(process),
            By::Worker(_) => None,
        };
        if self.is_crowded(key) {
            // Any client may name a re-entrant grant.
            let may_be_own = |g: &&Grant| is_own(g) || (process.is_some() && g.caller.is_none());
            let last = self.last_live(key, owner, fence, process);
            if let Some(grant) = last.filter(fits).find(may_be_own) {
                return Some(grant.id);
            }
        }

        let book = &self.books[key as usize];
        let at_hand = book.live().iter().rev().chain(book.recent.iter().rev());
        let mut named = at_hand.filter_map(|id| self.grant(*id)).filter(fits);
        let first = named.next();
        if let Some(own) = first.filter(is_own).or_else(|| named.find(is_own)) {
            return Some(own.id);
        }

        let last_of_client = process.and_then(|own| self.known.last_of_process(key, own));
        let own = last_of_client.and_then(|id| self.any_grant(id));
        let own = (own.as_deref()).filter(|grant| fits(grant) && (is_nameless || is_own(grant)));
        let id = match own.or(first) {
            Some(grant) => grant.id,
            None if is_nameless => return None,
            None => self.known.last(key, owner, fence)?,
        };
        drop(named);
        self.recall(id);
        Some(id)
    }
}
