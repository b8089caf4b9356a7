//! Implements the tries in which the storage of one server goes wrong: a disk operation fails, or a
//! file is damaged.
//!
//! From the first such try on, that server is *unreliable*. It may stop, refuse to start, or stay
//! up without serving, and no action waits for it. But it must never serve wrong state, and the
//! other servers must go on. If it does serve, the try makes it the leader and probes the locks
//! there.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fencepost_history::{FaultKind, FaultName};
use fencepost_nemesis::env::{Data, Restart};
use fencepost_nemesis::fuse_disk::breakpoint::{
    Breakpoint, Mutation, Operation, Recording, Request,
};
use fencepost_nemesis::{ProcId, presets};
use tokio::time::sleep;
use walkdir::os::unix::MetadataExt as _;
use walkdir::{Metadata, WalkDir};

use super::aim::{Aim, Pass};
use super::audit::Through;
use super::disks::{self, Disk};
use super::roles::Lease;
use super::shared::{SharedCase, Unreliable};
use super::writers::{self, Batch};
use super::{aim, audit, faults, monitor, phases, recovery, strike};
use crate::servers::cases::{Role, ServerFault};
use crate::workers::now;
use crate::workers::proof::Stop;

/// How many bits of a damaged file are flipped. Older files of the same kind get their share, so
/// fewer bits could miss the newest one.
const FLIPPED_BITS: u32 = 16;
/// How much of each file is read to find the largest.
const MEASURED_BYTES: u64 = 4 << 20;
const POLL: Duration = Duration::from_millis(50);

const STAYS_OUT: &str = "After a failed disk operation or with a damaged file, a server did not \
    serve again, which is allowed. The other servers went on.";

/// Runs the phase once, with the fault at `point`, whose number in the recording is `number`.
pub(super) async fn pass(
    case: &Arc<SharedCase>,
    aim: Aim,
    number: usize,
    point: &Breakpoint,
) -> Result<Pass, Stop> {
    let node = choose_server(case, aim).await?;
    let disk = disks::disk_of(case, node)?;
    let batch = Arc::new(Batch::keeping_every_lock());

    // The crash point is dated `time`, and the trace must show its cause first.
    if aim.fault == ServerFault::FailWrite {
        case.announce(&[node], &format!("set to fail at `{}`", point.operation));
    }
    let time = now();
    let recording = if aim.fault == ServerFault::Damage {
        damage_file(case, aim, &disk, point, &batch).await?
    } else {
        fail_operation(case, aim, &disk, point, &batch).await?
    };
    let has_struck = aim.fault == ServerFault::Damage || recording.failed_at.is_some();
    if has_struck {
        aim::save_point(case, aim, node, number, time, &recording);
    }

    // A healthy leader would hide what the server has lost.
    recovery::await_recovery(case).await?;
    let mut is_serving = serves(case, node).await;
    if is_serving && has_struck && case.servers.has_leader {
        audit::make_leader(case, node).await?;
    }
    audit::audit_held(case, Through::EveryServer).await;
    let has_second_holder = writers::probe_batch(case, &batch, node).await?;

    // The restart shows whether the server recovers from its partly written files.
    if aim.fault == ServerFault::FailWrite && has_struck {
        restart(case, node).await?;
        recovery::await_recovery(case).await?;
        is_serving = serves(case, node).await;
    }
    if !is_serving {
        case.clients.note(STAYS_OUT.into());
        monitor::take_out_for_good(case, node);
    }

    Ok(Pass {
        operations: recording.operations,
        has_struck,
        has_received_snapshot: false,
        is_last: has_second_holder || !is_serving,
    })
}

/// Every try of a case strikes the same server, because only a minority may be unreliable.
async fn choose_server(case: &SharedCase, aim: Aim) -> Result<usize, Stop> {
    let earlier = case.faults.lock().unreliable;
    if let Some(Unreliable { node, .. }) = earlier {
        return Ok(node);
    }

    let node = aim::bind_again(case, aim).await?;
    case.faults.lock().unreliable = Some(Unreliable {
        node,
        has_stopped: false,
    });
    Ok(node)
}

/// Runs the phase, and fails the operation at `point` with an I/O error.
///
/// At the operation's first occurrence in the phase, all its repeats fail too. That shows a server
/// that ignores errors. At a later occurrence it fails once, which shows a wrong retry.
async fn fail_operation(
    case: &Arc<SharedCase>,
    aim: Aim,
    disk: &Disk,
    point: &Breakpoint,
    batch: &Arc<Batch>,
) -> Result<Recording, Stop> {
    let node = disk.node;
    let targets = vec![ProcId::Node(node as u32)];
    let fault = (case.clients.recorder()).begin_fault(
        FaultName::DiskError.to_string(),
        FaultKind::Disk,
        targets,
    );
    faults::remember(case, &[node], now());

    disk.ask(&Request::Fail {
        point: point.clone(),
        repeats: point.skip == 0,
    })?;
    let ran = phases::run_phase(case, aim.moment.phase, disk, batch).await;
    let recording = disk.ask(&Request::Resume)?;

    // A leader whose writes fail may keep the phase from ending.
    let evidence = match &recording.failed_at {
        Some(operation) => Ok(format!("`{operation}` failed")),
        None => {
            ran?;
            Err(Stop::Missing("the server did not reach the point".into()))
        }
    };
    let mut recorder = case.clients.recorder();
    let _ = recorder.confirm_fault(Some(fault), evidence);
    recorder.heal_fault(Some(fault), || {});
    Ok(recording)
}

