//! Files the grants of each lock, and finds them again, however old they are.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use fencepost_history::{Mode, Stamp, Value};

use super::{Fold, Grant, GrantId, KeyId};

/// The number of ended grants that stay at hand, for all locks together. A lock's share is within
/// `RECENT`. These limits only save memory, because every older grant can be unpacked.
const AT_HAND: usize = 4096;
const RECENT: RangeInclusive<usize> = 2..=64;
/// If a lock has more live grants than this, those that have expired are treated as ended.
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
        let live = self.books[key as usize].live.iter();
        live.filter_map(|id| self.grant(*id))
    }

    /// A lock's live grants, and the last two that ended.
    pub(crate) fn recent_of(&self, key: KeyId) -> impl Iterator<Item = &Grant> {
        let ended = self.books[key as usize].recent.iter().rev();
        let ended = ended.take(*RECENT.start()).filter_map(|id| self.grant(*id));
        self.live_of(key).chain(ended)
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
        let lines = match grant.mode {
            Mode::Semaphore => &[],
            _ => self.books[grant.key as usize].split(grant.acquire.index).1,
        };
        (lines.iter())
            .take_while(move |line| line.granted <= until)
            .filter(|line| (grant.mode, line.mode) != (Mode::Shared, Mode::Shared))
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
        let book = &mut self.books[key as usize];
        book.add(&grant);
        self.grants.push(grant);

        if book.live.len() > LIVE {
            let lapsed = self.live_of(key).filter(|grant| grant.over_at(now));
            for id in Vec::from_iter(lapsed.map(|grant| grant.id)) {
                self.retire(id, now);
            }
        }
    }

    /// Moves a grant that has ended out of the live ones.
    pub(super) fn retire(&mut self, id: GrantId, now: Stamp) {
        let share = (AT_HAND / self.books.len()).clamp(*RECENT.start(), *RECENT.end());
        let Some(grant) = self.grants.get_mut(id).filter(|g| g.retired.is_none()) else {
            return;
        };

        let book = &mut self.books[grant.key as usize];
        (grant.retired, grant.retired_after) = (Some(now.index), book.recent.back().copied());
        book.live.retain(|live| *live != id);
        book.recent.push_back(id);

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

        let book = &self.books[key as usize];
        let at_hand = book.live.iter().rev().chain(book.recent.iter().rev());
        let mut named = at_hand.filter_map(|id| self.grant(*id)).filter(fits);
        let first = named.next();
        if let Some(own) = first.filter(is_own).or_else(|| named.find(is_own)) {
            return Some(own.id);
        }

        let last_of_client = match by {
            By::Client(process) => self.known.last_of_process(key, process),
            By::Worker(_) => None,
        };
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
