//! Audits the locks of a server case after its faults. A held lock must be refused, a released one
//! must be granted with a higher token, and a dead holder's lock must expire. The audit only makes
//! those requests, and the checks then decide from the history.
//!
//! A follower's damaged state shows only when it leads, so each faulted server is made the leader.

use std::sync::Arc;
use std::time::Duration;

use fencepost_reports::suite::ProofKind;
use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt, stream};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::remote::{Attempt, Held};
use super::roles::{Lease, renews_on_request};
use super::shared::SharedCase;
use crate::cases::{FAILOVER, FREED_FACTOR, Role, SLACK, ServerFault};
use crate::driver::core::{Driver, Proved, Stop, already};
use crate::driver::process::now;

/// The most locks that are checked at once.
const AT_ONCE: usize = 6;
/// How often a server is given the chance to become the leader.
const ELECTIONS: usize = 4;

impl SharedCase {
    /// Checks every lock under the current leader.
    pub(super) async fn audit(self: &Arc<Self>) -> Result<Proved, Stop> {
        self.locks.lock().is_audited = true;
        self.find_leader().await;
        let freed = self.audit_free().await;
        // A stuck lock must not hide a second holder, so the held locks are tried in either case.
        let mut refusals = self.audit_held().await;
        let freed = freed?;
        // A lock that ends with its connection may not have survived the faults.
        if refusals == 0 {
            self.add_locks().await;
            refusals = self.audit_held().await;
        }
        if refusals == 0 {
            return Err(Stop::Missing("no rival was refused a held lock".into()));
        }
        let text = format!(
            "{refusals} tries of held locks were refused, and {freed} released locks were granted"
        );
        Ok(Proved(ProofKind::Probe, text))
    }

    /// Checks the locks that nobody should hold, and returns how many released ones were granted.
    async fn audit_free(&self) -> Result<usize, Stop> {
        let freed = self.audit_released().await?;
        let abandoned = self.locks.lock().abandoned.clone();
        try_join_all(abandoned.iter().map(|key| self.compare_servers(key))).await?;
        self.locks.lock().is_quiet = false;
        Ok(freed)
    }

    pub(super) fn at_once(&self) -> usize {
        AT_ONCE.min(self.roles.clients as usize)
    }

    /// Acquires each released lock again. The newest comes first, because every grant brings a
    /// token counter that was reset closer to its old value.
    async fn audit_released(&self) -> Result<usize, Stop> {
        let keys = std::mem::take(&mut self.locks.lock().released);
        let tries = keys
            .into_iter()
            .rev()
            .zip(self.served_workers().into_iter().cycle());
        let retake = |(key, worker): (Arc<str>, usize)| async move {
            let is_free = self.retake(worker, &key).await;
            is_free.map(|is_free| is_free.then_some(key))
        };
        let results: Vec<_> = stream::iter(tries)
            .map(retake)
            .buffered(self.at_once())
            .collect()
            .await;
        let free = results.iter().rev().flatten().flatten().cloned();
        self.locks.lock().released.splice(..0, free);
        results
            .into_iter()
            .try_fold(0, |count, result| result.map(|_| count + 1))
    }

    /// Tries a possibly expired lock through each server. If one grants it, all must. This cannot
    /// wait for the last audit, because a server that has missed an expiry may catch up once it
    /// leads.
    async fn compare_servers(&self, key: &Arc<str>) -> Result<(), Stop> {
        if !self.serves_anywhere() || self.lock.refusal.is_none() {
            return Ok(());
        }
        let (mut refused, mut is_free) = (Vec::new(), false);
        for worker in self.served_workers() {
            match timeout(
                self.refusal_limit(),
                self.try_lock(worker, key, Lease::Ordinary),
            )
            .await
            {
                Ok(Attempt::Granted(held)) => is_free = self.remote.release(&held).await,
                _ => refused.push(worker),
            }
        }
        for worker in refused.into_iter().filter(|_| is_free) {
            self.retake(worker, key).await?;
        }
        Ok(())
    }

