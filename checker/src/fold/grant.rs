//! `Grant` records one successful acquire, identified by its lock, owner and fencing token,
//! together with its later renewals, release or loss. Checks use it to ask whether a client
//! provably held the lock at a given moment.

use std::sync::Arc;

use fencepost_history::{Mode, Stamp, Value};
use serde::{Deserialize, Serialize};

use super::client::{Naming, Who};
use super::lease::{Basis, LeaseBounds};

/// A lock of this history: `0..`[`Fold::keys`](super::Fold::keys).
pub type KeyId = u32;

/// Number of a grant within its history.
pub type GrantId = u64;

/// How the use of a grant by its worker ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// The client invoked its release.
    Released,
    /// The worker reported that it had lost the lock.
    Lost,
    /// The worker was asked to close.
    Closed,
    /// The worker exited.
    Exited,
}

/// A grant is provably held from `ok` until `until` or its earliest expiry, whichever comes first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Grant {
    pub id: GrantId,
    pub key: KeyId,
    #[serde(skip)]
    pub name: Arc<str>,
    #[serde(with = "super::owner")]
    pub owner: Value,
    pub fence: Option<u64>,
    /// The last token that a re-entry returned, if that was higher than `fence`.
    pub(crate) raised_fence: Option<u64>,
    /// No token had gone backwards before this grant, so its token shows its order.
    pub ordered: bool,
    pub mode: Mode,
    pub process: u64,
    pub worker: Option<u32>,
    pub who: Who,
    pub(crate) naming: Naming,
    /// The client that holds it. `None` if locks are re-entrant, because any client with the
    /// owner's name may then enter.
    pub(super) caller: Option<u64>,
    pub acquire: Stamp,
    /// A lower bound on when the successful attempt was sent. It comes from the worker, or else is
    /// the acquire's invocation.
    pub asked: Stamp,
    pub ok: Stamp,
    /// The granted lease in nanoseconds, or `None` if there is no lease.
    pub ttl: Option<i64>,
    /// Whether the grant has a TTL, and its library renews it without reporting the renewals.
    pub(crate) self_renewing: bool,
    /// Whether its worker renews it only on request, so that its lease may run out without a
    /// fault.
    pub(crate) unattended: bool,
    /// Without a TTL, the bounds come from the server's limit on idle sessions, if it has one.
    pub(super) lease: Option<LeaseBounds>,
    /// The sending and the response of the renewal that the earliest expiry rests on.
    pub renewed: Option<(Stamp, Stamp)>,
    /// The invocation of the last acquire that the service refused because of this grant.
    pub(super) defended: Option<Stamp>,
    /// The number of times that its owner has acquired it, minus the releases that were invoked.
    pub depth: u32,
    /// The first moment at which the hold may have ended other than by expiry. That is when its
    /// worker could first send a release or free a lock that it reported as lost, or when its
    /// connection may have closed.
    pub until: Option<Stamp>,
    /// Invocation of the release that ended it.
    pub release: Option<Stamp>,
    /// The response of the release that found it held.
    pub freed: Option<Stamp>,
    /// If its worker reported a loss, a lower bound on when it noticed that.
    pub lost: Option<Stamp>,
    /// The latest moment at which its worker provably believed that it held the lock.
    pub believed: Stamp,
    /// How its worker stopped using it, and when that was recorded. The service may still hold it.
    pub end: Option<(End, Stamp)>,
    /// The index of the event at which it stopped being live.
    pub(super) retired: Option<u64>,
    /// The grant of its lock that stopped being live before it.
    pub(super) retired_after: Option<GrantId>,
}

impl Grant {
    /// Whether this is its token, or one that a re-entry may have returned.
    pub(crate) fn has_fence(&self, fence: Option<u64>) -> bool {
        self.fence == fence || (self.fence < fence && fence <= self.raised_fence)
    }

    /// Whether it is among [`Fold::live_of`](super::Fold::live_of) its lock.
    pub(crate) fn is_live(&self) -> bool {
        self.retired.is_none()
    }

    /// The bounds on the end of its lease, or `None` if it is held until it is released.
    pub fn lease(&self) -> Option<&LeaseBounds> {
        self.lease.as_ref()
    }

