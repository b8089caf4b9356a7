//! Chooses the settings with which a server case is saved and checked.

use std::path::Path;

use fencepost_checker::checks;
use fencepost_history::Expected;
use fencepost_nemesis::schedule::Span;
use fencepost_reports::suite::CaseResult;
use fencepost_systems::scenario::Scenario;

use crate::engine::folder::Folder;
use crate::lock::Lock;
use crate::options::Options;
use crate::servers::cases::FREED_FACTOR;
use crate::servers::findings::examine;
use crate::workers::Cluster;

/// The checks of client behaviour, which do not fail a server case.
const OF_CLIENTS: [&str; 3] = [
    checks::DOUBLE_HOLDER_CLIENT,
    checks::RETURNS_IN_TIME,
    checks::DEADLOCK,
];

/// Prepares the folder of an attempt at a server case, which checks the service and not its client.
pub(super) fn folder<'a>(
    options: &'a Options,
    cluster: &'a Cluster,
    lock: &Lock,
    planned: CaseResult,
    dir: &Path,
) -> Folder<'a> {
    let mut folder = Folder::new(options, cluster, lock, planned, dir, examine);
    let s = &mut folder.scenario;

    // The checks of client behaviour are waived, with one exception. If a lock renews
    // automatically, `DOUBLE_HOLDER_CLIENT` still counts, because a lost renewal shows only in
    // the client's claims.
    let is_of_client =
        |check: &&str| *check != checks::DOUBLE_HOLDER_CLIENT || !lock.facts.self_renewing;
    let of_clients = OF_CLIENTS.into_iter().filter(is_of_client);
    s.expect
        .extend(of_clients.map(|check| (check.into(), Expected::Any)));
    s.expect
        .insert(checks::REVOKED_EARLY.into(), Expected::NotViolated);
    s.load.workload = Scenario::default().load.workload;
    s.allow.freed_factor = FREED_FACTOR.into();
    s.allow.recovery = Span::Fixed(lock.expiry() * FREED_FACTOR);
    folder
}
