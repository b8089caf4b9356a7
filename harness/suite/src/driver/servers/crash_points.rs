//! Implements a step such as `kill.follower@catch-up`. One undisturbed pass of the phase records
//! the server's disk operations. Each further pass freezes the disk before one of them, injects the
//! fault, lets the server recover, and probes the locks that were written meanwhile.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_checker::checks::plural;
use fencepost_nemesis::fuse_disk::breakpoint::{Breakpoint, Operation, Recording, Request};
use fencepost_reports::suite::{CrashPoint, Gap, GapKind, ProofKind};
use fencepost_systems::system::SNAPSHOT_WRITES;
use rand::RngExt;
use tokio::sync::RwLockWriteGuard;
use tokio::time::sleep;

use super::disks::Disk;
use super::shared::{PhaseRecording, SharedCase};
use super::writers::Burst;
use crate::cases::servers::{
    Choices, Moment, Parts, Peers, Phase, Points, crash_points, is_structural, rescaled,
};
use crate::cases::{Role, SLACK, ServerFault, ServerStep};
use crate::driver::core::{Driver, Proved, Stop, already};
use crate::driver::process::now;

/// How long a server keeps running after its disk is frozen, before the fault is injected.
const RUN_AHEAD: Duration = Duration::from_millis(50);
const POLL: Duration = Duration::from_millis(20);
/// How many of the operations before a crash point are saved with it.
const PRECEDING: usize = 6;

async fn until_frozen(disk: &Disk) -> Result<(), Stop> {
    while disk.ask(&Request::Poll)?.frozen_at.is_none() {
        sleep(POLL).await;
    }
    Ok(())
}

#[derive(Clone, Copy)]
struct Aim {
    fault: ServerFault,
    role: Role,
    moment: Moment,
}

/// What one pass of a phase has shown.
struct Pass {
    operations: Vec<Operation>,
    has_struck: bool,
    has_received_snapshot: bool,
    has_second_holder: bool,
}

