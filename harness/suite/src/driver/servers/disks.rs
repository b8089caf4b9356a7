//! Controls the FUSE disks of a server case, and cuts their power.

use std::sync::Arc;

use fencepost_nemesis::fuse_disk::breakpoint::{Recording, Request};
use fencepost_nemesis::fuse_disk::control::Control;
use serde_json::json;

use super::shared::SharedCase;
use crate::driver::core::{Driver, Stop};
use crate::driver::process::now;

/// Controls the disk of one server. Dropping this value unfreezes the disk.
pub(super) struct Disk(Control);

impl Disk {
    pub(super) fn ask(&self, request: &Request) -> Result<Recording, Stop> {
        let response = self.0.breakpoint(request);
        response.map_err(|e| Stop::Missing(format!("a server's disk did not respond: {e}")))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = self.ask(&Request::Resume);
    }
}

impl SharedCase {
    pub(super) fn disk_of(&self, node: usize) -> Result<Disk, Stop> {
        let control = self.env.nodes[node].data_dir().map(Control::open);
        let disk = control.and_then(Result::ok).map(Disk);
        disk.ok_or(Stop::Missing(format!("server {node} has no FUSE disk")))
    }

    /// Injects the fault whose receipts prove that the disks lose unsynced writes, and count them.
    pub(super) async fn track_writes(self: &Arc<Self>, nodes: &[usize]) -> Result<(), Stop> {
        for node in nodes {
            self.disk_of(*node)?.ask(&Request::KeepPower)?;
        }
        let tracking = self
            .inject(("disk-lost-fsync", json!({"honest": true})), nodes)
            .await?;
        self.faults.lock().write_tracking = Some(tracking.id);
        Ok(())
    }

    pub(super) async fn stop_tracking_writes(self: &Arc<Self>) -> Result<(), Stop> {
        let tracking = self.faults.lock().write_tracking.take();
        self.undo(move |id| Some(id) == tracking.as_deref()).await
    }

    /// Cuts the power of killed servers, and records what they lose. With a seed, a random part of
    /// their unsynced changes survives, as on ext4. Without one, they lose all that POSIX allows.
    pub(super) async fn cut_power(&self, nodes: &[usize], seed: Option<u64>) -> Result<(), Stop> {
        let mut losses = Vec::new();
        for &node in nodes {
            let request = match seed.map(|seed| seed ^ node as u64) {
                None => Request::CutPowerAsPosixAllows,
                seed => Request::CutPower { seed },
            };
            let lost = self.disk_of(node)?.ask(&request)?.lost;
            let server = self.named(&[node]);
            losses.extend(lost.iter().map(|what| format!("{what} on {server}")));
        }
        let record = |driver: &mut Driver| {
            driver
                .evidence
                .power_cuts
                .push((driver.state.time(now()), losses))
        };
        self.remote.with(record).await;
        Ok(())
    }
}
