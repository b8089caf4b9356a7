//! Keeps locks in every state while a server case injects its faults. The last word of a lock's
//! name tells its state.
//!
//! | state | what it exposes |
//! |---|---|
//! | `renewed` | A deposed leader or a follower renews or revokes. A new leader forgets renewals. |
//! | `brief` | A live session is ended. |
//! | `held` | A failover, a snapshot or a restart loses a grant. |
//! | `released`, `fill` | A lock comes back, or a token goes back. |
//! | `dead` | A lease never expires. |
//! | `inherited` | Replicas disagree about an expiry, or about the handoffs that it causes. |
//! | `awaited` | A waiter is forgotten, or two are granted the lock. |
//! | `inflight` | A grant is acknowledged too early, or gets another request's response. |
//! | `leaving` | A release reaches only some of the servers. |
//! | `late` | A renewal races with the expiry. |

use std::sync::Arc;
use std::time::Duration;

use fencepost_reports::suite::ProofKind;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::remote::{Attempt, Held};
use super::roles::{HOLDER, KEEPER, Lease, RIVAL, renews_on_request};
use super::shared::SharedCase;
use crate::driver::core::{Driver, Proved, Stop, already};
use crate::driver::process::now;

/// How many locks each holder renews. They are at different points of their leases, so that one
/// fault tries a race several times.
const RENEWED: u32 = 2;
/// While `Locks::has_few_tries` is set, one of this many tries is made. It shares no factor with
/// the number of rivals, so each of them still gets its turn.
const TRY_INTERVAL: usize = 7;
/// How many locks of one batch are renewed just as they expire.
const LATE: u32 = 6;
/// The period over which the renewals of the first batch are spread.
const FIRST_SPREAD: Duration = Duration::from_millis(240);

/// Whether a renewal has extended the lease of a held lock, if the lock reports renewals.
fn has_renewed_lock(driver: &Driver) -> bool {
    let mut grants = driver.state.grants.iter();
    !renews_on_request(&driver.lock)
        || grants.any(|grant| {
            let first_expiry = grant.granted + grant.ttl.unwrap_or_default();
            grant.is_held()
                && grant
                    .earliest_expiry
                    .is_none_or(|expiry| expiry > first_expiry)
        })
}

impl SharedCase {
    /// Starts the tasks that keep locks busy, and waits until a lock has outlived its first lease.
    /// With `has_races`, some locks are also renewed just as they expire.
    pub(super) async fn populate(self: &Arc<Self>, has_races: bool) -> Result<Proved, Stop> {
        let (lease, clients) = (self.lock.lease, self.roles.clients);
        // The service first sees only long leases, so each short one moves its next expiry forward.
        self.add_locks().await;
        sleep(lease / 10).await;
        self.start_walks();
        // A worker with few clients needs them for its other parts.
        let pinned = self
            .pinned_workers()
            .into_iter()
            .filter(|_| clients > 2 * RENEWED);
        let holders: Vec<usize> = pinned.chain([HOLDER, HOLDER]).collect();
        let count = holders.len() * RENEWED as usize;
        for (nth, holder) in holders.iter().cycle().take(count).enumerate() {
            let offset = lease.mul_f64(nth as f64 / (3 * count) as f64);
            if self.lock.facts.self_renewing && nth >= holders.len() {
                self.spawn_load(self.clone().keep_in_first_lease(*holder, offset));
                continue;
            }
            // Some libraries cannot renew during a write, so half of their locks have none.
            let is_spared = self.cluster.foreign_worker && nth >= holders.len();
            let writes_slowly = self.lock.stops_before_write && !is_spared;
            self.spawn(self.clone().keep_renewing(*holder, offset, writes_slowly));
        }
        if has_races && renews_on_request(&self.lock) && clients > 4 * LATE {
            for offset in [Duration::ZERO, lease / 2] {
                self.spawn_load(self.clone().renew_late(offset));
            }
        }
        if self.can_queue() {
            self.queue_waiters().await;
        }
        let age = if self.lock.renews {
            lease
        } else {
            Duration::ZERO
        };
        let old_holds = move |driver: &mut Driver| {
            let grants = driver.state.grants.iter();
            let count = grants
                .filter(|g| g.is_held() && g.granted + age < now())
                .count();
            (count > 0 && has_renewed_lock(driver)).then_some(count)
        };
        // The next action releases some of these, so that the first fault meets released locks too.
        tokio::join!(sleep(age + lease / 4), self.add_locks());
        match timeout(self.servers.recovery, self.remote.until(old_holds)).await {
            Ok(count) => Ok(Proved(ProofKind::Time, format!("{count} locks were held"))),
            Err(_) => Err(Stop::Missing(
                "no client could keep and renew a lock before the first fault".into(),
            )),
        }
    }

