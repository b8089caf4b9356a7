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
//! | `last` | A grant races with the end of its session. |

use std::sync::Arc;
use std::time::Duration;

use fencepost_reports::suite::ProofKind;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::clients::{Caller, Held};
use super::roles::{HOLDER, KEEPER, Lease, RIVAL, renews_on_request};
use super::shared::{Locks, SharedCase};
use super::{probes, shared, walks, writers};
use crate::servers::cases::{ServerAction, ServerStep};
use crate::workers::now;
use crate::workers::proof::{Proved, Stop, already};
use crate::workers::recorder::Grants;

/// How many locks each holder renews. They are at different points of their leases, so that one
/// fault tries a race several times.
const RENEWED: u32 = 2;
/// While `Locks::has_few_tries` is set, only one in this many tries is made. The number shares no
/// factor with the number of rivals, so each of them still gets its turn.
const TRY_INTERVAL: usize = 7;
/// How many locks of one batch are renewed just as they expire.
const LATE: u32 = 6;
/// The period over which the renewals of the first batch are spread.
const FIRST_SPREAD: Duration = Duration::from_millis(240);

/// Counts the locks that have been held for longer than `age`. Returns `None` until there is one,
/// and until a renewal has extended a lease, if the lock reports its renewals.
fn count_old_holds(case: &SharedCase, grants: &Grants, age: Duration) -> Option<usize> {
    let held = grants.iter().filter(|grant| grant.is_held());
    let count = (held.clone())
        .filter(|grant| grant.granted + age < now())
        .count();

    let has_renewed = held.clone().any(|grant| {
        let first_expiry = grant.granted + grant.ttl.unwrap_or_default();
        (grant.earliest_expiry).is_none_or(|expiry| expiry > first_expiry)
    });
    (count > 0 && (has_renewed || !renews_on_request(&case.lock))).then_some(count)
}

/// Starts the tasks that keep locks busy, and waits until a lock has outlived its first lease.
/// `remaining` has the actions that follow.
pub(super) async fn populate(
    case: &Arc<SharedCase>,
    remaining: &[ServerAction],
) -> Result<Proved, Stop> {
    begin_link(case, remaining);

    let (lease, clients) = (case.lock.lease, case.roles.clients);
    // The service first sees only long leases, so each short one moves its next expiry forward.
    add_locks(case).await;
    sleep(lease / 10).await;
    walks::start_walks(case);

    // A worker with few clients needs them for its other parts.
    let pinned = case
        .pinned_workers()
        .into_iter()
        .filter(|_| clients > 2 * RENEWED);
    let holders: Vec<usize> = pinned.chain([HOLDER, HOLDER]).collect();
    let count = holders.len() * RENEWED as usize;
    for (nth, holder) in holders.iter().cycle().take(count).enumerate() {
        let offset = lease.mul_f64(nth as f64 / (3 * count) as f64);
        if case.lock.facts.self_renewing && nth >= holders.len() {
            case.spawn_load(keep_in_first_lease(case.clone(), *holder, offset));
            continue;
        }

        // Some libraries cannot renew during a write, so half of their locks have none.
        let is_spared = case.cluster.foreign_worker && nth >= holders.len();
        let writes_slowly = case.lock.stops_before_write && !is_spared;
        case.locks.lock().idle_renewers += 1;
        case.spawn(keep_renewing(case.clone(), *holder, offset, writes_slowly));
    }

    if renews_on_request(&case.lock) && clients > 4 * LATE {
        for offset in [Duration::ZERO, lease / 2] {
            case.spawn_load(renew_late(case.clone(), offset));
        }
    }
    if can_queue(case) {
        queue_waiters(case).await;
    }

    // The tries at crash points go on for several leases, so their locks age without a wait.
    let first_step = remaining
        .iter()
        .find(|action| matches!(action, ServerAction::Step(_)));
    if matches!(first_step, Some(ServerAction::Step(ServerStep::At(..)))) {
        tokio::join!(sleep(lease / 4), until_renewing(case));
        return Ok(add_locks(case).await);
    }

    let age = if case.lock.renews {
        lease
    } else {
        Duration::ZERO
    };
    // The next action releases some of these, so that the first fault meets released locks too.
    tokio::join!(sleep(age + lease / 4), add_locks(case));

    let old_holds = (case.clients).until(|recorder| count_old_holds(case, &recorder.grants, age));
    match timeout(case.servers.recovery, old_holds).await {
        Ok(count) => Ok(Proved(ProofKind::Time, format!("{count} locks were held"))),
        Err(_) => Err(Stop::Missing(
            "no client could keep and renew a lock before the first fault".into(),
        )),
    }
}

