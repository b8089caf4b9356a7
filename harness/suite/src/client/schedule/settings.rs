//! Chooses the settings with which a client case and the survey are saved and checked.

use std::path::Path;

use fencepost_checker::checks;
use fencepost_history::{Expected, Mode};
use fencepost_nemesis::schedule::Span;
use fencepost_reports::suite::CaseResult;
use fencepost_systems::scenario::Scenario;
use fencepost_systems::system::Intervention;

use crate::client::cases::{Case, Lease};
use crate::client::driver::ClientCase;
use crate::client::findings::examine;
use crate::engine::folder::{Folder, assign, planned_survey};
use crate::lock::{Action, Lock, PERMITS, REALISTIC_LEASE};
use crate::options::Options;
use crate::workers::Cluster;

/// The checks that a lock violates if it stays taken although nobody holds it.
const OF_STUCK_LOCKS: [&str; 4] = [
    checks::FREED_IN_TIME,
    checks::FREED_IN_TIME_ORPHAN,
    checks::FREED_IN_TIME_LEAK,
    checks::USABLE,
];

/// Prepares the folder of an attempt at `case`, with its mode, waived checks and time limits.
pub(super) fn folder<'a>(
    options: &'a Options,
    cluster: &'a Cluster,
    lock: &Lock,
    planned: CaseResult,
    dir: &Path,
    case: &Case,
) -> Folder<'a> {
    let mut folder = Folder::new(options, cluster, lock, planned, dir, examine);
    folder.planned.includes = case.smaller_cases();
    let s = &mut folder.scenario;
    (s.mode, folder.waiver) = (case.mode, case.waiver(lock));
    let waived = folder.waiver.iter().flat_map(|w| w.checks);
    s.expect
        .extend(waived.map(|check| ((*check).into(), Expected::Any)));

    // An operator that guesses may delete only a part of the lock. If the remaining keys block
    // the lock, the case does not apply, and the client is not to blame.
    let deletion = Action::Intervene(Intervention::Delete);
    if case.actions(lock).contains(&deletion) && lock.operator.guesses_keys() {
        s.expect
            .extend(OF_STUCK_LOCKS.map(|check| (check.into(), Expected::Any)));
    }

    if case.mode == Mode::Semaphore {
        s.permits = PERMITS;
    }
    // A lock that its holder has given up may stay taken for the rest of that holder's lease.
    if case.lease() == Lease::Realistic {
        s.allow.recovery = Span::Fixed((lock.expiry() + REALISTIC_LEASE) * 2);
    }
    if case.actions(lock).contains(&Action::BeginWrite) {
        s.load.workload = Scenario::default().load.workload;
    }
    folder
}

/// Creates the survey's folder, and starts to save the history of `probe` in it.
pub(crate) fn folder_of_probe<'a>(
    options: &'a Options,
    cluster: &'a Cluster,
    probe: &mut ClientCase,
    test: &Path,
) -> Folder<'a> {
    let mut planned = planned_survey(options, "acquire");

    // The survey does what the cases `acquire`, `renew` and `release` do. A known bug of one of
    // them therefore fails the survey too, and not by chance.
    planned.includes = ["acquire", "renew", "release"].map(String::from).into();
    let dir = assign(test, &mut planned);
    let mut folder = Folder::new(options, cluster, &probe.lock, planned, &dir, examine);
    // A client case does not check this either.
    folder
        .scenario
        .expect
        .insert(checks::REVOKED_EARLY.into(), Expected::Any);
    folder.set_source(&probe.seen.sent_from);
    folder.begin(&mut probe.recorder);
    folder
}