    /// Holds one lock after another, while rivals try it through each server in turn. During the
    /// last audit, they try it only if the service has taken it away.
    async fn keep_renewing(self: Arc<Self>, holder: usize, offset: Duration, writes_slowly: bool) {
        sleep(offset).await;
        let mut turn = holder;
        while self
            .settled
            .run_until_cancelled(self.until_noisy())
            .await
            .is_some()
        {
            if let Some(held) = self.take(holder, "renewed", Lease::Ordinary).await.held() {
                self.remote.write(&held).await;
                if writes_slowly {
                    self.remote.begin_slow_write(&held).await;
                }
                while self.remote.is_held(&held).await {
                    sleep(self.lock.lease / 3).await;
                    turn += 1;
                    let rival = self.rival_of(holder, turn);
                    let is_due =
                        !self.locks.lock().has_few_tries || turn.is_multiple_of(TRY_INTERVAL);
                    if self.remote.is_lost_early(&held).await {
                        self.probe(rival, &held).await;
                    } else if is_due && !self.settled.is_cancelled() {
                        let (shared, held) = (self.clone(), held.clone());
                        self.spawn(async move { drop(shared.probe(rival, &held).await) });
                    }
                }
                self.remote.finish_slow_write(&held).await;
                self.remote.release(&held).await;
            }
            sleep(self.lock.lease / 2).await;
        }
    }

    fn rival_of(&self, holder: usize, turn: usize) -> usize {
        let mut rivals = self.served_workers();
        rivals.retain(|rival| *rival != holder);
        rivals.get(turn % rivals.len().max(1)).map_or(RIVAL, |r| *r)
    }

    /// Holds one lock after another for less than a lease, while rivals try it. If a library renews
    /// by itself, the history proves only the first lease of a grant.
    async fn keep_in_first_lease(self: Arc<Self>, holder: usize, offset: Duration) {
        const TRIES: usize = 4;
        sleep(offset).await;
        loop {
            self.until_noisy().await;
            let is_wanted = !self.locks.lock().has_few_tries;
            if is_wanted
                && let Some(held) = self.take(holder, "brief", Lease::Ordinary).await.held()
            {
                for turn in 0..TRIES {
                    sleep(self.lock.lease / 6).await;
                    if self.remote.is_held(&held).await {
                        self.probe(self.rival_of(holder, turn), &held).await;
                    }
                }
                self.remote.release(&held).await;
            }
            sleep(self.lock.lease / 10).await;
        }
    }

    /// Has a rival try a held lock. If it gets the lock too early, it writes to the store, and then
    /// the old holder does. The store's response shows whether tokens protect the data.
    pub(super) async fn probe(&self, rival: usize, held: &Held) -> Attempt {
        let attempt = self.try_lock(rival, &held.key, Lease::Ordinary).await;
        if let Attempt::Granted(second) = &attempt {
            let is_early = self.remote.is_held(held).await || self.remote.is_lost_early(held).await;
            // A late write after an ordinary expiry would say nothing about the service.
            if !is_early {
                self.remote.finish_slow_write(held).await;
            }
            self.remote.write(second).await;
            if is_early && !self.remote.finish_slow_write(held).await {
                self.remote.write(held).await;
            }
            self.remote.release(held).await;
            self.remote.release(second).await;
        }
        attempt
    }

