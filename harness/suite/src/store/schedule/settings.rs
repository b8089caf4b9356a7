//! Chooses the settings with which a case of the worker's own store is saved and checked.

use std::path::Path;

use fencepost_history::Workload;
use fencepost_history::run::{CaseKind, OwnStore, StoreFacts};
use fencepost_reports::suite::CaseResult;

use crate::engine::folder::{Folder, scenario};
use crate::lock::Lock;
use crate::options::Options;
use crate::store::findings::examine;
use crate::workers::Cluster;

/// Prepares the folder of an attempt at a case of `store`. Its holders ignore their deadlines, so
/// of the lock's checks only those count whose violation would defeat any store.
pub(super) fn folder<'a>(
    options: &Options,
    cluster: &'a Cluster,
    lock: &Lock,
    planned: CaseResult,
    dir: &Path,
    store: OwnStore,
) -> Folder<'a> {
    let mut scenario = scenario(options, &planned, lock);
    scenario.load.workload = Workload::Register;

    let mut folder = Folder::new(cluster, lock, scenario, planned, dir, examine);
    folder.run.rules.set_case(CaseKind::Client);
    folder.run.rules.requires_only_fencing = !store.without_lock;
    folder.run.store = StoreFacts::of_own(store);
    folder
}
