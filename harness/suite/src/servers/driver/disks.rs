//! Controls the FUSE disks of a server case, and cuts their power.

use std::sync::Arc;

use fencepost_nemesis::fuse_disk::breakpoint::{Recording, Request};
use fencepost_nemesis::fuse_disk::control::Control;
use fencepost_nemesis::presets;

use super::injection;
use super::shared::SharedCase;
use crate::workers::proof::Stop;

/// Controls the disk of one server. Dropping this value unfreezes the disk.
pub(super) struct Disk {
    pub node: usize,
    control: Control,
}

impl Disk {
    pub(super) fn ask(&self, request: &Request) -> Result<Recording, Stop> {
        let response = self.control.breakpoint(request);
        response.map_err(|e| Stop::Missing(format!("a server's disk did not respond: {e}")))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = self.ask(&Request::Resume);
    }
}

pub(super) fn disk_of(case: &SharedCase, node: usize) -> Result<Disk, Stop> {
    let control = case.env.nodes[node].data_dir().map(Control::open);
    let disk = control
        .and_then(Result::ok)
        .map(|control| Disk { node, control });
    disk.ok_or(Stop::Missing(format!("server {node} has no FUSE disk")))
}

/// Makes the disks track their unsynced writes. The receipts of the injected fault prove that the
/// disks lose those writes, and count them.
pub(super) async fn track_writes(case: &Arc<SharedCase>, nodes: &[usize]) -> Result<(), Stop> {
    for node in nodes {
        disk_of(case, *node)?.ask(&Request::KeepPower)?;
    }

    let tracking = injection::inject(case, presets::lose_unsynced_writes(), nodes).await?;
    case.faults.lock().write_tracking = Some(tracking.id);
    Ok(())
}

pub(super) async fn stop_tracking_writes(case: &Arc<SharedCase>) -> Result<(), Stop> {
    let tracking = case.faults.lock().write_tracking.take();
    injection::undo(case, move |id| Some(id) == tracking.as_deref()).await
}

/// Cuts the power of killed servers, and records what they lose. With a seed, a random part of
/// their unsynced changes survives, as on ext4. Without one, they lose all that POSIX allows.
pub(super) fn cut_power(case: &SharedCase, nodes: &[usize], seed: Option<u64>) -> Result<(), Stop> {
    let mut losses = Vec::new();
    for &node in nodes {
        let request = match seed.map(|seed| seed ^ node as u64) {
            None => Request::CutPowerAsPosixAllows,
            seed => Request::CutPower { seed },
        };
        let lost = disk_of(case, node)?.ask(&request)?.lost;
        let server = case.named(&[node]);
        losses.extend(lost.iter().map(|what| format!("{what} on {server}")));
    }

    let mut recorder = case.clients.recorder();
    let time = recorder.time();
    recorder.evidence.power_cuts.push((time, losses));
    Ok(())
}
