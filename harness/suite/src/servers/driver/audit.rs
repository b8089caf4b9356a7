//! Audits the locks of a server case after its faults. A held lock must be refused, a released one
//! must be granted with a higher token, and a dead holder's lock must expire. The audit only makes
//! those requests, and the checks then decide from the history.
//!
//! A follower's damaged state shows only when it leads, so each faulted server is made the leader.

use std::mem::take;
use std::sync::Arc;

use fencepost_history::FaultName;
use fencepost_nemesis::presets;
use fencepost_reports::suite::ProofKind;
use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt, stream};
use tokio::time::{sleep, timeout};

use super::clients::{Attempt, Held};
use super::roles::{Lease, renews_on_request};
use super::shared::SharedCase;
use super::{faults, injection, locks, monitor, probes, recovery};
use crate::lock::SLACK;
use crate::servers::cases::{Role, ServerFault};
use crate::workers::now;
use crate::workers::proof::{Proved, Stop, already};

/// How often a server is given the chance to become the leader.
const ELECTIONS: usize = 4;

/// Through which servers an audit tries each lock.
#[derive(Clone, Copy)]
pub(super) enum Through {
    /// Each of them, because a server may answer from its own state.
    EveryServer,
    /// Only the leader. That is enough if each server has been asked, and the leader has changed.
    Leader,
}

impl Through {
    /// The workers that try a lock, unless the worker `holder` has it.
    fn rivals(self, case: &SharedCase, holder: Option<usize>) -> Vec<usize> {
        let mut rivals = case.served_workers();
        rivals.retain(|rival| Some(*rival) != holder);

        if matches!(self, Through::Leader) && case.servers.has_leader {
            let leader = case.faults.lock().leader;
            rivals.sort_by_key(|rival| case.roles.node_of(*rival) != leader);
            rivals.truncate(1);
        }
        rivals
    }
}

