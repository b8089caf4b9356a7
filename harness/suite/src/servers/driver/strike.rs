//! Injects the fault of one try while a server's disk is frozen, and brings the servers back.
//!
//! A healthy leader repairs a crashed server before anyone asks that server. A try can therefore
//! keep the leader out, and audit the locks in the weakest majority first.

use std::sync::Arc;
use std::time::Duration;

use fencepost_nemesis::fuse_disk::breakpoint::{Recording, Request};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::process::Process;
use rand::RngExt;
use tokio::time::sleep;

use super::audit::Through;
use super::disks::Disk;
use super::shared::SharedCase;
use super::writers::Batch;
use super::{audit, disks, faults, monitor, recovery, writers};
use crate::lock::SLACK;
use crate::servers::cases::{Parts, Role, ServerFault};
use crate::workers::now;
use crate::workers::proof::Stop;

const POLL: Duration = Duration::from_millis(2);

/// Whether a process has been sent SIGSTOP. A thread that waits for its disk does not stop yet.
fn is_stopping(pid: i32) -> bool {
    let tasks = Process::new(pid).and_then(|process| process.tasks());
    let mut threads = tasks
        .into_iter()
        .flatten()
        .flatten()
        .flat_map(|task| task.status());
    let stop_bit = 1 << (Signal::SIGSTOP as i32 - 1);
    threads.any(|thread| thread.state.starts_with('T') || thread.shdpnd & stop_bit != 0)
}

/// Injects a fault that lasts until `bring_back` ends it, unless `nodes` is empty.
pub(super) async fn take_out(
    case: &Arc<SharedCase>,
    fault: ServerFault,
    nodes: &[usize],
) -> Result<(), Stop> {
    let Some(role) = nodes.first().copied().map(Role::Node) else {
        return Ok(());
    };
    if !fault.lasts() {
        faults::mark_active(case, (ServerFault::Kill, role), nodes);
    }
    faults::begin(case, (fault, role), nodes).await.map(drop)
}

/// Ends the faults, newest first, except for those on the servers in `staying_out`.
pub(super) async fn bring_back(case: &Arc<SharedCase>, staying_out: &[usize]) -> Result<(), Stop> {
    let active = case.faults.lock().active.clone();
    let newest_first = active.iter().rev();
    for fault in newest_first.filter(|fault| !staying_out.contains(&fault.nodes[0])) {
        faults::end_fault(case, fault.role).await?;
    }
    Ok(())
}

/// Injects the fault into the victims, and returns the recording of `disk`, which belongs to
/// `server`.
pub(super) async fn strike(
    case: &Arc<SharedCase>,
    fault: ServerFault,
    parts: &Parts,
    server: usize,
    disk: &Disk,
) -> Result<Recording, Stop> {
    let (last, first): (Vec<usize>, Vec<usize>) = parts
        .victims
        .iter()
        .partition(|node| parts.returning_last.contains(node));
    let inject = async {
        take_out(case, fault, &first).await?;
        take_out(case, fault, &last).await
    };

    let ((), recording) = if fault == ServerFault::Isolate || !parts.victims.contains(&server) {
        (inject.await?, disk.ask(&Request::Resume)?)
    } else {
        tokio::try_join!(inject, thaw(case, fault, disk))?
    };

    if fault == ServerFault::PowerCut {
        let seed = case.rng.lock().random();
        disks::cut_power(case, &parts.victims, Some(seed))?;
    }
    Ok(recording)
}

/// Thaws a disk as the fault strikes, because a process cannot exit or stop while it waits for
/// its disk.
pub(super) async fn thaw(
    case: &SharedCase,
    fault: ServerFault,
    disk: &Disk,
) -> Result<Recording, Stop> {
    let server = disk.node;
    let began = now();
    let pids = || case.env.nodes[server].pids();

    let is_due = || match fault {
        // The pause is not complete before the server's disk operation has returned.
        ServerFault::Pause => pids().into_iter().any(is_stopping) || began.elapsed() > SLACK,
        _ => case.env.down.lock().contains(&(server as u32)),
    };
    while !is_due() {
        sleep(POLL).await;
    }

    if !fault.kills() {
        return disk.ask(&Request::Resume);
    }

    // The server must not see its operations fail, so the signal has to be pending first.
    for pid in pids() {
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
    disk.ask(&Request::Discard)
}

/// Lets the weakest majority serve alone, and tries the held locks there. A correct service
/// keeps every acknowledged grant in any majority.
pub(super) async fn audit_weakest(
    case: &Arc<SharedCase>,
    parts: &Parts,
    server: usize,
    batch: &Batch,
) -> Result<(), Stop> {
    let mut running = case.healthy_replicas();
    running.retain(|node| parts.returning_last.contains(node));
    take_out(case, ServerFault::Kill, &running).await?;
    bring_back(case, &parts.returning_last).await?;

    recovery::await_recovery(case).await?;
    monitor::find_leader(case).await;
    writers::probe_held(case, batch, server).await;
    audit::audit_held(case, Through::EveryServer).await;
    Ok(())
}
