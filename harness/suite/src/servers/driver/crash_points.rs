//! Implements a step such as `kill.follower@catch-up`. One undisturbed pass of the phase records
//! the server's disk operations. Each further pass freezes the disk before one of them, injects the
//! fault, lets the server recover, and probes the locks that were written meanwhile.

use std::sync::Arc;
use std::time::Duration;

use fencepost_checker::checks::plural;
use fencepost_nemesis::fuse_disk::breakpoint::{Breakpoint, Operation, Request};
use fencepost_reports::suite::{Gap, GapKind, ProofKind};
use fencepost_systems::system::SNAPSHOT_WRITES;
use rand::RngExt;
use tokio::sync::RwLockWriteGuard;
use tokio::time::sleep;

use super::aim::{Aim, Pass};
use super::shared::{PhaseRecording, SharedCase};
use super::writers::Batch;
use super::{aim, audit, disks, faults, monitor, phases, recovery, storage, strike, writers};
use crate::lock::SLACK;
use crate::servers::cases::{
    Choices, Moment, Parts, Peers, Phase, Points, Role, ServerFault, crash_points, is_structural,
    rescaled,
};
use crate::workers::now;
use crate::workers::proof::{Proved, Stop, already};

/// How long a server keeps running after its disk is frozen, before the fault is injected.
const RUN_AHEAD: Duration = Duration::from_millis(50);

/// Records the phase, and then injects the fault at each of the chosen points.
pub(super) async fn strike_at(case: &Arc<SharedCase>, aim: Aim) -> Result<Proved, Stop> {
    let moment = aim.moment;
    let name = moment.phase.name();

    let recorded = record_phase(case, aim).await?;
    let count = recorded.points.len();
    if count == 0 {
        return Err(Stop::NotApplicable(format!(
            "the server changed no file in the phase `{name}`"
        )));
    }
    if let Points::Numbered(point) = moment.points
        && point.get() > count
    {
        let why = format!(
            "the phase `{name}` had {count} crash points, so there is no point {point}; leave the number out to try several"
        );
        let _ = case.unknown_point.set(why.clone());
        return Err(Stop::NotApplicable(why));
    }

    let mut struck = 0;
    let mut last_miss = Vec::new();
    let mut has_skipped = false;
    for at in moment.choose_for(aim.fault, &recorded.points, &recorded.operations, case.seed) {
        if !begin_try(case) {
            has_skipped = true;
            continue;
        }

        let point = rescaled(&recorded.points[at], &recorded.operations, &last_miss);
        let pass = if aim.fault.harms_storage() {
            storage::pass(case, aim, at + 1, &point).await?
        } else {
            pass(case, aim, Some((at + 1, &point))).await?
        };

        if pass.has_struck {
            struck += 1;
        } else {
            last_miss = pass.operations;
        }
        if pass.is_last {
            break;
        }
    }

    if struck == 0 && has_skipped {
        return Ok(already("an earlier attempt has made these tries"));
    } else if struck == 0 {
        return Err(Stop::OtherPath(format!(
            "the server did not repeat its disk operations of the phase `{name}`"
        )));
    }

    let mut text = format!(
        "it struck {}, and the phase has {}",
        plural(struck, "time"),
        plural(count as u64, "crash point")
    );
    if recorded.has_received_snapshot {
        text += "; the server logged the receipt of a snapshot";
    }
    Ok(Proved(ProofKind::Fault, text))
}

/// Counts a try, and returns false if an earlier attempt has made it.
fn begin_try(case: &SharedCase) -> bool {
    let mut passes = case.passes.lock();
    passes.begun += 1;
    passes.begun > passes.skipped
}

/// Records an undisturbed pass, unless the previous step has recorded the same phase.
async fn record_phase(case: &Arc<SharedCase>, mut aim: Aim) -> Result<PhaseRecording, Stop> {
    let of = (aim.role, aim.moment.phase);
    let last = case.passes.lock().last_recording.clone();
    if let Some(recorded) = last.filter(|recorded| recorded.of == of) {
        return Ok(recorded);
    }

    aim.moment.choices = Choices::default();
    let mut start = Vec::new();
    if matches!(aim.moment.phase, Phase::CatchUp | Phase::Install) {
        start = record_start(case, aim).await?;
    }

    let pass = pass(case, aim, None).await?;
    let recorded = PhaseRecording {
        of,
        points: crash_points(&pass.operations, &start),
        operations: pass.operations,
        has_received_snapshot: pass.has_received_snapshot,
    };
    case.passes.lock().last_recording = Some(recorded.clone());
    Ok(recorded)
}

