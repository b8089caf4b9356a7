//! Has what every try at a crash point needs, whichever fault it injects: the choice of the server,
//! a run of the phase up to the point, and the evidence.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_nemesis::fuse_disk::breakpoint::{Operation, Recording, Request};
use fencepost_reports::suite::CrashPoint;
use tokio::time::sleep;

use super::disks::Disk;
use super::shared::SharedCase;
use super::writers::Batch;
use super::{faults, phases};
use crate::servers::cases::{Moment, Phase, Points, Role, ServerFault, ServerStep};
use crate::workers::proof::Stop;

const POLL: Duration = Duration::from_millis(20);

/// How many of the operations before a crash point are saved with it.
const PRECEDING: usize = 6;

/// A fault, the server that it strikes, and the phase in which it does.
#[derive(Clone, Copy)]
pub(super) struct Aim {
    pub fault: ServerFault,
    pub role: Role,
    pub moment: Moment,
}

/// What one pass of a phase has shown.
pub(super) struct Pass {
    pub operations: Vec<Operation>,
    pub has_struck: bool,
    pub has_received_snapshot: bool,
    /// Whether no pass can follow, because a lock has had a second holder or the server is lost.
    pub is_last: bool,
}

/// Runs the phase until it ends or the disk freezes, and returns whether the disk froze.
pub(super) async fn run_until_frozen(
    case: &Arc<SharedCase>,
    phase: Phase,
    disk: &Disk,
    batch: &Arc<Batch>,
) -> Result<bool, Stop> {
    let frozen = async {
        while disk.ask(&Request::Poll)?.frozen_at.is_none() {
            sleep(POLL).await;
        }
        Ok(true)
    };

    tokio::select! {
        ended = phases::run_phase(case, phase, disk, batch) => ended.map(|()| false),
        frozen = frozen => frozen,
    }
}

/// Chooses the server to hit, if possible the same follower each time, so that one audit covers
/// every crash point.
pub(super) async fn bind_again(case: &SharedCase, aim: Aim) -> Result<usize, Stop> {
    let role = if aim.role == Role::Follower {
        Role::Followers
    } else {
        aim.role
    };
    let mut nodes = faults::bind(case, aim.fault, role).await?;
    Ok(nodes.pop().unwrap_or_default())
}

/// Adds a crash point to the evidence. `number` is its position in the recording of its phase.
pub(super) fn save_point(
    case: &SharedCase,
    aim: Aim,
    node: usize,
    number: usize,
    time: Instant,
    recording: &Recording,
) {
    let reached = recording
        .frozen_at
        .as_ref()
        .or(recording.failed_at.as_ref());
    let operation = reached.map(ToString::to_string).unwrap_or_default();
    let mut before = Vec::from_iter(recording.operations.iter().map(ToString::to_string));
    before.dedup();

    let mut point = CrashPoint::new(aim.moment.phase.name(), number, operation);
    point.server = node;
    point.was_missed = reached.is_none();
    point.preceding = before.split_off(before.len().saturating_sub(PRECEDING));
    if matches!(aim.moment.points, Points::Ranked(_)) {
        let step = ServerStep::At(aim.fault, aim.role, aim.moment);
        point.case = Some(step.to_string());
        point.description = Some(step.describe());
    }

    let mut recorder = case.clients.recorder();
    point.time = recorder.history.time(time);
    recorder.evidence.crash_points.push(point);
}
