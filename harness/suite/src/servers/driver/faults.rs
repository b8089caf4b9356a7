//! Implements the steps of a server case that inject or heal a fault. The `nemesis` crate does the
//! work, and its receipts are the evidence.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_nemesis::ProcId;
use fencepost_nemesis::presets::{self, Preset};
use fencepost_reports::suite::ProofKind;
use rand::RngExt;
use tokio::time::sleep_until;

use super::injection::Injected;
use super::shared::{Active, SharedCase};
use super::{bursts, disks, injection, locks, monitor, recovery};
use crate::lock::SLACK;
use crate::servers::cases::{Role, ServerFault, Timing};
use crate::workers::now;
use crate::workers::proof::{Proved, Stop};

/// How long a brief fault lasts: long enough for a response, but too short for an election.
const BRIEF_FAULT: Duration = Duration::from_millis(200);

/// The evidence of a step, and for how long the service granted no lock because of it.
pub(super) struct Effect(pub Proved, pub Option<Duration>);

pub(super) async fn require_leader(case: &SharedCase) -> Result<usize, Stop> {
    let found = monitor::await_leader(case, case.servers.recovery).await;
    found.ok_or(Stop::Missing("no leader was found in time".into()))
}

/// Chooses the nodes that have this role now.
pub(super) async fn bind(
    case: &SharedCase,
    fault: ServerFault,
    role: Role,
) -> Result<Vec<usize>, Stop> {
    let mut leader = None;
    if role.needs_leader() {
        leader = Some(require_leader(case).await?);
    }

    let mut others = case.healthy_replicas();
    let faults = case.faults.lock();
    others.retain(|node| Some(*node) != leader);
    others.sort_by_key(|node| faults.ever_hit.contains(node));

    let first = |count: usize| others.iter().copied().take(count).collect::<Vec<_>>();
    let mut nodes = match role {
        Role::Leader => Vec::from_iter(leader),
        Role::Follower => first(1),
        Role::Followers => first(usize::MAX),
        Role::Minority => first((case.servers.replicas.len() - case.servers.majority()).max(1)),
        Role::Majority => first(case.servers.majority()),
        Role::All => (0..case.servers.nodes).collect(),
        Role::Same => faults.last_hit.clone(),
        Role::Node(node) => vec![node],
    };
    if fault == ServerFault::CutLink {
        let peers = others
            .iter()
            .chain(&leader)
            .filter(|node| !nodes.contains(node));
        nodes = nodes.iter().chain(peers).copied().take(2).collect();
    }

    // The list decides whether the servers of the last fault can get another.
    let is_taken = role != Role::Same && nodes.iter().any(|node| faults.is_down(*node));
    if nodes.is_empty() || is_taken {
        return Err(Stop::NotApplicable(format!(
            "no healthy server is left for `{fault}`"
        )));
    }

    nodes.sort_unstable();
    Ok(nodes)
}

/// Counts the held locks, and fails if there are none, because a fault would then show nothing.
fn count_holds(case: &SharedCase) -> Result<usize, Stop> {
    let count = (case.clients.recorder().grants.iter())
        .filter(|grant| grant.is_held() && !grant.left(now()).is_zero())
        .count();
    if count == 0 {
        let why = "no lock was held when the fault was due";
        return Err(Stop::Missing(why.into()));
    }
    Ok(count)
}

/// Records that a fault has hit these nodes.
pub(super) fn remember(case: &SharedCase, nodes: &[usize], since: Instant) {
    let mut faults = case.faults.lock();
    faults.last_hit = nodes.to_vec();
    faults.changed_at = Some(since);
    faults.ever_hit.extend(nodes);
}

/// Marks a fault as active. The next call of `inject` must inject it, so that their ids match.
pub(super) fn mark_active(case: &SharedCase, (fault, role): (ServerFault, Role), nodes: &[usize]) {
    let mut faults = case.faults.lock();
    let order = format!("s{}", faults.orders + 1);
    faults.active.push(Active {
        fault,
        role,
        nodes: nodes.to_vec(),
        order,
        since: now(),
    });
}

/// Injects a fault of the case's list.
pub(super) async fn begin(
    case: &Arc<SharedCase>,
    (fault, role): (ServerFault, Role),
    nodes: &[usize],
) -> Result<Injected, Stop> {
    let Some(preset) = fault.about().preset else {
        return Err(Stop::Unsupported(format!("`{fault}` needs a crash point")));
    };
    begin_with(case, (fault, role), nodes, preset()).await
}

