//! Chooses the settings with which a client case and the survey are saved and checked.

use std::path::Path;

use fencepost_history::Mode;
use fencepost_history::run::{CaseKind, Rules, Waiver};
use fencepost_nemesis::schedule::Span;
use fencepost_reports::suite::CaseResult;
use fencepost_systems::scenario::Scenario;
use fencepost_systems::system::Intervention;

use crate::client::cases::{Case, Lease};
use crate::client::driver::ClientCase;
use crate::client::findings::examine;
use crate::engine::folder::{Folder, assign, planned_survey, scenario};
use crate::lock::{Action, Lock, PERMITS, REALISTIC_LEASE};
use crate::options::Options;
use crate::workers::Cluster;

/// Prepares the folder of an attempt at `case`, with its mode, time limits and rules.
pub(super) fn folder<'a>(
    options: &Options,
    cluster: &'a Cluster,
    lock: &Lock,
    mut planned: CaseResult,
    dir: &Path,
    case: &Case,
) -> Folder<'a> {
    let actions = case.actions(lock);
    let has_write = actions.contains(&Action::BeginWrite);

    let mut scenario = scenario(options, &planned, lock);
    scenario.mode = case.mode;
    if case.mode == Mode::Semaphore {
        scenario.permits = PERMITS;
    }
    // A lock that its holder has given up may stay taken for the rest of that holder's lease.
    if case.lease() == Lease::Realistic {
        scenario.allow.recovery = Span::Fixed((lock.expiry() + REALISTIC_LEASE) * 2);
    }
    if has_write {
        scenario.load.workload = Scenario::default().load.workload;
    }

    planned.includes = case.smaller_cases();
    let mut folder = Folder::new(cluster, lock, scenario, planned, dir, examine);
    folder.store_log = has_write.then_some(cluster.store_log.as_path());

    let rules = &mut folder.run.rules;
    add_rules(rules);
    rules.waivers.extend(case.waiver(lock));
    // An operator that guesses may delete only a part of the lock. If the remaining keys block
    // the lock, the case does not apply, and the client is not to blame.
    if actions.contains(&Action::Intervene(Intervention::Delete)) && lock.operator.guesses_keys() {
        rules.waivers.push(Waiver::GuessedKeys);
    }
    folder
}

/// Creates the survey's folder, and starts to save the history of `probe` in it.
pub(crate) fn folder_of_probe<'a>(
    options: &Options,
    cluster: &'a Cluster,
    probe: &mut ClientCase,
    test: &Path,
) -> Folder<'a> {
    let mut planned = planned_survey(options, "acquire");

    // The survey does what the cases `acquire`, `renew` and `release` do. A known bug of one of
    // them therefore fails the survey too, and not by chance.
    planned.includes = ["acquire", "renew", "release"].map(String::from).into();
    let dir = assign(test, &mut planned);

    let scenario = scenario(options, &planned, &probe.lock);
    let mut folder = Folder::new(cluster, &probe.lock, scenario, planned, &dir, examine);
    add_rules(&mut folder.run.rules);
    folder.set_source(&probe.seen.sent_from);
    folder.begin(&mut probe.recorder);
    folder
}

/// Adds the rules of every client case.
fn add_rules(rules: &mut Rules) {
    rules.set_case(CaseKind::Client);
    rules.tolerates_late_writes = true;
    rules.tolerates_silent_holders = true;
    rules.tolerates_wasted_work = true;
    rules.tolerates_early_revocations = true;
    rules.waives_load_checks = true;
}