/// Sets the load up for the link that begins with the actions `remaining`.
fn begin_link(case: &SharedCase, remaining: &[ServerAction]) {
    let link = ServerAction::rest_of_link(remaining);
    let mut locks = case.locks.lock();

    locks.has_races = ServerAction::has_races(link);
    locks.has_heirs = false;
    locks.has_audit_begun = false;
    locks.is_quiet = false;
}

/// Prepares the next link of a chain, whose actions are `remaining`. Only a few of the audited
/// locks stay, because each held lock occupies a client, and every later audit would try them all.
pub(super) async fn start_over(case: &Arc<SharedCase>, remaining: &[ServerAction]) {
    const KEPT: usize = 2;

    let surplus = {
        let mut locks = case.locks.lock();
        let oldest = locks.released.len().saturating_sub(KEPT);
        locks.released.drain(..oldest);
        let kept = locks.held.len().min(KEPT);
        locks.held.split_off(kept)
    };
    join_all(surplus.iter().map(|held| case.clients.release(held))).await;
    case.clients.recorder().grants.retain_owing_release();
    case.faults.lock().ever_hit.clear();

    begin_link(case, remaining);
    tokio::join!(add_locks(case), until_renewing(case));
}

/// Gives each task that renews a lock the time to take a new one, if a fault has ended its last
/// hold.
async fn until_renewing(case: &SharedCase) {
    let end = now() + case.lock.lease / 4;
    while case.locks.lock().idle_renewers > 0 && now() < end {
        case.transition.notify_waiters();
        sleep(case.lock.lease / 20).await;
    }
}

/// Holds one lock after another, while rivals try it through each server in turn. During the
/// last audit, they try it only if the service has taken it away.
async fn keep_renewing(
    case: Arc<SharedCase>,
    holder: usize,
    offset: Duration,
    writes_slowly: bool,
) {
    sleep(offset).await;

    let mut turn = holder;
    while case
        .settled
        .run_until_cancelled(shared::until_load_allowed(&case))
        .await
        .is_some()
    {
        if let Some(held) = case.take(holder, "renewed", Lease::Ordinary).await.held() {
            case.locks.lock().idle_renewers -= 1;
            case.clients.write(&held).await;
            if writes_slowly {
                case.clients.begin_slow_write(&held);
            }

            while case.clients.is_held(&held) {
                sleep(case.lock.lease / 3).await;
                turn += 1;
                let rival = rival_of(&case, holder, turn);
                let is_due = !case.locks.lock().has_few_tries || turn.is_multiple_of(TRY_INTERVAL);
                if case.clients.is_lost_early(&held) {
                    probes::probe(&case, rival, &held).await;
                } else if is_due && !case.settled.is_cancelled() {
                    let (shared, held) = (case.clone(), held.clone());
                    case.spawn(async move { drop(probes::probe(&shared, rival, &held).await) });
                }
            }

            case.locks.lock().idle_renewers += 1;
            case.clients.finish_slow_write(&held).await;
            case.clients.release(&held).await;
        }

        let _ = timeout(case.lock.lease / 2, case.transition.notified()).await;
    }
}

fn rival_of(case: &SharedCase, holder: usize, turn: usize) -> usize {
    let mut rivals = case.served_workers();
    rivals.retain(|rival| *rival != holder);
    rivals.get(turn % rivals.len().max(1)).map_or(RIVAL, |r| *r)
}

/// Holds one lock after another for less than a lease, while rivals try it. If a library renews
/// by itself, the history proves only the first lease of a grant.
async fn keep_in_first_lease(case: Arc<SharedCase>, holder: usize, offset: Duration) {
    const TRIES: usize = 4;

    sleep(offset).await;
    loop {
        shared::until_load_allowed(&case).await;
        let is_wanted = !case.locks.lock().has_few_tries;
        if is_wanted && let Some(held) = case.take(holder, "brief", Lease::Ordinary).await.held() {
            for turn in 0..TRIES {
                sleep(case.lock.lease / 6).await;
                if case.clients.is_held(&held) {
                    probes::probe(&case, rival_of(&case, holder, turn), &held).await;
                }
            }
            case.clients.release(&held).await;
        }
        sleep(case.lock.lease / 10).await;
    }
}