/// Records a gap if no pass has seen a snapshot. A single pass writes too little to tell.
pub(super) fn require_snapshot(case: &SharedCase) {
    if case.passes.lock().has_snapshot {
        return;
    }

    let kind = if case.servers.declares_snapshots {
        GapKind::Missing
    } else {
        GapKind::Undeclared
    };
    let reason = format!(
        "the server took no snapshot in {} writes; set the parameter `{SNAPSHOT_WRITES}` to its interval, and lower that if you can",
        case.servers.snapshot_writes
    );
    case.clients.recorder().evidence.shortfall = Some(Gap::new(kind, reason));
}

/// The operations with which a server starts. They end at its last creation, rename or removal,
/// because the writes and syncs after that already store what it has missed.
async fn record_start(case: &Arc<SharedCase>, aim: Aim) -> Result<Vec<Operation>, Stop> {
    let node = aim::bind_again(case, aim).await?;
    let disk = disks::disk_of(case, node)?;

    faults::begin(case, (ServerFault::Kill, Role::Node(node)), &[node]).await?;
    disk.ask(&Request::Arm(None))?;
    faults::end_fault(case, Role::Same).await?;
    recovery::await_recovery(case).await?;

    let mut operations = disk.ask(&Request::Resume)?.operations;
    let last_structural = operations.iter().rposition(is_structural);
    operations.truncate(last_structural.map_or(0, |last| last + 1));
    Ok(operations)
}

/// Runs the phase once. If `point` gives a crash point and its number, injects the fault there.
async fn pass(
    case: &Arc<SharedCase>,
    aim: Aim,
    point: Option<(usize, &Breakpoint)>,
) -> Result<Pass, Stop> {
    let began = now();
    let node = aim::bind_again(case, aim).await?;
    let disk = disks::disk_of(case, node)?;
    let Moment {
        phase,
        points,
        choices,
    } = aim.moment;

    if aim.fault == ServerFault::PowerCut {
        disks::track_writes(case, &case.healthy_replicas()).await?;
    }
    let batch = Arc::new(Batch::for_phase(phase));
    phases::prepare_phase(case, phase, node, &batch).await?;
    let parts = assign_parts(case, choices, node).await?;
    if choices.peers == Peers::Down {
        strike::take_out(case, ServerFault::Kill, &parts.lagging).await?;
    }

    let no_tries = quieten(case, phase, point.is_none()).await;
    disk.ask(&Request::Arm(point.map(|(_, point)| point.clone())))?;
    phases::begin_phase(case, phase, node).await?;
    // A partition does not cover a server that is down when it begins.
    if choices.peers == Peers::Behind {
        strike::take_out(case, ServerFault::Isolate, &parts.lagging).await?;
    }
    let is_frozen = aim::run_until_frozen(case, phase, &disk, &batch).await?;
    drop(no_tries);

    // A try with only one point strikes at the end of a phase that has not reached that point.
    let due = point.filter(|_| is_frozen || matches!(points, Points::Ranked(_)));
    let recording;
    if let Some((number, _)) = due {
        sleep(RUN_AHEAD).await;
        batch.stop.cancel();
        let time = now();
        recording = strike::strike(case, aim.fault, &parts, node, &disk).await?;
        aim::save_point(case, aim, node, number, time, &recording);

        if matches!(aim.fault, ServerFault::Pause | ServerFault::Isolate) {
            // This is long enough for the others to elect a leader.
            sleep(case.servers.failover.unwrap_or(SLACK) + SLACK / 2).await;
        }
        if choices.weakest_first {
            strike::audit_weakest(case, &parts, node, &batch).await?;
        }
    } else {
        recording = disk.ask(&Request::Resume)?;
    }
    if phase == Phase::Snapshot {
        case.passes.lock().has_snapshot |= recording.operations.iter().any(is_structural);
    }

    strike::bring_back(case, &[]).await?;
    disks::stop_tracking_writes(case).await?;
    recovery::await_recovery(case).await?;

    let has_second_holder = writers::probe_batch(case, &batch, node).await?;
    audit::audit_oldest(case).await;
    Ok(Pass {
        operations: recording.operations,
        has_struck: due.is_some(),
        has_received_snapshot: monitor::has_received_snapshot(case, node, began),
        is_last: has_second_holder,
    })
}

/// May suspend the clients' tries during an election. An election has few disk operations of its
/// own, so they are recorded without those of the clients. The other phases need the clients.
async fn quieten(
    case: &SharedCase,
    phase: Phase,
    is_recording: bool,
) -> Option<RwLockWriteGuard<'_, ()>> {
    let is_quiet = phase == Phase::Takeover && (is_recording || case.rng.lock().random());
    if !is_quiet {
        return None;
    }
    Some(case.suspend_tries().await)
}

async fn assign_parts(case: &SharedCase, choices: Choices, node: usize) -> Result<Parts, Stop> {
    let mut leader = None;
    if case.servers.has_leader && choices != Choices::default() {
        leader = Some(faults::require_leader(case).await?);
    }
    Ok(choices.parts(&case.servers.replicas, node, leader))
}
