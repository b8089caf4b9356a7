//! Computes the earliest and the latest time at which a lease can expire. All other code gets these
//! times from [`LeaseBounds`].
//!
//! A history does not show the moment at which a service expires a lease. It shows when a request
//! was sent and when its response arrived, and the lease began somewhere in between. So a lease has
//! two bounds, and neither is an observation.

use fencepost_history::Stamp;
use serde::{Deserialize, Serialize};

/// The reason that a [`Bound`] rests on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Basis {
    AcquireSent,
    AcquireAnswered,
    RenewalSent,
    LaterGrant,
    Takeover,
    StillHeld,
    SharedSession,
}

impl Basis {
    /// The reason as a clause, for a person.
    pub fn describe(self) -> &'static str {
        match self {
            Basis::AcquireSent => "the lease began no earlier than the acquire was sent",
            Basis::AcquireAnswered => "the lease began no later than the acquire returned",
            Basis::RenewalSent => "a renewed lease counts from the sending of the renewal",
            Basis::LaterGrant => "the lease began before a later grant was returned",
            Basis::Takeover => "the lease ended no later than the grant to another client",
            Basis::SharedSession => {
                "the lease may be that of a session which began before the acquire"
            }
            Basis::StillHeld => "a library that still holds the lock may just have renewed it",
        }
    }
}

/// A time, and the event from which it was derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bound {
    /// Nanoseconds since the run began.
    pub time: i64,
    pub event: Stamp,
    pub basis: Basis,
}

impl Bound {
    fn after(event: Stamp, length: i64, basis: Basis) -> Bound {
        let time = event.time.saturating_add(length);
        Bound { time, event, basis }
    }

    /// Moves to `other` if that is later, and returns whether it was.
    fn raise(&mut self, other: Bound) -> bool {
        let later = other.time > self.time;
        if later {
            *self = other;
        }
        later
    }
}

/// The two bounds on the end of a lease.
///
/// For example, an acquire that is sent at 1.0 s and returns at 1.2 s, with a `length` of 2 s, has
/// its earliest expiry at 3.0 s and its latest expiry at 3.2 s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseBounds {
    /// The service must not grant the lock to another client before this time.
    pub earliest_expiry: Bound,
    /// The holder must not use the lock after this time. A service may keep the lock for longer.
    pub latest_expiry: Bound,
    /// The granted TTL less the [margin](fencepost_history::RunFile::margin), in nanoseconds.
    pub length: i64,
    /// The earliest expiry as it was granted, before any renewal.
    unrenewed: i64,
}

impl LeaseBounds {
    /// The bounds of a lease that was requested no earlier than `sent`, and returned at `answered`.
    pub(super) fn new(sent: Stamp, answered: Stamp, length: i64) -> LeaseBounds {
        let earliest_expiry = Bound::after(sent, length, Basis::AcquireSent);
        let mut latest_expiry = Bound::after(answered, length, Basis::AcquireAnswered);
        latest_expiry.raise(earliest_expiry);
        LeaseBounds {
            earliest_expiry,
            latest_expiry,
            length,
            unrenewed: earliest_expiry.time,
        }
    }

    /// The holder acquired the lock again, with the lease `again`.
    pub(super) fn reentered(mut self, again: LeaseBounds) -> LeaseBounds {
        self.earliest_expiry.raise(again.earliest_expiry);
        self.latest_expiry.raise(again.latest_expiry);
        self
    }

    /// A renewal that was sent at `sent` succeeded. Returns whether it extended the lease.
    pub(super) fn renew(&mut self, sent: Stamp, length: i64) -> bool {
        let bound = Bound::after(sent, length, Basis::RenewalSent);
        self.latest_expiry.raise(bound);
        self.earliest_expiry.raise(bound)
    }

    /// Counts the latest expiry from `later`, the response to a later grant that arrived before
    /// this grant's own response. The lease must have begun by then. The expiry is never put before
    /// the holder's own response, `answered`.
    pub(super) fn began_before(&mut self, later: Stamp, answered: Stamp) {
        self.latest_expiry = Bound::after(later, self.length, Basis::LaterGrant);
        self.latest_expiry.time = self.latest_expiry.time.max(answered.time);
    }

    /// Another client's grant was returned at `takeover`, so the lease had expired just before.
    pub(super) fn taken_over(&mut self, takeover: Stamp) {
        self.latest_expiry = Bound::after(takeover, -1, Basis::Takeover);
    }

    /// The response to the grant that is known to have taken the lock over.
    pub(crate) fn takeover(&self) -> Option<Stamp> {
        (self.latest_expiry.basis == Basis::Takeover).then_some(self.latest_expiry.event)
    }

    /// Lowers the earliest expiry to `time`, because the lease may be older than its grant.
    pub(super) fn may_expire_at(&mut self, time: i64) {
        if time < self.earliest_expiry.time {
            self.earliest_expiry.time = time;
            self.earliest_expiry.basis = Basis::SharedSession;
        }
    }

    /// Extends the latest expiry, because a self-renewing library still claimed the lock at `at`.
    pub(super) fn still_held(&mut self, at: Stamp) {
        if self.takeover().is_none() {
            let bound = Bound::after(at, self.length, Basis::StillHeld);
            self.latest_expiry.raise(bound);
        }
    }

    /// Whether the lease could have expired by `time` if it had not been renewed.
    pub(crate) fn needs_renewal_at(&self, time: i64) -> bool {
        self.unrenewed <= time
    }

    /// The earliest expiry, given that this lease began only after `previous` had expired. A waiter
    /// may have sent its acquire long before that.
    pub(crate) fn earliest_expiry_after(&self, previous: &LeaseBounds) -> i64 {
        let from_previous = previous.earliest_expiry.time.saturating_add(self.length);
        self.earliest_expiry.time.max(from_previous)
    }
}