    /// Renews one batch of locks after another just as they expire. A service notices an expiry
    /// with some lag, so the renewals are spread over a period that adapts to where it does.
    async fn renew_late(self: Arc<Self>, offset: Duration) {
        let mut spread = FIRST_SPREAD;
        sleep(offset).await;
        while !self.locks.lock().is_audited {
            let delay = |nth: u32| spread * nth / LATE + (spread / LATE).mul_f64(rand::random());
            let batch = (0..LATE).map(|nth| self.renew_one_late(delay(nth), nth + 1 == LATE));
            let results: Vec<bool> = join_all(batch).await.into_iter().flatten().collect();
            let renewed = results.iter().filter(|is_renewed| **is_renewed).count();
            if renewed == 0 {
                spread = (spread / 2).max(FIRST_SPREAD / 8);
            } else if renewed == results.len() {
                spread = (spread * 3).min(self.lock.lease / 2);
            }
            sleep(self.lock.lease / 10).await;
        }
    }

    /// Renews a lock `delay` after its lease, and returns whether that succeeded. If so, a rival
    /// must be refused. If not, `takes_over` tests that the late release spares a rival's lock.
    async fn renew_one_late(&self, delay: Duration, takes_over: bool) -> Option<bool> {
        let held = self.take(RIVAL, "late", Lease::Ordinary).await.held()?;
        let Held { actor, key } = held.clone();
        let lease = self
            .remote
            .with(move |driver| driver.state.grant(actor, &key)?.ttl);
        sleep(lease.await.unwrap_or_default().min(self.lock.lease) + delay).await;
        let is_renewed = self.remote.renew(&held, self.lock.ttl).await;
        let mut second = None;
        if is_renewed || takes_over {
            second = self
                .try_lock(HOLDER, &held.key, Lease::Ordinary)
                .await
                .held();
        }
        for grant in [Some(held), second].iter().flatten() {
            self.remote.release(grant).await;
        }
        Some(is_renewed)
    }

    pub(super) async fn until_noisy(&self) {
        while self.locks.lock().is_quiet {
            sleep(self.lock.lease / 10).await;
        }
    }

    fn can_queue(&self) -> bool {
        self.lock.facts.fifo && !self.lock.cannot_wait && self.roles.clients > 2 * LATE
    }

    /// Has the doomed holder of `first` take further locks. A client waits for each, and keeps it
    /// for the audit.
    async fn queue_heirs(self: &Arc<Self>, first: &Held) {
        const HEIRS: usize = 3;
        for _ in 0..HEIRS {
            let (shared, key) = (self.clone(), self.new_key("inherited"));
            if self
                .take_beside(Some(first), first.actor.worker(), &key)
                .await
                .is_none()
            {
                return;
            }
            self.spawn(async move {
                let ttl = shared.roles.ttl(KEEPER, Lease::Long);
                let choose = move |driver: &Driver, key: &str| driver.free_client(KEEPER, key, ttl);
                let attempt = shared
                    .remote
                    .acquire(choose, &key, shared.longest_wait())
                    .await;
                shared.locks.lock().held.extend(attempt.held());
            });
        }
    }

    /// Has two clients wait for a lock that is released only in the last audit.
    async fn queue_waiters(self: &Arc<Self>) {
        const WAITERS: usize = 2;
        let Some(held) = self.take(HOLDER, "awaited", Lease::Ordinary).await.held() else {
            return;
        };
        for _ in 0..WAITERS {
            self.spawn(self.clone().wait_for(held.key.clone()));
        }
        let mut locks = self.locks.lock();
        (locks.awaited, locks.waiters) = (Some(held), WAITERS);
    }

    /// How long a waiter's acquire waits. A forgotten waiter shows only when its wait ends.
    pub(super) fn longest_wait(&self) -> Duration {
        self.lock.expiry() * 8
    }

    async fn wait_for(self: Arc<Self>, key: Arc<str>) {
        let ttl = self.lock.ttl;
        loop {
            let choose = move |driver: &Driver, key: &str| driver.free_client(RIVAL, key, ttl);
            let attempt = self.remote.acquire(choose, &key, self.longest_wait()).await;
            if let Some(held) = attempt.held() {
                self.remote.write(&held).await;
                sleep(self.lock.lease / 20).await;
                self.remote.release(&held).await;
                self.locks.lock().waiters -= 1;
                return;
            }
            sleep(self.lock.lease / 4).await;
        }
    }

