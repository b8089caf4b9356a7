//! Prepares the servers' FUSE disks for a power cut.

use std::sync::Arc;

use fencepost_nemesis::fuse_disk::breakpoint::Request;
use fencepost_nemesis::fuse_disk::control::Control;
use fencepost_systems::host::Unit;

use crate::RunError;

/// Makes durable what the servers wrote at their first start. By default, Linux does that within
/// about 30 s, so a cluster that has been in service cannot lose those writes.
///
/// # Errors
/// If a FUSE disk does not respond. Other disks are skipped, because they never lose a write.
pub fn persist_first_start(nodes: &[Arc<Unit>]) -> Result<(), RunError> {
    for dir in nodes.iter().filter_map(|node| node.data_dir()) {
        if let Ok(control) = Control::open(dir) {
            control
                .breakpoint(&Request::SyncAll)
                .map_err(RunError::io(dir.display().to_string()))?;
        }
    }
    Ok(())
}
