//! Files the grants of each lock, and finds them again, however old they are.

use std::borrow::Cow;

use fencepost_history::{Mode, Stamp, Value};

use super::book::Line;
use super::{Fold, Grant, GrantId, KeyId, Seen};

/// The number of ended grants of each lock that stay at hand.
const RECENT: usize = 64;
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
    /// A grant that is at hand, as all are that the last event named.
    pub fn grant(&self, id: GrantId) -> Option<&Grant> {
        self.grants.get(&id)
    }

    /// A grant of any age.
    pub(crate) fn any_grant(&self, id: GrantId) -> Option<Cow<'_, Grant>> {
        let archived = || self.archive.get(id, &self.names).map(Cow::Owned);
        self.grant(id).map(Cow::Borrowed).or_else(archived)
    }

    /// The grants that were never archived, in the order in which they were made.
    pub fn grants(&self) -> impl Iterator<Item = &Grant> {
        let mut grants = Vec::from_iter(self.grants.values());
        grants.retain(|grant| !self.archive.contains(grant.id));
        grants.sort_unstable_by_key(|grant| grant.id);
        grants.into_iter()
    }

    /// A lock's live grants, and those that ended recently.
    pub fn grants_of(&self, key: KeyId) -> impl Iterator<Item = &Grant> {
        let book = &self.books[key as usize];
        (book.live.iter().chain(&book.recent)).filter_map(|id| self.grant(*id))
    }

    /// A lock's grants that have not ended. Their leases may have expired.
    pub fn live_of(&self, key: KeyId) -> impl Iterator<Item = &Grant> {
        self.recent_of(key, 0)
    }

    /// A lock's live grants, and the last `count` that ended.
    pub fn recent_of(&self, key: KeyId, count: usize) -> impl Iterator<Item = &Grant> {
        let book = &self.books[key as usize];
        let ended = book.recent.iter().rev().take(count);
        (book.live.iter().chain(ended)).filter_map(|id| self.grant(*id))
    }

    /// All grants of a lock that were returned after the event `since`, in that order.
    pub(crate) fn granted_after(
        &self,
        key: KeyId,
        since: Stamp,
    ) -> impl Iterator<Item = Cow<'_, Grant>> {
        let lines = self.books[key as usize].lines_after(since);
        lines.iter().filter_map(|line| self.any_grant(line.id))
    }

    /// All grants that supersede `grant` and were returned up to the index `until`, in that order.
    pub(crate) fn successors<'f>(
        &'f self,
        grant: &Grant,
        until: u64,
    ) -> impl Iterator<Item = Cow<'f, Grant>> {
        let lines = match grant.mode {
            Mode::Semaphore => &[],
            _ => self.books[grant.key as usize].lines_after(grant.acquire),
        };
        (lines.iter())
            .take_while(move |line| line.granted <= until)
            .filter(|line| (grant.mode, line.mode) != (Mode::Shared, Mode::Shared))
            .filter_map(|line| self.any_grant(line.id))
            .filter(|other| grant.is_superseded_by(other))
    }

    /// The grant that makes a write under `grant` late, if the write took effect no earlier than
    /// `act`. See [`Grant::late_write`].
    pub(crate) fn late_write(&self, grant: &Grant, act: Stamp) -> Option<Cow<'_, Grant>> {
        (grant.expired_for(act)).then(|| self.successors(grant, act.index).next())?
    }

    /// Files a new grant.
    pub(super) fn file(&mut self, grant: Grant, seen: &mut Seen) {
        let (id, key) = (grant.id, grant.key);
        let book = &mut self.books[key as usize];
        book.live.push(id);
        book.all.push(Line {
            granted: grant.ok.index,
            id,
            mode: grant.mode,
        });
        self.grants.insert(id, grant);

        if book.live.len() > LIVE {
            let lapsed = self.live_of(key).filter(|grant| grant.over_at(seen.now));
            for id in Vec::from_iter(lapsed.map(|grant| grant.id)) {
                self.retire(id, seen);
            }
        }
    }

    /// Moves a grant that has ended out of the live ones.
    pub(super) fn retire(&mut self, id: GrantId, seen: &mut Seen) {
        let Some(grant) = self.grants.get(&id) else {
            return;
        };
        let book = &mut self.books[grant.key as usize];
        let Some(position) = book.live.iter().position(|live| *live == id) else {
            return;
        };
        book.live.remove(position);
        book.recent.push_back(id);

        if book.recent.len() > RECENT
            && let Some(oldest) = book.recent.pop_front()
            && (self.grants.get(&oldest)).is_some_and(|grant| self.archive.insert(grant))
        {
            seen.archived.extend(self.grants.remove(&oldest));
        }
    }

    /// Brings a grant back to hand, where it then stays. Few grants are used so long after their
    /// end.
    pub(super) fn recall(&mut self, id: GrantId) {
        if let Some(Cow::Owned(grant)) = self.any_grant(id) {
            self.grants.insert(id, grant);
        }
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
        if let Some(first) = named.next() {
            let own = Some(first).filter(is_own).or_else(|| named.find(is_own));
            return Some(own.unwrap_or(first).id);
        }

        let id = match by {
            _ if !is_nameless => self.known.last(key, owner, fence)?,
            By::Client(process) => *self.last_granted.get(&(key, process))?,
            By::Worker(_) => return None,
        };
        self.recall(id);
        Some(id)
    }
}
