//! Chooses the settings with which a case of the worker's own store is saved and checked.

use std::path::Path;

use fencepost_checker::checks;
use fencepost_history::run::OwnStore;
use fencepost_history::{Expected, Workload};
use fencepost_reports::suite::CaseResult;

use crate::engine::folder::Folder;
use crate::lock::Lock;
use crate::options::Options;
use crate::store::findings::examine;
use crate::workers::Cluster;

/// Prepares the folder of an attempt at a case of `store`. Its holders ignore their deadlines, so
/// of the lock's checks only those count whose violation would defeat any store.
pub(super) fn folder<'a>(
    options: &'a Options,
    cluster: &'a Cluster,
    lock: &Lock,
    planned: CaseResult,
    dir: &Path,
    store: OwnStore,
) -> Folder<'a> {
    let mut folder = Folder::new(options, cluster, lock, planned, dir, examine);
    let counts = |name: &str| {
        checks::OF_THE_STORE.contains(&name)
            || name == checks::FENCE_MONOTONIC
            || (name == checks::DOUBLE_HOLDER_SERVICE && lock.facts.lease)
    };
    let waived = checks::result_names().filter(|name| !counts(name) && !store.without_lock);
    folder.scenario.expect = waived.map(|name| (name.into(), Expected::Any)).collect();
    folder.scenario.load.workload = Workload::Register;
    folder.store = Some(store);
    folder
}
