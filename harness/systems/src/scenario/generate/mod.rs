//! Makes an ordinary scenario from a list of faults, the system's promises and a seed
//! (docs/guides/running-under-faults.md). Nothing here does I/O.
//!
//! Each seed leaves out some forms of each fault and some kinds of client, so that the others occur
//! more often. This is swarm testing (Groce and others, ISSTA 2012).

mod clients;
mod list;
mod schedule;
mod script;
mod sharing;
mod situations;
#[cfg(test)]
mod tests;

use std::time::Duration;

use fencepost_checker::checks;
use fencepost_checker::verdict::Expected;
use fencepost_history::FaultName;
use fencepost_nemesis::schedule::Span;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

pub use self::list::{FaultList, Impossible, Possible};
use super::types::{Scenario, longest};
use crate::system::Facts;

/// A holder can keep a lease of this length through an ordinary election.
const LEASE: Duration = Duration::from_secs(3);
const DEFAULT_RATE: f64 = 100.0;
const DEFAULT_DURATION: Duration = Duration::from_secs(60);
/// The audit lasts this much longer than a lease, after which no fault excuses a stale claim.
const FINAL_CLAIMS: Duration = Duration::from_secs(1);

impl FaultList {
    /// The settings that the command line may override before [`generate`] completes them.
    pub fn defaults(&self) -> Scenario {
        let mut scenario = Scenario {
            name: format!("faults-{self}").replace(',', "-"),
            about: format!("Clients of several kinds share locks under the faults `{self}`."),
            workers: script::WORKERS,
            audited: true,
            take_turns: *self != FaultList::Named(Vec::new()),
            ..Scenario::default()
        };
        (scenario.load.rate, scenario.load.best_effort) = (DEFAULT_RATE, true);
        scenario.load.duration = Span::Fixed(DEFAULT_DURATION);
        scenario
    }
}

/// Adds the clients, the situations, the fault plans and the expected results to
/// [`FaultList::defaults`].
pub fn generate(
    mut scenario: Scenario,
    faults: &[Possible],
    facts: &Facts,
    servers: usize,
    seed: u64,
) -> Scenario {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let ttl = LEASE.max(Duration::from_millis(facts.min_ttl_ms));
    scenario.lease.ttl = Span::Fixed(ttl);
    clients::add(&mut scenario, &mut rng);
    for check in [checks::DOUBLE_HOLDER_SERVICE, checks::LOST_UPDATE] {
        scenario.expect.insert(check.into(), Expected::Holds);
    }

    // The situations take their time from the duration, but leave at least half of it.
    scenario.situations = situations::of(faults, servers);
    scenario.permits = sharing::PERMITS;
    let duration = longest(&scenario.load.duration, ttl);
    let rest = duration.saturating_sub(scenario.situation_time());
    scenario.load.duration = Span::Fixed(rest.max(duration / 2));
    if faults.is_empty() {
        return scenario;
    }

    let has = |name: FaultName| faults.iter().any(|fault| fault.name == name);
    scenario.load.calm = Span::Fixed(ttl + FINAL_CLAIMS);
    scenario.faults = schedule::turns(faults, &scenario, &mut rng);
    if has(FaultName::Pause) && facts.lease {
        let pauses = schedule::late_writes(&scenario, time_to_free(&scenario, facts));
        scenario.faults.extend(pauses);
    }
    if has(FaultName::PowerCut) {
        scenario.params.insert("disk".into(), "layered".into());
    }
    scenario
}

/// How long `freed-in-time` lets an abandoned lock stay taken.
fn time_to_free(scenario: &Scenario, facts: &Facts) -> Duration {
    let ttl = scenario.ttl();
    if facts.ends_with_connection || !facts.lease {
        return longest(&scenario.allow.recovery, ttl);
    }
    let leases = scenario.load.mix.iter().flat_map(|kind| &kind.ttl);
    let longest_lease = leases.fold(ttl, |most, lease| most.max(longest(lease, ttl)));
    let lock_delay = Duration::from_millis(facts.lock_delay_ms);
    (longest_lease + lock_delay).mul_f64(scenario.allow.freed_factor)
}