    /// Acquires and releases a lock that should be free, and returns whether it then provably is.
    /// It tries for long enough that the checks can call the lock stuck. An error starts that time
    /// again, because the acquire may have taken the lock.
    pub(super) async fn retake(&self, worker: usize, key: &Arc<str>) -> Result<bool, Stop> {
        let (began, patience, mut is_certain) = (now(), self.expiry_limit(), true);
        let mut end = began + patience;
        while now() < began + patience + self.servers.recovery {
            let (sent, is_last) = (now(), now() > end);
            let attempt = self.try_lock(worker, key, Lease::Ordinary);
            match timeout(patience + 3 * self.lock.timeout(), attempt).await {
                Ok(Attempt::Granted(held)) => {
                    return Ok(self.remote.release(&held).await && is_certain);
                }
                Ok(Attempt::Refused) if is_last => break,
                // Each acquire of the load that fails would restart the time that the checks allow.
                Ok(Attempt::Refused) => self.locks.lock().is_quiet = true,
                Ok(Attempt::Skipped) => {}
                Ok(Attempt::Failed) => (is_certain, end) = (false, now() + patience),
                Err(_) => break,
            }
            // The checks discount the time that slow responses take.
            sleep((self.lock.lease / 8).max(4 * sent.elapsed()).min(2 * SLACK)).await;
        }
        Err(Stop::Stuck(
            "a lock that nobody held could not be acquired".into(),
        ))
    }

    /// How long to wait for a lock to become free. It is longer than the check `freed-in-time`
    /// allows.
    fn expiry_limit(&self) -> Duration {
        self.lock.expiry() * FREED_FACTOR + self.lock.lease + 2 * SLACK
    }

    /// Has rivals try every held lock, and counts the refusals while the lock was provably held.
    pub(super) async fn audit_held(&self) -> usize {
        let locks = {
            let locks = self.locks.lock();
            [&locks.held[..], &locks.to_release[..]].concat()
        };
        let each = stream::iter(locks).map(|held| self.audit_one(held));
        let counts: Vec<usize> = each.buffer_unordered(self.at_once()).collect().await;
        counts.into_iter().sum()
    }

    /// Has rivals try the oldest held lock. A damaged snapshot loses only old grants, and if they
    /// were tried only in the audit, the finding would name the last crash point of its case.
    pub(super) async fn audit_oldest(&self) {
        let oldest = self.locks.lock().held.first().cloned();
        if let Some(held) = oldest {
            self.audit_one(held).await;
        }
    }

    /// How long to wait for the response to a try of a held lock.
    pub(super) fn refusal_limit(&self) -> Duration {
        match self.lock.refusal {
            Some(usual) => usual + self.lock.timeout(),
            None => self.lock.queueing() + SLACK,
        }
    }

    async fn audit_one(&self, held: Held) -> usize {
        let mut rivals = self.served_workers();
        rivals.retain(|rival| *rival != held.actor.worker());
        if !self.remote.is_held(&held).await {
            return 0;
        }
        // A client whose try blocks has been refused if it is still waiting.
        let (patience, blocks) = (self.refusal_limit(), self.lock.refusal.is_none());
        let probes = rivals
            .iter()
            .map(|rival| timeout(patience, self.probe(*rival, &held)));
        let is_refusal = |probe: &Result<Attempt, _>| match probe {
            Ok(attempt) => matches!(attempt, Attempt::Refused),
            Err(_) => blocks,
        };
        let refusals = join_all(probes)
            .await
            .into_iter()
            .filter(is_refusal)
            .count();
        if !self.remote.is_held(&held).await {
            return 0;
        }
        // The rivals are also refused if the service has the lock under another owner.
        // During a fault, the holder may be waiting for a server that is out.
        let is_whole = self.faults.lock().active.is_empty();
        if is_whole && renews_on_request(&self.lock) && self.remote.is_far_from_renewal(&held).await
        {
            let ttl = self.roles.ttl(held.actor.worker(), Lease::Long);
            let _ = timeout(3 * self.lock.timeout(), self.remote.renew(&held, ttl)).await;
        }
        refusals
    }

    pub(super) async fn audit_other_leaders(self: &Arc<Self>) -> Result<Proved, Stop> {
        let (mut nodes, mut audited) = (self.servers.replicas.clone(), Vec::new());
        {
            let faults = self.faults.lock();
            nodes.retain(|node| {
                faults.ever_hit.contains(node)
                    && faults.leader != Some(*node)
                    && !faults.is_down(*node)
            });
        }
        if !self.servers.has_leader || nodes.is_empty() {
            return Ok(already("no other faulted server could lead"));
        }
        for node in nodes {
            if self.make_leader(node).await? {
                self.audit().await?;
                audited.push(node);
            } else {
                let note = "A faulted server could not be made the leader, so damage to its state may have gone unseen. A `transfer` hook can choose the leader.";
                self.note(note.into()).await;
            }
        }
        if audited.is_empty() {
            return Ok(already("none of them could be made the leader"));
        }
        Ok(Proved(
            ProofKind::Probe,
            format!("they did under {}", self.named(&audited)),
        ))
    }