/// Checks every lock under the current leader.
pub(super) async fn audit(case: &Arc<SharedCase>, through: Through) -> Result<Proved, Stop> {
    case.locks.lock().has_audit_begun = true;
    monitor::find_leader(case).await;

    let freed = audit_free(case, through).await;
    // A stuck lock must not hide a second holder, so the held locks are tried in either case.
    let mut refusals = audit_held(case, through).await;
    let freed = freed?;

    // A lock that ends with its connection may not have survived the faults.
    if refusals == 0 {
        locks::add_locks(case).await;
        refusals = audit_held(case, through).await;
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
async fn audit_free(case: &SharedCase, through: Through) -> Result<usize, Stop> {
    let freed = audit_released(case).await?;

    let abandoned = {
        let locks = case.locks.lock();
        [&locks.abandoned[..], &locks.of_visitor[..]].concat()
    };
    let comparisons = abandoned
        .iter()
        .map(|key| compare_servers(case, key, through));
    try_join_all(comparisons).await?;

    case.locks.lock().is_quiet = false;
    Ok(freed)
}

/// Acquires each released lock again. The newest comes first, because every grant brings a
/// token counter that was reset closer to its old value.
async fn audit_released(case: &SharedCase) -> Result<usize, Stop> {
    let keys = take(&mut case.locks.lock().released);
    let tries = keys
        .into_iter()
        .rev()
        .zip(case.served_workers().into_iter().cycle());
    let retake_one = |(key, worker): (Arc<str>, usize)| async move {
        let is_free = probes::retake(case, worker, &key).await;
        is_free.map(|is_free| is_free.then_some(key))
    };
    let results: Vec<_> = stream::iter(tries)
        .map(retake_one)
        .buffered(probes::at_once(case))
        .collect()
        .await;

    let free = results.iter().rev().flatten().flatten().cloned();
    case.locks.lock().released.splice(..0, free);
    results
        .into_iter()
        .try_fold(0, |count, result| result.map(|_| count + 1))
}

/// Tries a possibly expired lock through each server. If one grants it, all must. This cannot
/// wait for the last audit, because a server that has missed an expiry may catch up once it
/// leads.
async fn compare_servers(case: &SharedCase, key: &Arc<str>, through: Through) -> Result<(), Stop> {
    if !case.serves_anywhere() || case.lock.refusal.is_none() {
        return Ok(());
    }

    let mut refused = Vec::new();
    let mut is_free = false;
    for worker in through.rivals(case, None) {
        let attempt = case.try_lock(worker, key, Lease::Ordinary);
        match timeout(probes::refusal_limit(case), attempt).await {
            Ok(Attempt::Granted(held)) => is_free = case.clients.release(&held).await,
            _ => refused.push(worker),
        }
    }

    for worker in refused.into_iter().filter(|_| is_free) {
        probes::retake(case, worker, key).await?;
    }
    Ok(())
}

/// Has rivals try every held lock, and counts the refusals while the lock was provably held.
pub(super) async fn audit_held(case: &SharedCase, through: Through) -> usize {
    let locks = {
        let locks = case.locks.lock();
        [&locks.held[..], &locks.to_release[..]].concat()
    };

    let each = stream::iter(locks).map(|held| audit_one(case, held, through));
    let counts: Vec<usize> = each.buffer_unordered(probes::at_once(case)).collect().await;
    counts.into_iter().sum()
}

/// Has rivals try the oldest held lock. A damaged snapshot loses only old grants, and if they
/// were tried only in the audit, the finding would name the last crash point of its case.
pub(super) async fn audit_oldest(case: &SharedCase) {
    let oldest = case.locks.lock().held.first().cloned();
    if let Some(held) = oldest {
        audit_one(case, held, Through::EveryServer).await;
    }
}

async fn audit_one(case: &SharedCase, held: Held, through: Through) -> usize {
    let rivals = through.rivals(case, Some(held.actor.worker()));
    if !case.clients.is_held(&held) {
        return 0;
    }

    let patience = probes::refusal_limit(case);
    // A client whose try blocks has been refused if it is still waiting.
    let try_blocks = case.lock.refusal.is_none();
    let probes = rivals
        .iter()
        .map(|rival| timeout(patience, probes::probe(case, *rival, &held)));
    let is_refusal = |probe: &Result<Attempt, _>| match probe {
        Ok(attempt) => matches!(attempt, Attempt::Refused),
        Err(_) => try_blocks,
    };
    let refusals = join_all(probes)
        .await
        .into_iter()
        .filter(is_refusal)
        .count();
    if !case.clients.is_held(&held) {
        return 0;
    }

    // The rivals are also refused if the service has the lock under another owner.
    // During a fault, the holder may be waiting for a server that is out.
    let is_whole = case.faults.lock().active.is_empty();
    if is_whole && renews_on_request(&case.lock) && case.clients.is_far_from_renewal(&held) {
        let ttl = case.roles.ttl(held.actor.worker(), Lease::Long);
        let _ = timeout(3 * case.lock.timeout(), case.clients.renew(&held, ttl)).await;
    }
    refusals
}

pub(super) async fn audit_other_leaders(case: &Arc<SharedCase>) -> Result<Proved, Stop> {
    let mut nodes = case.servers.replicas.clone();
    {
        let faults = case.faults.lock();
        nodes.retain(|node| {
            faults.ever_hit.contains(node) && faults.leader != Some(*node) && !faults.is_down(*node)
        });
    }
    if !case.servers.has_leader || nodes.is_empty() {
        return Ok(already("no other faulted server could lead"));
    }

    let mut audited = Vec::new();
    for node in nodes {
        if make_leader(case, node).await? {
            audit(case, Through::Leader).await?;
            audited.push(node);
        } else {
            let note = "A faulted server could not be made the leader, so damage to its state may have gone unseen. A `transfer` hook can choose the leader.";
            case.clients.note(note.into());
        }
    }

    if audited.is_empty() {
        return Ok(already("none of them could be made the leader"));
    }
    Ok(Proved(
        ProofKind::Probe,
        format!("they did under {}", case.named(&audited)),
    ))
}

/// Tries to make `node` the leader and lets all servers recover. Returns whether `node` leads.
pub(super) async fn make_leader(case: &Arc<SharedCase>, node: usize) -> Result<bool, Stop> {
    let servers = &case.servers;
    let can_partition = servers.allows(ServerFault::CutLink) && servers.failover.is_some();
    // An unreliable server may be unable to lead, and each attempt then takes long.
    let is_unreliable = case.faults.lock().is_unreliable(node);
    let elections = if is_unreliable { 2 } else { ELECTIONS };

    for attempt in 0..elections {
        if case.faults.lock().is_down(node) {
            return Ok(false);
        }

        match monitor::await_leader(case, servers.recovery).await {
            Some(leader) if leader == node => return Ok(true),
            // A hook may ignore which server it is asked for, so later attempts force an election
            // if they can.
            Some(_) if servers.can_transfer && (attempt == 0 || !can_partition) => {
                case.announce(&[node], "asked to lead");
                record_audit_fault(case, FaultName::Failover);
                let wait = servers.failover.unwrap_or_default() + SLACK;
                // The next round finds out who leads.
                let _ = faults::transfer_to(case, Some(node), wait).await;
            }
            Some(leader) if can_partition => force_election(case, leader, node).await?,
            _ => return Ok(false),
        }
        recovery::await_recovery(case).await?;
    }

    Ok(monitor::find_leader(case).await == Some(node))
}

fn record_audit_fault(case: &SharedCase, kind: FaultName) {
    let mut recorder = case.clients.recorder();
    let time = recorder.time();
    recorder.evidence.audit_faults.push((time, kind));
}

/// Lets the other followers miss a write, and then isolates the leader. Only a server that has
/// that write can win the election.
async fn force_election(case: &Arc<SharedCase>, leader: usize, node: usize) -> Result<(), Stop> {
    let mut followers = case.servers.replicas.clone();
    followers.retain(|follower| *follower != leader);
    followers.sort_by_key(|follower| *follower == node);
    let (lagging, current) = followers.split_at(followers.len() + 1 - case.servers.majority());

    case.announce(
        &[leader],
        &format!("being isolated, so that server {node} takes over"),
    );
    let cut = async |followers: &[usize]| {
        for follower in followers {
            injection::inject(case, presets::split_in_halves(), &[leader, *follower]).await?;
        }
        Ok::<(), Stop>(())
    };
    record_audit_fault(case, FaultName::Partition);
    cut(lagging).await?;

    let mut workers = case.served_workers();
    workers.retain(|w| case.roles.node_of(*w).is_none_or(|own| own == leader));
    let _ = recovery::await_grant(case, &workers, Lease::Ordinary, SLACK).await;

    cut(current).await?;
    faults::mark_active(case, (ServerFault::Isolate, Role::Leader), &[leader]);

    // A server that hangs can still forward requests. That shows only when a majority needs it.
    let limit = case.servers.recovery;
    if monitor::await_leader(case, recovery::failover_limit(case))
        .await
        .is_none()
        && case.servers.keeps_writes
        && !case.faults.lock().is_unreliable(node)
        && recovery::await_majority(case, limit).await.is_none()
    {
        let seconds = limit.as_secs();
        let what = format!(
            "and its peers granted no lock within {seconds} s after they had lost their leader"
        );
        return Err(recovery::give_up_on(case, node, what));
    }

    case.announce(&[leader], "no longer isolated");
    injection::undo_all(case).await?;
    case.faults.lock().end_all(now());
    Ok(())
}

/// Checks that the abandoned locks are free if this link of the chain has waited for their leases
/// to end. This cannot wait for the end of the chain, because the next leader may repeat an expiry
/// that this one has lost.
pub(super) async fn audit_outlasted(case: &SharedCase) -> Result<Proved, Stop> {
    let outlasted = {
        let mut locks = case.locks.lock();
        let outlasted = take(&mut locks.outlasted);
        locks.abandoned.retain(|key| !outlasted.contains(key));
        outlasted
    };

    let workers = case.steady_workers().into_iter().cycle();
    let retakes =
        (outlasted.iter().zip(workers)).map(|(key, worker)| probes::retake(case, worker, key));
    try_join_all(retakes).await?;

    let text = format!("{} of those locks were granted again", outlasted.len());
    Ok(Proved(ProofKind::Response, text))
}

/// Checks that the waiters are served and that dead holders' locks expire. It first stops the
/// load, because each error of the load would extend the time that the checks allow for an
/// expiry.
pub(super) async fn audit_expiry(case: &SharedCase) -> Result<Proved, Stop> {
    case.settled.cancel();
    let (dead, awaited) = {
        let mut locks = case.locks.lock();
        let dead = [take(&mut locks.abandoned), take(&mut locks.of_visitor)].concat();
        (dead, locks.awaited.take())
    };

    let waiters = async {
        if let Some(held) = &awaited {
            case.clients.release(held).await;
        }
        while case.locks.lock().waiters > 0 {
            sleep(case.lock.lease / 20).await;
        }
    };
    let waiters = timeout(
        locks::longest_wait(case) + probes::expiry_limit(case),
        waiters,
    );

    // A server that answers from its own state may be the only one that has kept a lock.
    let expiries = dead.iter().map(async |key| {
        for worker in case.steady_workers() {
            probes::retake(case, worker, key).await?;
        }
        Ok(())
    });

    let (served, expired) = tokio::join!(waiters, join_all(expiries));
    served.map_err(|_| Stop::Stuck("a waiter was not granted a released lock".into()))?;
    expired.into_iter().collect::<Result<(), Stop>>()?;

    // An expiry under the last leader must not have freed a lock that is held.
    audit_held(case, Through::Leader).await;
    let text = format!("{} of those locks were granted again", dead.len());
    Ok(Proved(ProofKind::Response, text))
}
