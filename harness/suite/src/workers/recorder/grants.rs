//! Tracks which client believes that it holds which lock, and until when its lease provably lasts.
//! The actions read this to decide what to do next. The verdict does not depend on it.
//!
//! An *actor* is the name of a client in its case. The clients *under test* are A and the others in
//! A's worker process. The clients in other processes are *rivals*. A *key* is the name of a lock.
//! The controller regularly pings each worker, which responds with the locks that it *claims*.

use std::time::{Duration, Instant};

use fencepost_workloads::protocol::{Claim, Granted, Hold};

use super::calls::CallRecord;
use crate::lock::Actor;
use crate::workers::now;

/// How often a rival tries a failing release. A client under test tries once, as applications do.
pub(crate) const RELEASE_ATTEMPTS: u32 = 3;

/// A client's last grant of one lock, even if that has ended.
///
/// 1. An acquire creates the grant with a `depth` of 1, and each re-entry adds 1.
/// 2. Invoking the release of the outermost hold sets `has_begun_release`. From then on, the client
///    no longer believes that it holds the lock.
/// 3. A release that succeeds subtracts 1 from `depth`. So does one that fails in a client under
///    test, which gives up. A rival tries again, up to `RELEASE_ATTEMPTS` times in all.
/// 4. The client owes no more releases once `depth` is 0 or its attempts are used up.
///
/// The lock can be lost at any step. Its releases are then still owed, unless the worker has
/// exited.
#[derive(Clone, Debug)]
pub(crate) struct Grant {
    pub actor: Actor,
    /// What identifies the grant in a later renewal, release or write.
    pub hold: Hold,
    pub granted: Instant,
    /// The earliest possible expiry of the lease, or `None` for a lock without one.
    pub earliest_expiry: Option<Instant>,
    /// The longest lease that this hold was granted.
    pub ttl: Option<Duration>,
    /// When the process under test failed to release this grant. It is cleared once a rival tests
    /// whether the lock becomes free.
    pub failed_release: Option<Instant>,
    /// The send time of the last ping in whose response the worker claimed this lock.
    pub claimed: Option<Instant>,
    /// Whether the client has reported losing the lock, or has died.
    pub is_lost: bool,
    /// Whether the client has invoked the release that ends its outermost hold.
    pub has_begun_release: bool,
    /// Whether the case lets this lease expire on purpose.
    pub is_lapsing: bool,
    /// How many holds the client has neither released nor, if it is under test, failed to release.
    depth: u32,
    /// How many releases were invoked for the innermost hold. It is reset when a release ends that
    /// hold.
    release_attempts: u32,
}

impl Grant {
    /// Whether the client believes that it still holds the lock.
    pub(crate) fn is_held(&self) -> bool {
        !self.is_lost && !self.has_begun_release
    }

    /// Whether the client still has to release the lock, and has not used up its attempts.
    pub(crate) fn owes_release(&self) -> bool {
        self.depth > 0 && self.release_attempts < RELEASE_ATTEMPTS
    }

    /// How much of the lease is provably left at `time`.
    pub(crate) fn left(&self, time: Instant) -> Duration {
        self.earliest_expiry
            .map_or(Duration::MAX, |end| end.saturating_duration_since(time))
    }
}

/// A grant as a worker names it when it reports a renewal or a loss.
#[derive(Clone, Copy)]
pub(super) struct Reported<'a> {
    pub worker: usize,
    pub key: &'a str,
    pub owner: &'a str,
}

impl Reported<'_> {
    fn is(self, grant: &Grant) -> bool {
        grant.actor.worker() == self.worker
            && *grant.hold.key == *self.key
            && *grant.hold.owner == *self.owner
    }
}

/// The last grant of each lock to each client of a case.
#[derive(Default)]
pub(crate) struct Grants {
    all: Vec<Grant>,
    /// By how much the service may end a lease early.
    pub granularity: Duration,
    /// How many renewals client A has reported.
    pub renewals: u32,
    /// How many of client A's renewals succeeded.
    pub good_renewals: u32,
    /// The times at which A's process has reported a failed renewal, for any of its callers.
    pub failed_renewals: Vec<Instant>,
}