    /// Tries to make `node` the leader and lets all servers recover. Returns whether `node` leads.
    async fn make_leader(self: &Arc<Self>, node: usize) -> Result<bool, Stop> {
        let servers = &self.servers;
        let can_partition = servers.allows(ServerFault::CutLink) && servers.failover.is_some();
        for attempt in 0..ELECTIONS {
            match self.await_leader(servers.recovery).await {
                Some(leader) if leader == node => return Ok(true),
                // A hook may ignore which server it is asked for, so the other way gets its turn.
                Some(_) if servers.can_transfer && (attempt == 0 || !can_partition) => {
                    self.announce(&[node], "asked to lead");
                    self.record_audit_fault(FAILOVER).await;
                    let wait = servers.failover.unwrap_or_default() + SLACK;
                    // The next round finds out who leads.
                    let _ = self.transfer_to(Some(node), wait).await;
                }
                Some(leader) if can_partition => self.force_election(leader, node).await?,
                _ => return Ok(false),
            }
            self.await_recovery().await?;
        }
        Ok(self.find_leader().await == Some(node))
    }

    async fn record_audit_fault(&self, kind: &'static str) {
        let record = move |driver: &mut Driver| {
            let time = driver.state.time(now());
            driver.evidence.audit_faults.push((time, kind.into()));
        };
        self.remote.with(record).await;
    }

    /// Lets the other followers miss a write, and then isolates the leader. Only a server that has
    /// that write can win the election.
    async fn force_election(self: &Arc<Self>, leader: usize, node: usize) -> Result<(), Stop> {
        let mut followers = self.servers.replicas.clone();
        followers.retain(|follower| *follower != leader);
        followers.sort_by_key(|follower| *follower == node);
        let (lagging, current) = followers.split_at(followers.len() + 1 - self.servers.majority());
        self.announce(
            &[leader],
            &format!("being isolated, so that server {node} takes over"),
        );
        let cut = async |followers: &[usize]| {
            for follower in followers {
                self.inject(
                    ("partition", json!({"shape": "halves"})),
                    &[leader, *follower],
                )
                .await?;
            }
            Ok::<(), Stop>(())
        };
        self.record_audit_fault(ServerFault::Isolate.kind()).await;
        cut(lagging).await?;
        let mut workers = self.served_workers();
        workers.retain(|w| self.roles.node_of(*w).is_none_or(|own| own == leader));
        let _ = self.await_grant(&workers, Lease::Ordinary, SLACK).await;
        cut(current).await?;
        self.mark_active((ServerFault::Isolate, Role::Leader), &[leader]);
        // A server that hangs can still forward requests. That shows only when a majority needs it.
        let limit = self.servers.recovery;
        if self.await_leader(self.failover_limit()).await.is_none()
            && self.servers.keeps_writes
            && self.await_majority(limit).await.is_none()
        {
            let seconds = limit.as_secs();
            let what = format!(
                "and its peers granted no lock within {seconds} s after they had lost their leader"
            );
            return Err(self.give_up_on(node, what).await);
        }
        self.announce(&[leader], "no longer isolated");
        self.undo_all().await?;
        self.faults.lock().end_all(now());
        Ok(())
    }

    /// Checks that the waiters are served and that dead holders' locks expire. It first stops the
    /// load, because each error of the load would extend the time that the checks allow for an
    /// expiry.
    pub(super) async fn audit_expiry(&self) -> Result<Proved, Stop> {
        self.settled.cancel();
        let (dead, awaited) = {
            let mut locks = self.locks.lock();
            (std::mem::take(&mut locks.abandoned), locks.awaited.take())
        };
        let waiters = async {
            if let Some(held) = &awaited {
                self.remote.release(held).await;
            }
            while self.locks.lock().waiters > 0 {
                sleep(self.lock.lease / 20).await;
            }
        };
        let waiters = timeout(self.longest_wait() + self.expiry_limit(), waiters);
        // A server that answers from its own state may be the only one that has kept a lock.
        let expiries = dead.iter().map(async |key| {
            for worker in self.steady_workers() {
                self.retake(worker, key).await?;
            }
            Ok(())
        });
        let (served, expired) = tokio::join!(waiters, join_all(expiries));
        served.map_err(|_| Stop::Stuck("a waiter was not granted a released lock".into()))?;
        expired.into_iter().collect::<Result<(), Stop>>()?;
        // An expiry under the last leader must not have freed a lock that is held.
        self.audit_held().await;
        let text = format!("{} of those locks were granted again", dead.len());
        Ok(Proved(ProofKind::Response, text))
    }
}