/// Like `begin`, for a fault that the caller has configured.
pub(super) async fn begin_with(
    case: &Arc<SharedCase>,
    (fault, role): (ServerFault, Role),
    nodes: &[usize],
    preset: Preset,
) -> Result<Injected, Stop> {
    case.transition.notify_waiters();
    if fault.lasts() {
        mark_active(case, (fault, role), nodes);
    }
    match fault {
        ServerFault::CutLink => case.announce(nodes, "partitioned from each other"),
        _ => case.announce(nodes, fault.about().participle),
    }

    let injected = injection::inject(case, preset, nodes).await?;
    remember(case, nodes, injected.since);

    // A lock that is granted in between may still get the old time.
    if fault.is_of_clock() {
        case.announce(nodes, "confirmed to read the new time");
    }
    Ok(injected)
}

/// Injects a fault, and waits for the service.
pub(super) async fn apply(
    case: &Arc<SharedCase>,
    fault: ServerFault,
    role: Role,
    timing: Timing,
) -> Result<Effect, Stop> {
    let nodes = bind(case, fault, role).await?;
    let holds = count_holds(case)?;

    let is_quiet = case.locks.lock().is_quiet;
    let mut no_tries = None;
    if timing == Timing::Quiet {
        no_tries = Some(case.suspend_tries().await);
    } else if !is_quiet {
        locks::launch_acquires(case, 2);
    }

    let Injected { id, since } = begin(case, (fault, role), &nodes).await?;
    drop(no_tries);
    if fault == ServerFault::PowerCut {
        disks::cut_power(case, &nodes, None)?;
    }

    let has_hit_leader = case
        .faults
        .lock()
        .leader
        .is_some_and(|leader| nodes.contains(&leader));
    if has_hit_leader && (fault.takes_down() || fault.kills()) && case.rng.lock().random() {
        bursts::aim_at_new_leader(case);
    }

    if fault.lasts() {
        locks::launch_acquires(case, 3);
        locks::launch_releases(case);
    } else {
        injection::undo(case, move |own| own == id).await?;
    }

    let mut served_at = None;
    if timing == Timing::Brief {
        tokio::time::sleep(BRIEF_FAULT).await;
    } else {
        served_at = await_service(case, fault).await?;
    }

    let outage = served_at.map(|at| at.saturating_duration_since(since));
    let then = match outage {
        Some(time) => format!("a lock was granted {:.1} s later", time.as_secs_f64()),
        None if timing == Timing::Brief => "more were requested".into(),
        None => "no lock was seen to be granted while it lasted".into(),
    };
    let text = format!(
        "it hit {} while {holds} locks were held, and {then}",
        case.named(&nodes)
    );
    Ok(Effect(Proved(ProofKind::Fault, text), outage))
}

/// Waits for the first grant after a fault, and returns its time, or `None` if none came.
async fn await_service(
    case: &Arc<SharedCase>,
    fault: ServerFault,
) -> Result<Option<Instant>, Stop> {
    if case.faults.lock().active.is_empty() {
        return recovery::await_recovery(case).await.map(Some);
    }

    let mut served_at = None;
    if case.healthy_replicas().len() >= case.servers.majority() {
        let limit = recovery::failover_limit(case);
        served_at = recovery::await_majority(case, limit).await;

        let shared = case.clone();
        case.spawn(async move {
            monitor::await_leader(&shared, limit).await;
        });

        if served_at.is_none() {
            let seconds = limit.as_secs();
            let note = "A majority of the servers was left, but granted no lock";
            case.clients
                .note(format!("{note} within {seconds} s after `{fault}`."));
        }
    }

    let mut faults = case.faults.lock();
    faults.is_unavailable = served_at.is_none();
    faults.changed_at = served_at.or(faults.changed_at);
    Ok(served_at)
}

/// Asks the service to make `to` its leader, or any follower if `None`, and waits for that.
pub(super) async fn transfer_to(
    case: &Arc<SharedCase>,
    to: Option<usize>,
    wait: Duration,
) -> Result<(), Stop> {
    let to = to.map(|node| ProcId::Node(node as u32));
    let replicas = case.healthy_replicas();
    let injected = injection::inject(case, presets::fail_over(to, wait), &replicas).await;

    let id = format!("s{}", case.faults.lock().orders);
    let healed = injection::undo(case, move |own| own == id).await;
    injected.map(drop).and(healed)
}

pub(super) async fn fail_over(case: &Arc<SharedCase>) -> Result<Effect, Stop> {
    let holds = count_holds(case)?;
    let follower = bind(case, ServerFault::Restart, Role::Follower).await?;
    let old = Vec::from_iter(case.faults.lock().leader);
    let since = now();

    locks::launch_acquires(case, 2);
    if case.rng.lock().random() {
        bursts::aim_at_new_leader(case);
    }
    case.announce(&old, "to be replaced as the leader");

    // A service that hands over by itself chooses its best follower.
    let to = follower
        .first()
        .copied()
        .filter(|_| !case.servers.can_transfer);
    let mut moved = Ok(());
    for _ in 0..3 {
        moved = transfer_to(case, to, recovery::failover_limit(case)).await;
        if moved.is_ok() || !case.servers.can_transfer {
            break;
        }
    }

    // A promotion does not ask the old primary, which may go on claiming to lead.
    if !case.servers.can_transfer {
        case.faults.lock().deposed.extend(&old);
    }
    let new_leader = monitor::find_leader(case).await;
    if new_leader.is_none_or(|new| old.contains(&new)) {
        moved?;
    }
    remember(case, &old, since);

    let served_at = recovery::await_majority(case, case.servers.recovery).await;
    let served_at = served_at.ok_or(Stop::Missing("the new leader granted no lock".into()))?;
    let text = format!(
        "{} was replaced while {holds} locks were held",
        case.named(&old)
    );
    Ok(Effect(
        Proved(ProofKind::Fault, text),
        Some(served_at - since),
    ))
}

