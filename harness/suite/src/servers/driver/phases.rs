//! Puts one server through a phase of its work, such as catching up. Its disk is armed between
//! [`prepare_phase`] and [`begin_phase`].

use std::sync::Arc;
use std::time::Duration;

use fencepost_nemesis::ProcId;
use fencepost_nemesis::fuse_disk::breakpoint::Request;
use tokio::time::sleep;

use super::disks::Disk;
use super::roles::Lease;
use super::shared::SharedCase;
use super::writers::Batch;
use super::{faults, injection, monitor, recovery, writers};
use crate::servers::cases::{Phase, Role, ServerFault};
use crate::workers::now;
use crate::workers::proof::Stop;

/// How many writes are made in a phase that needs no particular number of them.
const FEW_WRITES: usize = 40;
/// The most writes that a server misses for one crash point.
const LONGEST_BACKLOG: usize = 1000;
/// How long a server is given after a phase, for the work that it does in the background.
const LINGER: Duration = Duration::from_millis(250);

pub(super) async fn prepare_phase(
    case: &Arc<SharedCase>,
    phase: Phase,
    node: usize,
    batch: &Arc<Batch>,
) -> Result<(), Stop> {
    let interval = case.servers.snapshot_writes;
    let retained = case.servers.retained_writes;
    let kill = async || {
        faults::begin(case, (ServerFault::Kill, Role::Node(node)), &[node])
            .await
            .map(drop)
    };

    match phase {
        Phase::Load | Phase::Snapshot => Ok(()),
        Phase::Maintenance(_) => writers::keep_writing(case, batch, FEW_WRITES).await,
        Phase::Takeover => writers::write(case, batch, FEW_WRITES).await,
        Phase::Start => {
            writers::write(case, batch, FEW_WRITES).await?;
            kill().await
        }
        Phase::CatchUp => {
            kill().await?;
            let backlog = (interval.max(retained) / 3).clamp(1, LONGEST_BACKLOG);
            writers::write(case, batch, backlog).await
        }
        Phase::Install if retained <= LONGEST_BACKLOG => {
            kill().await?;
            writers::write(case, batch, retained + interval * 5 / 2).await
        }
        // A restart makes the others forget what they retain, which is quicker than writing.
        Phase::Install => {
            kill().await?;
            writers::write(case, batch, interval * 5 / 2).await?;
            restart(case, &case.healthy_replicas()).await?;

            let workers = case.served_workers();
            let limit = case.servers.recovery;
            let served = recovery::await_grant(case, &workers, Lease::Ordinary, limit).await;
            served
                .map(drop)
                .map_err(|_| Stop::Missing("the restarted servers granted no lock".into()))
        }
    }
}

async fn restart(case: &Arc<SharedCase>, nodes: &[usize]) -> Result<(), Stop> {
    let injected = faults::begin(case, (ServerFault::Restart, Role::Same), nodes).await?;
    let id = injected.id;
    injection::undo(case, move |own| own == id).await
}

/// Begins a phase with the steps that must not be interrupted.
pub(super) async fn begin_phase(
    case: &Arc<SharedCase>,
    phase: Phase,
    node: usize,
) -> Result<(), Stop> {
    match phase {
        Phase::Start | Phase::CatchUp | Phase::Install => {
            faults::end_fault(case, Role::Node(node)).await.map(drop)
        }
        // Without a hook, the server at least takes part in an election.
        Phase::Takeover if !case.servers.can_transfer => {
            let leader = faults::bind(case, ServerFault::Restart, Role::Leader).await?;
            restart(case, &leader).await
        }
        _ => Ok(()),
    }
}

/// Runs the phase to its end on the server of `disk`. The future is dropped if that disk freezes.
pub(super) async fn run_phase(
    case: &Arc<SharedCase>,
    phase: Phase,
    disk: &Disk,
    batch: &Arc<Batch>,
) -> Result<(), Stop> {
    let node = disk.node;
    let operations = || disk.ask(&Request::Poll).map(|seen| seen.count);

    match phase {
        Phase::Load => writers::write(case, batch, FEW_WRITES).await?,
        Phase::Snapshot => {
            writers::write(case, batch, case.servers.snapshot_writes + FEW_WRITES).await?
        }
        Phase::Start | Phase::CatchUp | Phase::Install => {
            recovery::await_recovery(case).await?;

            // A server that forwards requests serves before it has caught up, so it must also
            // store a write.
            let (before, end) = (operations()?, now() + recovery::failover_limit(case));
            while phase.needs_peers() && operations()? == before && now() < end {
                sleep(LINGER / 2).await;
                recovery::await_recovery(case).await?;
            }
        }
        Phase::Takeover => {
            if let Some(hook) = &case.env.service.transfer_leader {
                case.announce(&[node], "asked to lead");
                // The recording shows whether the server reacted.
                let _ = hook.transfer(Some(ProcId::Node(node as u32))).await;
            }

            // The phase ends with the election, so that routine writes do not dilute its
            // points.
            monitor::await_leader(case, case.servers.recovery).await;
            sleep(LINGER / 5).await;
            return Ok(());
        }
        Phase::Maintenance(name) => {
            case.announce(&[node], &format!("asked to run `{name}`"));
            if let Some(system) = &case.cluster.service {
                let done = system.maintain(&case.cluster.host, name, node).await;
                batch.stop.cancel();
                done.map_err(|why| Stop::Missing(format!("`{name}` failed: {why}")))?;
            }
        }
    }

    sleep(LINGER).await;
    Ok(())
}