/// Renews one batch of locks after another just as they expire. A service notices an expiry
/// with some lag, so the renewals are spread over a period that adapts to where it does.
async fn renew_late(case: Arc<SharedCase>, offset: Duration) {
    let mut spread = FIRST_SPREAD;
    sleep(offset).await;
    loop {
        let is_due = |locks: &Locks| locks.has_races && !locks.has_audit_begun;
        if !is_due(&case.locks.lock()) {
            shared::until(&case, is_due).await;
            sleep(offset).await;
        }

        let delay = |nth: u32| spread * nth / LATE + (spread / LATE).mul_f64(rand::random());
        let batch = (0..LATE).map(|nth| renew_one_late(&case, delay(nth), nth + 1 == LATE));
        let results: Vec<bool> = join_all(batch).await.into_iter().flatten().collect();

        let renewed = results.iter().filter(|is_renewed| **is_renewed).count();
        if renewed == 0 {
            spread = (spread / 2).max(FIRST_SPREAD / 8);
        } else if renewed == results.len() {
            spread = (spread * 3).min(case.lock.lease / 2);
        }
        sleep(case.lock.lease / 10).await;
    }
}

/// Renews a lock `delay` after its lease, and returns whether that succeeded. If so, a rival
/// must be refused. If not, `takes_over` tests that the late release spares a rival's lock.
async fn renew_one_late(case: &SharedCase, delay: Duration, takes_over: bool) -> Option<bool> {
    let held = case.take(RIVAL, "late", Lease::Ordinary).await.held()?;
    let lease = case.clients.grant(&held).and_then(|grant| grant.ttl);
    sleep(lease.unwrap_or_default().min(case.lock.lease) + delay).await;
    let is_renewed = case.clients.renew(&held, case.lock.ttl).await;

    let mut second = None;
    if is_renewed || takes_over {
        second = case
            .try_lock(HOLDER, &held.key, Lease::Ordinary)
            .await
            .held();
    }

    for grant in [Some(held), second].iter().flatten() {
        case.clients.release(grant).await;
    }
    Some(is_renewed)
}

fn can_queue(case: &SharedCase) -> bool {
    case.lock.facts.fifo && !case.lock.cannot_wait && case.roles.clients > 2 * LATE
}

/// Has the doomed holder of `first` take further locks. A client waits for each, and keeps it
/// for the audit.
async fn queue_heirs(case: &Arc<SharedCase>, first: &Held) {
    const HEIRS: usize = 3;

    for _ in 0..HEIRS {
        let (shared, key) = (case.clone(), case.new_key("inherited"));
        let taken = writers::take_beside(case, Some(first), first.actor.worker(), &key).await;
        if taken.is_none() {
            return;
        }

        case.spawn(async move {
            let ttl = shared.roles.ttl(KEEPER, Lease::Long);
            let caller = Caller::Free {
                worker: KEEPER,
                ttl,
            };
            let attempt = shared
                .clients
                .acquire(caller, &key, longest_wait(&shared))
                .await;
            shared.locks.lock().held.extend(attempt.held());
        });
    }
}

/// Has two clients wait for a lock that is released only in the last audit.
async fn queue_waiters(case: &Arc<SharedCase>) {
    const WAITERS: usize = 2;

    let Some(held) = case.take(HOLDER, "awaited", Lease::Ordinary).await.held() else {
        return;
    };
    case.locks.lock().waiters = WAITERS;
    for _ in 0..WAITERS {
        case.spawn(wait_for(case.clone(), held.key.clone()));
    }
    case.locks.lock().awaited = Some(held);
}

/// How long a waiter's acquire waits. A forgotten waiter shows only when its wait ends.
pub(super) fn longest_wait(case: &SharedCase) -> Duration {
    case.lock.expiry() * 8
}

async fn wait_for(case: Arc<SharedCase>, key: Arc<str>) {
    let ttl = case.lock.ttl;
    loop {
        let caller = Caller::Free { worker: RIVAL, ttl };
        let attempt = case
            .clients
            .acquire(caller, &key, longest_wait(&case))
            .await;
        if let Some(held) = attempt.held() {
            case.clients.write(&held).await;
            sleep(case.lock.lease / 20).await;
            case.clients.release(&held).await;
            case.locks.lock().waiters -= 1;
            return;
        }
        sleep(case.lock.lease / 4).await;
    }
}