/// Waits until an ordinary lease from before the fault has run out, even if a new leader has
/// started it again, and until rivals have tried those locks.
pub(super) async fn outlast(case: &SharedCase) -> Proved {
    let since = case.faults.lock().changed_at.unwrap_or_else(now);
    let grace = case.lock.lease * case.servers.expiry_factor.saturating_sub(1);
    let time = case.lock.expiry() + grace + case.lock.lease / 2;
    {
        let mut locks = case.locks.lock();
        locks.outlasted = locks.abandoned.clone();
    }

    sleep_until((since + time).into()).await;
    Proved(
        ProofKind::Time,
        format!("{:.1} s passed", time.as_secs_f64()),
    )
}

/// Waits until the holder that has just been killed has little of its lease left. Its expiry
/// is then one of the first writes under the next fault, which can take a second to begin.
pub(super) async fn lapse(case: &SharedCase) -> Proved {
    let time = (case.lock.lease * case.servers.expiry_factor).saturating_sub(SLACK);
    tokio::time::sleep(time).await;
    Proved(
        ProofKind::Time,
        format!("{:.1} s passed", time.as_secs_f64()),
    )
}

fn announce_end(case: &SharedCase, Active { fault, nodes, .. }: &Active) {
    if fault.kills() || matches!(fault, ServerFault::Stop | ServerFault::Damage) {
        case.announce(nodes, "started again");
    } else {
        case.announce(nodes, &format!("released from the fault `{fault}`"));
    }
}

/// Ends the active fault that `heal.ROLE` means, without waiting for the servers.
pub(super) async fn end_fault(case: &Arc<SharedCase>, role: Role) -> Result<Active, Stop> {
    let active = case.faults.lock().active.clone();
    let at = role.position_in(active.iter().map(|active| active.role));
    let at = at.ok_or(Stop::Missing("no such fault was active".into()))?;

    let order = active[at].order.clone();
    case.transition.notify_waiters();
    announce_end(case, &active[at]);
    injection::undo(case, move |id| id == order).await?;
    Ok(case.faults.lock().end(at, now()))
}

pub(super) async fn heal_one(case: &Arc<SharedCase>, role: Role) -> Result<Effect, Stop> {
    let since = now();
    let ended = end_fault(case, role).await?;
    let has_majority = case.healthy_replicas().len() >= case.servers.majority();
    let mut text = format!("the fault of {} ended", case.named(&ended.nodes));

    if case.faults.lock().active.is_empty() {
        recovery::await_recovery(case).await?;
    } else if has_majority {
        let served_at = recovery::await_majority(case, recovery::recovery_limit(case)).await;
        let why = "the majority that had returned granted no lock";
        let served_at = served_at.ok_or(Stop::OtherPath(why.into()))?;
        let mut faults = case.faults.lock();
        faults.is_unavailable = false;
        faults.changed_at = Some(served_at);
    }

    if has_majority {
        text += &format!(
            ", and a lock was granted {:.1} s later",
            since.elapsed().as_secs_f64()
        );
    }
    Ok(Effect(Proved(ProofKind::Heal, text), None))
}

pub(super) async fn heal(case: &Arc<SharedCase>) -> Result<Effect, Stop> {
    if !case.locks.lock().is_quiet {
        locks::launch_acquires(case, 1);
    }
    let (active, was_unavailable) = {
        let faults = case.faults.lock();
        (faults.active.clone(), faults.is_unavailable)
    };

    let since = now();
    case.transition.notify_waiters();
    for fault in &active {
        announce_end(case, fault);
    }
    injection::undo_all(case).await?;
    case.faults.lock().end_all(now());

    let outage = recovery::await_recovery(case).await? - since;
    let mut text = format!(
        "every server served again {:.1} s later",
        since.elapsed().as_secs_f64()
    );

    let mut healed: Vec<usize> = active.into_iter().flat_map(|active| active.nodes).collect();
    healed.retain(|node| monitor::has_received_snapshot(case, *node, since));
    if !healed.is_empty() {
        text += &format!(
            ", and {} logged the receipt of a snapshot",
            case.named(&healed)
        );
    }

    Ok(Effect(
        Proved(ProofKind::Heal, text),
        was_unavailable.then_some(outage),
    ))
}
