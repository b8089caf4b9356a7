//! `Grant` records one successful acquire, identified by its lock, owner and fencing token,
//! together with its later renewals, release or loss. Checks use it to ask whether a client
//! provably held the lock at a given moment.

use std::sync::Arc;

use fencepost_history::{Mode, Stamp, Value};

use super::client::{Naming, Who};
use super::lease::LeaseBounds;

/// A lock of this history: `0..`[`Fold::keys`](super::Fold::keys).
pub type KeyId = u32;

/// Number of a grant within its history.
pub type GrantId = u64;

/// How the use of a grant by its worker ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It asked to release it.
    Released,
    /// It noticed, and reported, that it had lost it.
    Lost,
    /// It was asked to close.
    Closed,
    /// It ended.
    Exited,
}

/// A grant is provably held from `ok` until `until` or its earliest expiry, whichever comes first.
#[derive(Clone, Debug)]
pub struct Grant {
    pub id: GrantId,
    pub key: KeyId,
    pub name: Arc<str>,
    pub owner: Value,
    pub fence: Option<u64>,
    /// No fence had gone back before it was granted: its own tells its place.
    pub ordered: bool,
    pub mode: Mode,
    pub process: u64,
    pub worker: Option<u32>,
    pub who: Who,
    pub(crate) naming: Naming,
    /// The client that has it; `None` where locks are re-entrant, and whoever goes by the owner's
    /// name may enter.
    pub(super) caller: Option<u64>,
    pub acquire: Stamp,
    /// The try that was granted was sent no earlier: as its worker says, else the invoke of the
    /// acquire.
    pub asked: Stamp,
    pub ok: Stamp,
    /// As granted, nanoseconds; `None` without a lease.
    pub ttl: Option<i64>,
    /// It has a TTL, and its library renews it without reporting that.
    pub(crate) self_renewing: bool,
    /// Without a TTL, the bounds come from the server's limit on idle sessions, if it has one.
    pub(super) lease: Option<LeaseBounds>,
    #[deprecated(note = "use `earliest_expiry()`")]
    pub promised: Option<i64>,
    #[deprecated(note = "use `latest_expiry()`")]
    pub passed: Option<i64>,
    /// The sending and the response of the renewal that the earliest expiry rests on.
    pub renewed: Option<(Stamp, Stamp)>,
    /// Times that one owner holds it (re-entrant), less the releases asked for.
    pub depth: u32,
    /// The first moment at which something other than its lease may have ended it: its worker
    /// could send a release, or could free it after reporting its loss, or its connection may
    /// have closed.
    pub until: Option<Stamp>,
    /// Invocation of the release that ended it.
    pub release: Option<Stamp>,
    /// When a release of it was answered "was held".
    pub freed: Option<Stamp>,
    /// The loss that its worker reported, no earlier than this.
    pub lost: Option<Stamp>,
    /// Its worker surely believed in it until then at least.
    pub believed: Stamp,
    /// What ended its worker's use of it, and when that was recorded. Says nothing of the service.
    pub end: Option<(End, Stamp)>,
}

impl Grant {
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

    /// When the last request that granted or renewed it was sent, at the earliest.
    pub(crate) fn last_confirmed(&self) -> Stamp {
        self.renewed.map_or(self.asked, |(sent, _)| sent)
    }

    /// Changes the lease, and keeps the deprecated fields equal to it.
    #[allow(deprecated)]
    pub(super) fn set_lease(&mut self, lease: Option<LeaseBounds>) {
        self.lease = lease;
        (self.promised, self.passed) = (self.earliest_expiry(), self.latest_expiry());
    }

    /// Has no lease, and may end when its session was silent for too long: by a setting of the
    /// server, no promise.
    pub(crate) fn ends_idle(&self) -> bool {
        self.ttl.is_none() && self.lease.is_some()
    }

    /// Whether it is surely held at this moment.
    pub fn certain_at(&self, s: Stamp) -> bool {
        self.ok.index <= s.index && self.outlasts(s)
    }

    /// Whether it surely lasts beyond this moment, if it was made before.
    pub fn outlasts(&self, s: Stamp) -> bool {
        self.until.is_none_or(|u| s.index < u.index)
            && self.earliest_expiry().is_none_or(|p| s.time < p)
    }

    /// Whether its lease has passed, or its hold ended otherwise, by this moment.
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
    pub fn is_superseded_by(&self, other: &Grant) -> bool {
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

    /// Time at which its lease passed or will pass, or its hold ended otherwise; `i64::MAX` while
    /// that is open.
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

    /// Whether this is surely a later grant than `other`: asked for after the other was there, or
    /// with a higher fence. (Answers may come in either order.)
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

    /// One owner's re-entrant grants are one. Equal tokens of different workers, or of different
    /// clients where nothing is re-entrant, are not one owner.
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

    /// Whether the two may not be held at once. (Semaphores count instead.)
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

    /// Who it is, for a story.
    pub fn who(&self) -> String {
        self.naming.name(self.who)
    }

    /// When its worker reported that it had lost it, if that was before its lease had passed.
    pub fn given_up(&self) -> Option<Stamp> {
        match self.end {
            Some((End::Lost, told)) if self.latest_expiry().is_none_or(|p| told.time <= p) => {
                Some(told)
            }
            _ => None,
        }
    }

    /// What ended its hold before its lease did, if anything: follows "after it".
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