    /// Releases the locks that the previous call left to be released, and takes new ones. It does
    /// not wait for clients that a fault blocks.
    pub(super) async fn add_locks(self: &Arc<Self>) -> Proved {
        if self.faults.lock().is_unavailable {
            return already("the service granted no locks at that time");
        }
        let (sender, mut done) = tokio::sync::mpsc::channel::<()>(1);
        // Clients start at different servers, so several of them rarely all meet the faulted one.
        for is_kept in [true, false, false, false] {
            let (shared, sender) = (self.clone(), sender.clone());
            self.spawn(async move {
                shared.add_lock(is_kept).await;
                drop(sender);
            });
        }
        drop(sender);
        let is_healthy = self.faults.lock().active.is_empty();
        let patience = if is_healthy {
            self.lock.timeout()
        } else {
            self.lock.lease / 4
        };
        let _ = timeout(patience, done.recv()).await;
        let locks = self.locks.lock();
        let (held, released) = (
            locks.held.len() + locks.to_release.len(),
            locks.released.len(),
        );
        Proved(
            ProofKind::Response,
            format!("{held} were held, and {released} released"),
        )
    }

    async fn add_lock(&self, is_kept: bool) {
        let previous = self.locks.lock().to_release.pop_if(|_| !is_kept);
        if let Some(held) = previous
            && self.remote.release(&held).await
        {
            self.locks.lock().released.push(held.key);
        }
        let state = if is_kept { "held" } else { "released" };
        let Some(held) = self.take(KEEPER, state, Lease::Long).await.held() else {
            return;
        };
        self.remote.write(&held).await;
        if !is_kept {
            return self.locks.lock().to_release.insert(0, held);
        }
        self.locks.lock().held.push(held);
        // A counter that goes back shows only on a free lock that had one of the last tokens.
        if let Some(brief) = self.take(KEEPER, "released", Lease::Long).await.held()
            && self.remote.release(&brief).await
        {
            self.locks.lock().released.push(brief.key);
        }
    }

    /// Has `worker` take a lock before it is killed. Others take locks to release at a later fault.
    pub(super) async fn take_doomed_locks(self: &Arc<Self>, worker: usize) {
        let take = async {
            if let Some(held) = self.take(worker, "dead", Lease::Ordinary).await.held() {
                self.locks.lock().abandoned.push(held.key.clone());
                if worker == self.roles.doomed(0) && self.can_queue() && !self.locks.lock().is_quiet
                {
                    self.queue_heirs(&held).await;
                }
            }
        };
        let mut others = self.served_workers();
        let is_wanted = {
            let locks = self.locks.lock();
            !locks.is_quiet && !locks.is_audited && locks.leaving.is_empty()
        };
        others.retain(|_| is_wanted && self.roles.clients > 4 * LATE);
        let take_others = join_all(others.into_iter().map(async |worker| {
            let held = self.take(worker, "leaving", Lease::Ordinary).await.held();
            self.locks.lock().leaving.extend(held);
        }));
        let _ = timeout(self.lock.lease, async { tokio::join!(take, take_others) }).await;
    }

    /// Starts `count` acquires through each server, a few milliseconds apart.
    pub(super) fn launch_acquires(self: &Arc<Self>, count: u32) {
        const SPACING: Duration = Duration::from_millis(15);
        let mut workers = self.pinned_workers();
        if !self.serves_anywhere() {
            workers.push(KEEPER);
        }
        // A worker with one client needs it for the evidence that its server serves.
        workers.retain(|_| self.roles.clients > 2 * RENEWED);
        for (worker, nth) in workers.iter().flat_map(|w| (0..count).map(|nth| (*w, nth))) {
            let shared = self.clone();
            self.spawn(async move {
                sleep(SPACING * nth).await;
                if let Some(held) = shared.take(worker, "inflight", Lease::Long).await.held() {
                    shared.locks.lock().held.push(held);
                }
            });
        }
    }

    /// Starts to release `Locks::leaving`. If a release gets a response, its lock must become free.
    pub(super) fn launch_releases(self: &Arc<Self>) {
        for held in std::mem::take(&mut self.locks.lock().leaving) {
            let shared = self.clone();
            self.spawn(async move { shared.abandon(held).await });
        }
    }

    pub(super) async fn abandon(&self, held: Held) {
        self.remote.release(&held).await;
        if self.remote.has_answered_release(&held).await {
            self.locks.lock().abandoned.push(held.key);
        }
    }
}