impl Grants {
    pub(crate) fn iter(&self) -> std::slice::Iter<'_, Grant> {
        self.all.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> std::slice::IterMut<'_, Grant> {
        self.all.iter_mut()
    }

    pub(crate) fn get(&self, actor: Actor, key: &str) -> Option<&Grant> {
        self.iter()
            .find(|grant| grant.actor == actor && *grant.hold.key == *key)
    }

    pub(crate) fn get_mut(&mut self, actor: Actor, key: &str) -> Option<&mut Grant> {
        self.iter_mut()
            .find(|grant| grant.actor == actor && *grant.hold.key == *key)
    }

    /// The grants of this lock whose clients believe that they hold it.
    pub(crate) fn holders(&self, key: &str) -> impl Iterator<Item = &Grant> {
        self.iter()
            .filter(move |grant| grant.is_held() && *grant.hold.key == *key)
    }

    pub(crate) fn owes_release(&self, actor: Actor, key: &str) -> bool {
        self.get(actor, key).is_some_and(Grant::owes_release)
    }

    /// Drops the grants that need no further release, because each call searches the whole list.
    pub(crate) fn retain_owing_release(&mut self) {
        self.all.retain(Grant::owes_release);
    }

    /// Whether a client of this worker has a hold left, even one whose release is under way or has
    /// used up its attempts.
    pub(super) fn has_holds_left(&self, worker: usize) -> bool {
        self.iter()
            .any(|grant| grant.actor.worker() == worker && grant.depth > 0)
    }

    /// Adds the grant that `acquire` returned at the time `at`. Its successful request was not sent
    /// before `sent`.
    pub(super) fn add(
        &mut self,
        acquire: &CallRecord,
        granted: &Granted,
        sent: Instant,
        at: Instant,
    ) {
        let mut grant = Grant {
            actor: acquire.actor,
            hold: Hold {
                client: acquire.client,
                key: acquire.key.clone(),
                owner: granted.owner.clone(),
                fence: granted.fence,
            },
            granted: at,
            earliest_expiry: self.earliest_expiry(sent, granted.ttl_ms),
            ttl: granted.ttl_ms.map(Duration::from_millis),
            failed_release: None,
            claimed: None,
            is_lost: false,
            has_begun_release: false,
            is_lapsing: false,
            depth: 1,
            release_attempts: 0,
        };

        let Some(last) = self.get_mut(acquire.actor, &acquire.key) else {
            self.all.push(grant);
            return;
        };

        // The acquire is a re-entry if the client still holds the lock. It also is one if the
        // client has lost the lock, has not begun to release it, and gets it again as the same
        // owner.
        let resumes_lost_hold = !last.has_begun_release && last.hold.owner == granted.owner;
        let is_reentry = last.is_held() || resumes_lost_hold;
        if is_reentry {
            // The lease of the outer hold still applies, if it is longer.
            grant.earliest_expiry = grant.earliest_expiry.max(last.earliest_expiry);
            grant.ttl = grant.ttl.max(last.ttl);
            grant.depth = last.depth + 1;
        }
        *last = grant;
    }

    /// The earliest possible expiry of a lease requested at `sent`, as the checker computes it.
    /// Returns `None` if there is no lease, or if it is too long to represent.
    fn earliest_expiry(&self, sent: Instant, ttl_ms: Option<u64>) -> Option<Instant> {
        let ttl = Duration::from_millis(ttl_ms?);
        // The margin is 1% of the lease and 5 ms, plus the time by which the service may be early.
        let margin = ttl / 100 + Duration::from_millis(5) + self.granularity;
        sent.checked_add(ttl.saturating_sub(margin))
    }

    /// Records that a release has been invoked. Only the release of the outermost hold ends a
    /// grant.
    pub(super) fn begin_release(&mut self, actor: Actor, key: &str) {
        if let Some(grant) = self.get_mut(actor, key) {
            grant.has_begun_release |= grant.depth <= 1;
            grant.release_attempts += 1;
        }
    }

    /// Records that a release has returned at the time `at`.
    pub(super) fn end_release(&mut self, release: &CallRecord, has_succeeded: bool, at: Instant) {
        // A rival still owes a release that has failed, but the client under test gives up.
        if !has_succeeded && !release.actor.is_under_test() {
            return;
        }
        let Some(grant) = self.get_mut(release.actor, &release.key) else {
            return;
        };

        if !has_succeeded && grant.depth > 0 {
            grant.failed_release = Some(at);
        }
        grant.depth = grant.depth.saturating_sub(1);
        grant.release_attempts = 0;
    }

    /// Records a renewal that a worker has made by itself, and has not sent before `sent`.
    pub(super) fn renew(
        &mut self,
        reported: Reported<'_>,
        has_succeeded: bool,
        sent: Instant,
        ttl_ms: Option<u64>,
    ) {
        let expiry = self.earliest_expiry(sent, ttl_ms);
        for grant in self.all.iter_mut().filter(|grant| reported.is(grant)) {
            if has_succeeded {
                grant.earliest_expiry = grant.earliest_expiry.max(expiry);
            }
            if grant.actor == Actor::A {
                self.renewals += 1;
                self.good_renewals += u32::from(has_succeeded);
            }
            if grant.actor.is_under_test() && !has_succeeded {
                self.failed_renewals.push(now());
            }
        }
    }

    /// Records that a worker has reported the loss of a lock.
    pub(super) fn lose(&mut self, reported: Reported<'_>) {
        for grant in self.iter_mut().filter(|grant| reported.is(grant)) {
            grant.is_lost = true;
        }
    }

    /// Records a worker's response to the ping that was sent at `pinged`.
    pub(super) fn claim(&mut self, worker: usize, claims: &[Claim], pinged: Instant) {
        for grant in self.of_worker(worker) {
            if claims.iter().any(|claim| claim.key == grant.hold.key) {
                grant.claimed = Some(pinged);
            }
        }
    }

    /// Ends the grants of a worker that has exited.
    pub(super) fn lose_all(&mut self, worker: usize) {
        for grant in self.of_worker(worker) {
            grant.is_lost = true;
            grant.depth = 0;
            grant.failed_release = None;
        }
    }

    fn of_worker(&mut self, worker: usize) -> impl Iterator<Item = &mut Grant> {
        self.iter_mut()
            .filter(move |grant| grant.actor.worker() == worker)
    }
}
