//! Chooses the settings with which a server case is saved and checked.

use std::path::Path;

use fencepost_history::run::CaseKind;
use fencepost_nemesis::schedule::Span;
use fencepost_reports::suite::CaseResult;
use fencepost_systems::scenario::Scenario;

use crate::engine::folder::{Folder, scenario};
use crate::lock::Lock;
use crate::options::Options;
use crate::servers::cases::FREED_FACTOR;
use crate::servers::findings::examine;
use crate::workers::Cluster;

/// Prepares the folder of an attempt at a server case, which checks the service and not its client.
pub(super) fn folder<'a>(
    options: &Options,
    cluster: &'a Cluster,
    lock: &Lock,
    planned: CaseResult,
    dir: &Path,
) -> Folder<'a> {
    let mut scenario = scenario(options, &planned, lock);
    scenario.load.workload = Scenario::default().load.workload;
    scenario.allow.freed_factor = FREED_FACTOR.into();
    scenario.allow.recovery = Span::Fixed(lock.expiry() * FREED_FACTOR);

    let mut folder = Folder::new(cluster, lock, scenario, planned, dir, examine);
    folder.store_log = Some(cluster.store_log.as_path());
    folder.run.nodes = Some(cluster.env.as_ref().map_or(0, |env| env.nodes.len() as u64));

    let rules = &mut folder.run.rules;
    rules.set_case(CaseKind::Server);
    rules.tolerates_late_writes = true;
    rules.tolerates_wasted_work = true;
    rules.waives_load_checks = true;
    rules.waives_client_checks = true;
    folder
}