    /// The time of [`LeaseBounds::earliest_expiry`].
    pub fn earliest_expiry(&self) -> Option<i64> {
        self.lease().map(|lease| lease.earliest_expiry.time)
    }

    /// The time of [`LeaseBounds::latest_expiry`].
    pub fn latest_expiry(&self) -> Option<i64> {
        self.lease().map(|lease| lease.latest_expiry.time)
    }

    /// Whether its earliest expiry allows for a session that began before the grant.
    pub fn may_share_older_lease(&self) -> bool {
        (self.lease).is_some_and(|lease| lease.earliest_expiry.basis == Basis::SharedSession)
    }

    /// When the last request that granted or renewed it was sent, at the earliest.
    pub(crate) fn last_confirmed(&self) -> Stamp {
        self.renewed.map_or(self.asked, |(sent, _)| sent)
    }

    /// When the last request was sent whose response shows that the service still knew the grant.
    pub(crate) fn last_upheld(&self) -> Option<Stamp> {
        let renewed = self.renewed.map(|(sent, _)| sent);
        (renewed.into_iter().chain(self.defended)).max_by_key(|sent| sent.index)
    }

    /// Whether it has no lease, but may end if its session is idle for too long. That limit is a
    /// server setting, not a promise.
    pub(crate) fn ends_idle(&self) -> bool {
        self.ttl.is_none() && self.lease.is_some()
    }

    /// Whether it is provably held at this moment.
    pub fn certain_at(&self, s: Stamp) -> bool {
        self.ok.index <= s.index && self.outlasts(s)
    }

    /// Whether it is provably held at this moment, and its client has not stopped using it. A lease
    /// can outlive a worker, but the worker that replaces it does not hold that lock.
    pub(crate) fn is_in_use_at(&self, s: Stamp) -> bool {
        self.certain_at(s) && self.end.is_none_or(|(_, ended)| s.index < ended.index)
    }

    /// Whether it provably lasts beyond this moment, assuming that it was granted earlier.
    pub fn outlasts(&self, s: Stamp) -> bool {
        self.until.is_none_or(|u| s.index < u.index)
            && self.earliest_expiry().is_none_or(|p| s.time < p)
    }

    /// Whether its lease has expired, or its hold has otherwise ended, by this moment.
    pub fn over_at(&self, s: Stamp) -> bool {
        self.until.is_some_and(|u| s.index >= u.index)
            || self.latest_expiry().is_some_and(|p| s.time > p)
    }

    /// The time after which a write that took effect no earlier than `act` is past the lease. That
    /// is the latest expiry, or the earliest if the worker had reported the loss before `act`.
    pub(crate) fn write_deadline(&self, act: Stamp) -> Option<i64> {
        match self.end {
            Some((End::Lost, reported)) if reported.index < act.index => self.earliest_expiry(),
            _ => self.latest_expiry(),
        }
    }

    /// Whether a write that took effect no earlier than `act` was past the lease.
    pub(crate) fn expired_for(&self, act: Stamp) -> bool {
        self.write_deadline(act).is_some_and(|end| act.time > end)
    }