/// Releases the locks that the previous call left to be released, and takes new ones. It does
/// not wait for clients that a fault blocks.
pub(super) async fn add_locks(case: &Arc<SharedCase>) -> Proved {
    if case.faults.lock().is_unavailable {
        return already("the service granted no locks at that time");
    }

    // Nothing is sent on this channel. It closes when every task has dropped its sender.
    let (sender, mut done) = tokio::sync::mpsc::channel::<()>(1);
    // Clients start at different servers, so several of them rarely all meet the faulted one.
    for is_kept in [true, false, false, false] {
        let (shared, sender) = (case.clone(), sender.clone());
        case.spawn(async move {
            add_lock(&shared, is_kept).await;
            drop(sender);
        });
    }
    drop(sender);

    let is_healthy = case.faults.lock().active.is_empty();
    let patience = if is_healthy {
        case.lock.timeout()
    } else {
        case.lock.lease / 4
    };
    let _ = timeout(patience, done.recv()).await;

    let locks = case.locks.lock();
    let held = locks.held.len() + locks.to_release.len();
    let released = locks.released.len();
    Proved(
        ProofKind::Response,
        format!("{held} were held, and {released} released"),
    )
}

async fn add_lock(case: &SharedCase, is_kept: bool) {
    let previous = case.locks.lock().to_release.pop_if(|_| !is_kept);
    if let Some(held) = previous
        && case.clients.release(&held).await
    {
        case.locks.lock().released.push(held.key);
    }

    let state = if is_kept { "held" } else { "released" };
    let Some(held) = case.take(KEEPER, state, Lease::Long).await.held() else {
        return;
    };
    case.clients.write(&held).await;
    if !is_kept {
        case.locks.lock().to_release.insert(0, held);
        return;
    }
    case.locks.lock().held.push(held);

    // A counter that goes back shows only on a free lock that had one of the last tokens.
    if let Some(brief) = case.take(KEEPER, "released", Lease::Long).await.held()
        && case.clients.release(&brief).await
    {
        case.locks.lock().released.push(brief.key);
    }
}

/// Has `worker` take a lock before it is killed. Others take locks to release at a later fault.
pub(super) async fn take_doomed_locks(case: &Arc<SharedCase>, worker: usize) {
    let take = async {
        if let Some(held) = case.take(worker, "dead", Lease::Ordinary).await.held() {
            let needs_heirs = {
                let mut locks = case.locks.lock();
                locks.abandoned.push(held.key.clone());
                !std::mem::replace(&mut locks.has_heirs, true) && !locks.is_quiet
            };
            if needs_heirs && can_queue(case) {
                queue_heirs(case, &held).await;
            }
        }
    };

    let mut others = case.served_workers();
    let is_wanted = {
        let locks = case.locks.lock();
        !locks.is_quiet && !locks.has_audit_begun && locks.leaving.is_empty()
    };
    others.retain(|_| is_wanted && case.roles.clients > 4 * LATE);
    let take_others = join_all(others.into_iter().map(async |worker| {
        let held = case.take(worker, "leaving", Lease::Ordinary).await.held();
        case.locks.lock().leaving.extend(held);
    }));

    let _ = timeout(case.lock.lease, async { tokio::join!(take, take_others) }).await;
}

/// Starts `count` acquires through each server, a few milliseconds apart.
pub(super) fn launch_acquires(case: &Arc<SharedCase>, count: u32) {
    const SPACING: Duration = Duration::from_millis(15);

    let mut workers = case.pinned_workers();
    if !case.serves_anywhere() {
        workers.push(KEEPER);
    }
    // A worker with one client needs it for the evidence that its server serves.
    workers.retain(|_| case.roles.clients > 2 * RENEWED);

    for (worker, nth) in workers.iter().flat_map(|w| (0..count).map(|nth| (*w, nth))) {
        let shared = case.clone();
        case.spawn(async move {
            sleep(SPACING * nth).await;
            if let Some(held) = shared.take(worker, "inflight", Lease::Long).await.held() {
                shared.locks.lock().held.push(held);
            }
        });
    }
}

/// Starts to release `Locks::leaving`. If a release gets a response, its lock must become free.
pub(super) fn launch_releases(case: &Arc<SharedCase>) {
    for held in std::mem::take(&mut case.locks.lock().leaving) {
        let shared = case.clone();
        case.spawn(async move { abandon(&shared, held).await });
    }
}

pub(super) async fn abandon(case: &SharedCase, held: Held) {
    case.clients.release(&held).await;
    if case.clients.has_answered_release(&held) {
        case.locks.lock().abandoned.push(held.key);
    }
}