/// Runs the phase up to `point`, kills the server there, and starts it again with a damaged file.
async fn damage_file(
    case: &Arc<SharedCase>,
    aim: Aim,
    disk: &Disk,
    point: &Breakpoint,
    batch: &Arc<Batch>,
) -> Result<Recording, Stop> {
    let node = disk.node;
    let files = largest_finished_file(case, node).ok_or_else(|| {
        let why = "the server has finished no file, such as a snapshot, that could be damaged";
        Stop::NotApplicable(why.into())
    })?;

    disk.ask(&Request::Arm(Some(point.clone())))?;
    aim::run_until_frozen(case, aim.moment.phase, disk, batch).await?;
    batch.stop.cancel();

    let preset = presets::flip_bits(&files, FLIPPED_BITS);
    let target = (ServerFault::Damage, Role::Node(node));
    let nodes = [node];
    let (_, recording) = tokio::try_join!(
        faults::begin_with(case, target, &nodes, preset),
        strike::thaw(case, ServerFault::Kill, disk)
    )?;
    case.announce(&nodes, &format!("given flipped bits in `{files}`"));

    start_again(case, node).await;
    Ok(recording)
}

/// The name of the largest file that the server has written during the case and has closed, with
/// `*` for the numbers in it. That is usually a snapshot. A log that is still open is left alone,
/// because few stores can tell a damaged end of a log from a write that a crash has cut short.
fn largest_finished_file(case: &SharedCase, node: usize) -> Option<String> {
    let unit = &case.env.nodes[node];
    let dir = unit.data_dir()?;
    let began = SystemTime::now() - case.clients.recorder().history.origin.elapsed();
    let open = open_inodes(&unit.pids());

    let is_finished = |file: &Metadata| {
        let is_new = file.modified().is_ok_and(|time| time >= began);
        file.is_file() && is_new && !open.contains(&(file.dev(), file.ino()))
    };
    let (_, path) = (WalkDir::new(dir).into_iter().flatten())
        .filter(|entry| entry.metadata().is_ok_and(|file| is_finished(&file)))
        .map(|entry| (data_size(entry.path()), entry.into_path()))
        .filter(|(size, _)| *size > 0)
        .max()?;

    let path = path.strip_prefix(dir).ok()?.to_string_lossy();
    Some(Operation::new(Mutation::Write, &path).file)
}

/// The number of nonzero bytes in the first part of a file. Its length would mislead, because many
/// servers fill their next log with zeros in advance.
fn data_size(path: &Path) -> usize {
    let mut bytes = Vec::new();
    let _ = File::open(path).and_then(|file| file.take(MEASURED_BYTES).read_to_end(&mut bytes));
    bytes.iter().filter(|byte| **byte != 0).count()
}

/// The device and the inode of each file that these processes have open.
fn open_inodes(pids: &[i32]) -> HashSet<(u64, u64)> {
    (pids.iter())
        .flat_map(|pid| fs::read_dir(format!("/proc/{pid}/fd")))
        .flatten()
        .flatten()
        .flat_map(|descriptor| fs::metadata(descriptor.path()))
        .map(|file| (file.dev(), file.ino()))
        .collect()
}

/// Restarts the unreliable server, whether or not it has stopped by itself.
async fn restart(case: &Arc<SharedCase>, node: usize) -> Result<(), Stop> {
    if !case.faults.lock().is_down(node) {
        let killed = faults::begin(case, (ServerFault::Kill, Role::Node(node)), &[node]).await;
        if killed.is_ok() {
            start_again(case, node).await;
            return Ok(());
        }

        // The kill is skipped if the server has stopped just before it.
        if case.env.nodes[node].pid().is_some() {
            return killed.map(drop);
        }
        case.faults.lock().end_all(now());
    }

    case.announce(&[node], "started again");
    let started = case.env.start(ProcId::Node(node as u32), Data::Kept).await;
    case.faults.lock().unreliable = Some(Unreliable {
        node,
        has_stopped: started.is_err(),
    });
    Ok(())
}

/// Ends the kill of the unreliable server. It is no error if the server exits again at once.
async fn start_again(case: &Arc<SharedCase>, node: usize) {
    if faults::end_fault(case, Role::Node(node)).await.is_err() {
        case.faults.lock().end_all(now());
        monitor::take_out_for_good(case, node);
    }
}

/// Whether the unreliable server serves within the time of a failover or two.
async fn serves(case: &Arc<SharedCase>, node: usize) -> bool {
    let limit = recovery::failover_limit(case);
    let is_served = async {
        if let Some(worker) = case.worker_at(node) {
            let granted = recovery::await_grant(case, &[worker], Lease::Ordinary, limit).await;
            return granted.is_ok();
        }
        match &case.cluster.service {
            Some(system) => system.join(&case.cluster.host, limit).await.is_ok(),
            None => false,
        }
    };
    let stopped = async {
        while !case.faults.lock().is_down(node) {
            sleep(POLL).await;
        }
    };

    tokio::select! {
        biased;
        () = stopped => false,
        is_served = is_served => is_served,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn preallocated_zeros_are_no_data() {
        let dir = tempfile::tempdir().unwrap();
        let (spare, snapshot) = (dir.path().join("spare"), dir.path().join("snapshot"));
        fs::write(&spare, vec![0; 100_000]).unwrap();
        fs::write(&snapshot, b"locks\0\0").unwrap();

        assert_eq!(data_size(&spare), 0);
        assert_eq!(data_size(&snapshot), 5);
    }
}