    /// Decides whether a write under this grant was late, and returns the rival among `grants` if
    /// so. The write took effect no earlier than `act` ([`Op::act`](super::Op::act)). It is late if
    /// the lease had expired by then and the lock had been granted to another client.
    pub fn late_write<'g>(
        &self,
        act: Stamp,
        grants: impl IntoIterator<Item = &'g Grant>,
    ) -> Option<&'g Grant> {
        self.expired_for(act).then(|| self.successor(act, grants))?
    }

    /// Whether `other` is a later grant that conflicts with this one.
    pub(crate) fn is_superseded_by(&self, other: &Grant) -> bool {
        other.id != self.id && other.later_than(self) && other.conflicts(self)
    }

    /// The first of `grants` that supersedes this one and was returned no later than `by`.
    pub(crate) fn successor<'g>(
        &self,
        by: Stamp,
        grants: impl IntoIterator<Item = &'g Grant>,
    ) -> Option<&'g Grant> {
        let mut grants = grants.into_iter();
        grants.find(|other| other.ok.index <= by.index && self.is_superseded_by(other))
    }

    /// The time until which it is provably held, or `i64::MAX` while nothing limits that.
    pub fn certain_until(&self) -> i64 {
        let until = self.until.map_or(i64::MAX, |u| u.time);
        self.earliest_expiry().unwrap_or(i64::MAX).min(until)
    }

    /// The time until which its holder may use it: the latest expiry, or the release, close or exit
    /// if that came first. A reported loss counts only if the grant has no lease.
    pub fn held_until(&self) -> Option<i64> {
        let ended = self.end.filter(|(how, _)| *how != End::Lost);
        let ends = ended.map(|(_, at)| at.time).into_iter();
        let end = ends.chain(self.latest_expiry()).min();
        end.or(self.until.map(|u| u.time))
    }

    /// The latest expiry of its lease, or the time at which something else ended its hold. It is
    /// `i64::MAX` while neither is known.
    pub fn end_time(&self) -> i64 {
        let until = self.until.map_or(i64::MAX, |u| u.time);
        self.latest_expiry().unwrap_or(i64::MAX).min(until)
    }

    /// The earliest and the latest time at which its worker stopped believing that it held the
    /// lock. The latest is `i64::MAX` while nothing has ended that belief.
    pub(crate) fn belief_end(&self) -> (i64, i64) {
        // A release that found the lock held, with no loss reported, shows belief up to then.
        let is_confirmed = self.freed.is_some() && self.lost.is_none();
        let released = self.release.filter(|_| is_confirmed);
        let earliest = released.map_or(self.believed.time, |at| at.time.max(self.believed.time));
        let latest = self.end.map_or(i64::MAX, |(_, at)| at.time);
        (earliest, latest.max(earliest))
    }

    /// Whether this grant is provably later than `other`: it was requested after `other` returned,
    /// or it has a higher token. The order of the responses proves nothing.
    pub fn later_than(&self, other: &Grant) -> bool {
        match (self.fence, other.fence) {
            _ if self.asked.index > other.ok.index => true,
            _ if other.asked.index > self.ok.index => false,
            (Some(a), Some(b)) if self.ordered && other.ordered => {
                a > b && other.acquire.index <= self.ok.index
            }
            _ => false,
        }
    }

    /// Whether both grants belong to one owner. An equal owner string is not enough if the workers
    /// differ, or if the clients differ and the lock is not re-entrant.
    pub fn same_owner(&self, other: &Grant) -> bool {
        if self.owner == Value::Null && other.owner == Value::Null {
            return self.process == other.process;
        }
        self.owner == other.owner
            && match (self.worker, other.worker) {
                (Some(a), Some(b)) => a == b && self.caller == other.caller,
                _ => true,
            }
    }

    /// Whether the two grants must not be held at once. It is false for semaphores, whose permits
    /// are counted instead.
    pub fn conflicts(&self, other: &Grant) -> bool {
        let modes = !matches!((self.mode, other.mode), (Mode::Shared, Mode::Shared))
            && self.mode != Mode::Semaphore;
        modes && self.key == other.key && !self.same_owner(other)
    }

    pub(super) fn end_at(&mut self, s: Stamp) {
        if self.until.is_none_or(|u| s.index < u.index) {
            self.until = Some(s);
        }
    }

    /// The holder's name, for a trace.
    pub fn who(&self) -> String {
        self.naming.name(self.who)
    }

    /// The event at which its worker reported a loss, if the lease had not expired by then.
    pub fn given_up(&self) -> Option<Stamp> {
        match self.end {
            Some((End::Lost, told)) if self.latest_expiry().is_none_or(|p| told.time <= p) => {
                Some(told)
            }
            _ => None,
        }
    }

    /// If the hold ended before its lease expired, a phrase for the cause, such as "had asked to
    /// release it". Messages put it after the words "after it".
    pub fn ended_otherwise(&self) -> Option<&'static str> {
        let until = self.until?;
        if self.latest_expiry().is_some_and(|p| p < until.time) {
            return None;
        }
        let released = self.release.is_some_and(|r| r.index <= until.index);
        match (released, self.lost) {
            (true, _) => Some("had asked to release it"),
            (false, Some(_)) => self.given_up().map(|_| "had reported its loss"),
            (false, None) => Some("had lost its connection"),
        }
    }
}