impl SharedCase {
    pub(super) async fn strike_at(
        self: &Arc<Self>,
        fault: ServerFault,
        role: Role,
        moment: Moment,
    ) -> Result<Proved, Stop> {
        let (aim, name) = (
            Aim {
                fault,
                role,
                moment,
            },
            moment.phase.name(),
        );
        let recorded = self.record_phase(aim).await?;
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
            let _ = self.unknown_point.set(why.clone());
            return Err(Stop::NotApplicable(why));
        }
        let (mut struck, mut last_miss, mut has_skipped) = (0, Vec::new(), false);
        for at in moment.choose(&recorded.points, self.seed) {
            if !self.begin_try() {
                has_skipped = true;
                continue;
            }
            let point = rescaled(&recorded.points[at], &recorded.operations, &last_miss);
            let pass = self.pass(aim, Some((at + 1, &point))).await?;
            if pass.has_struck {
                struck += 1;
            } else {
                last_miss = pass.operations;
            }
            if pass.has_second_holder {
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
    fn begin_try(&self) -> bool {
        let mut passes = self.passes.lock();
        passes.begun += 1;
        passes.begun > passes.skipped
    }

    /// Records an undisturbed pass, unless the previous step has recorded the same phase.
    async fn record_phase(self: &Arc<Self>, mut aim: Aim) -> Result<PhaseRecording, Stop> {
        let (of, last) = (
            (aim.role, aim.moment.phase),
            self.passes.lock().last_recording.clone(),
        );
        if let Some(recorded) = last.filter(|recorded| recorded.of == of) {
            return Ok(recorded);
        }
        aim.moment.choices = Choices::default();
        let mut start = Vec::new();
        if matches!(aim.moment.phase, Phase::CatchUp | Phase::Install) {
            start = self.record_start(aim).await?;
        }
        let pass = self.pass(aim, None).await?;
        let recorded = PhaseRecording {
            of,
            points: crash_points(&pass.operations, &start),
            operations: pass.operations,
            has_received_snapshot: pass.has_received_snapshot,
        };
        self.passes.lock().last_recording = Some(recorded.clone());
        Ok(recorded)
    }

    /// Records a gap if no pass has seen a snapshot. A single pass writes too little to tell.
    pub(super) async fn require_snapshot(&self) {
        if self.passes.lock().has_snapshot {
            return;
        }
        let kind = if self.servers.declares_snapshots {
            GapKind::Missing
        } else {
            GapKind::Undeclared
        };
        let reason = format!(
            "the server took no snapshot in {} writes; set the parameter `{SNAPSHOT_WRITES}` to its interval, and lower that if you can",
            self.servers.snapshot_writes
        );
        let record =
            move |driver: &mut Driver| driver.evidence.shortfall = Some(Gap::new(kind, reason));
        self.remote.with(record).await;
    }

    /// The operations with which a server starts. They end at its last creation, rename or removal,
    /// because the writes and syncs after that already store what it has missed.
    async fn record_start(self: &Arc<Self>, aim: Aim) -> Result<Vec<Operation>, Stop> {
        let node = self.bind_again(aim).await?;
        let disk = self.disk_of(node)?;
        self.begin((ServerFault::Kill, Role::Node(node)), &[node])
            .await?;
        disk.ask(&Request::Arm(None))?;
        self.end_fault(Role::Same).await?;
        self.await_recovery().await?;
        let mut operations = disk.ask(&Request::Resume)?.operations;
        operations.truncate(
            operations
                .iter()
                .rposition(is_structural)
                .map_or(0, |last| last + 1),
        );
        Ok(operations)
    }

    /// Runs the phase once. If `point` gives a crash point and its number, injects the fault there.
    async fn pass(
        self: &Arc<Self>,
        aim: Aim,
        point: Option<(usize, &Breakpoint)>,
    ) -> Result<Pass, Stop> {
        let (began, node) = (now(), self.bind_again(aim).await?);
        let disk = self.disk_of(node)?;
        let Moment {
            phase,
            points,
            choices,
        } = aim.moment;
        if aim.fault == ServerFault::PowerCut {
            self.track_writes(&self.healthy_replicas()).await?;
        }
        let burst = Arc::new(Burst::for_phase(phase));
        self.prepare_phase(phase, node, &burst).await?;
        let parts = self.assign_parts(choices, node).await?;
        if choices.peers == Peers::Down {
            self.take_out(ServerFault::Kill, &parts.lagging).await?;
        }
        let no_tries = self.quieten(phase, point.is_none()).await;
        disk.ask(&Request::Arm(point.map(|(_, point)| point.clone())))?;
        self.begin_phase(phase, node).await?;
        // A partition does not cover a server that is down when it begins.
        if choices.peers == Peers::Behind {
            self.take_out(ServerFault::Isolate, &parts.lagging).await?;
        }
        let operations = || disk.ask(&Request::Poll).map(|seen| seen.count);
        let is_frozen = tokio::select! {
            ended = self.run_phase(phase, node, &burst, operations) => ended.map(|()| false)?,
            frozen = until_frozen(&disk) => frozen.map(|()| true)?,
        };
        drop(no_tries);
        // A try with only one point strikes at the end of a phase that has not reached that point.
        let due = point.filter(|_| is_frozen || matches!(points, Points::Ranked(_)));
        let recording;
        if let Some((number, _)) = due {
            sleep(RUN_AHEAD).await;
            burst.stop.cancel();
            let time = now();
            recording = self.strike(aim.fault, &parts, node, &disk).await?;
            self.save_point(aim, node, number, time, &recording).await;
            if matches!(aim.fault, ServerFault::Pause | ServerFault::Isolate) {
                // This is long enough for the others to elect a leader.
                sleep(self.servers.failover.unwrap_or(SLACK) + SLACK / 2).await;
            }
            if choices.weakest_first {
                self.audit_weakest(&parts, node, &burst).await?;
            }
        } else {
            recording = disk.ask(&Request::Resume)?;
        }
        if phase == Phase::Snapshot {
            self.passes.lock().has_snapshot |= recording.operations.iter().any(is_structural);
        }
        self.bring_back(&[]).await?;
        self.stop_tracking_writes().await?;
        self.await_recovery().await?;
        let has_second_holder = self.probe_burst(&burst, node).await?;
        self.audit_oldest().await;
        Ok(Pass {
            operations: recording.operations,
            has_struck: due.is_some(),
            has_received_snapshot: self.has_received_snapshot(node, began),
            has_second_holder,
        })
    }

    /// May suspend the clients' tries during an election. It has few operations of its own, so they
    /// are recorded without those of the clients. The other phases need the clients.
    async fn quieten(&self, phase: Phase, is_recording: bool) -> Option<RwLockWriteGuard<'_, ()>> {
        let is_quiet = phase == Phase::Takeover && (is_recording || self.rng.lock().random());
        if !is_quiet {
            return None;
        }
        Some(self.suspend_tries().await)
    }

    /// Chooses the server to hit, if possible the same follower each time, so that one audit covers
    /// every crash point.
    async fn bind_again(&self, aim: Aim) -> Result<usize, Stop> {
        let role = if aim.role == Role::Follower {
            Role::Followers
        } else {
            aim.role
        };
        Ok(self.bind(aim.fault, role).await?.pop().unwrap_or_default())
    }

    async fn assign_parts(&self, choices: Choices, node: usize) -> Result<Parts, Stop> {
        let mut leader = None;
        if self.servers.has_leader && choices != Choices::default() {
            leader = Some(self.require_leader().await?);
        }
        Ok(choices.parts(&self.servers.replicas, node, leader))
    }

    async fn save_point(
        &self,
        aim: Aim,
        node: usize,
        number: usize,
        time: Instant,
        recording: &Recording,
    ) {
        let operation = recording
            .frozen_at
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default();
        let mut before = Vec::from_iter(recording.operations.iter().map(ToString::to_string));
        before.dedup();
        let mut point = CrashPoint::new(aim.moment.phase.name(), number, operation);
        point.server = node;
        point.was_missed = recording.frozen_at.is_none();
        point.preceding = before.split_off(before.len().saturating_sub(PRECEDING));
        if matches!(aim.moment.points, Points::Ranked(_)) {
            let step = ServerStep::At(aim.fault, aim.role, aim.moment);
            (point.case, point.description) = (Some(step.to_string()), Some(step.describe()));
        }
        let save = move |driver: &mut Driver| {
            point.time = driver.state.time(time);
            driver.evidence.crash_points.push(point);
        };
        self.remote.with(save).await;
    }
}
