//! Checks a scenario against what the lock service offers. It rejects a scenario that the service
//! cannot run, such as one that needs shared locks if there are none.

use std::time::Duration;

use fencepost_checker::checks::{self};
use fencepost_checker::verdict::Expected;
use fencepost_systems::host::Site;
use fencepost_systems::scenario::{Mode, Scenario};
use fencepost_systems::system::{Facts, System};
use fencepost_testbed::{RunError, StoreService};
use fencepost_workloads::stores::store::Home;
use fencepost_workloads::stores::witness::SEQUENCER;
use fencepost_workloads::stores::{self};

use super::reach;

/// Rejects faults that need more servers than the run starts. On external servers, it rejects those
/// for which the system file has no command.
pub(super) fn may_touch(s: &Scenario, system: &dyn System) -> Result<(), RunError> {
    let hook = |deed| reach::has_hook(&s.system, deed);
    let checked = match system.running() {
        Some(running) => reach::allowed(&s.all_plans(), Some(&running), &hook),
        None => reach::by_size(s, system),
    };
    checked.map_err(|why| RunError::Unfit(format!("system `{}` {why}", s.system)))
}

/// Rejects a store that cannot be used with the scenario's system.
pub(super) fn store_fits(s: &Scenario, system: &dyn System) -> Result<(), RunError> {
    let kind = stores::find(&s.store.kind).map_err(|e| RunError::Wrong(e.to_string()))?;
    let client = system.client(&Site::planned(s.host));
    let shares_servers = matches!(kind.home, Home::Server | Home::Cluster);
    if shares_servers && !client.name.starts_with(kind.name) {
        return Err(RunError::Unfit(format!(
            "store `{}` keeps its data in a system of the same kind, but the system is `{}`; change `store.kind` or --system",
            kind.name, s.system
        )));
    }

    let Some(service) = &s.store.system else {
        return Ok(());
    };
    if let Some(why) = s.why_not_own_store() {
        return Err(RunError::Unfit(format!(
            "--store {service} is for the worker's own store, but {why}; remove --store"
        )));
    }
    StoreService::check(service, s.host).map(drop)
}

/// Rejects a scenario that needs a feature which the lock lacks.
pub(super) fn fits(s: &Scenario, facts: &Facts) -> Result<(), RunError> {
    let unfit = |why: String| Err(RunError::Unfit(format!("system `{}` {why}", s.system)));
    let expects = |check: &str, answers: &[Expected]| {
        s.expect.get(check).is_some_and(|e| answers.contains(e))
    };
    let lacks = |what: &str, promise: &str| {
        unfit(format!(
            "has no {what}; if your own lock has them, declare `promises.{promise} = true`"
        ))
    };
    let modes = s.modes();
    if modes.contains(&Mode::Shared) && !facts.shared {
        return lacks("shared locks", "shared");
    }
    if modes.contains(&Mode::Semaphore) && !facts.semaphore {
        return lacks("semaphores", "semaphore");
    }
    if s.reenters() && !facts.reentrant {
        return lacks("re-entrant locks", "reentrant");
    }
    for check in [checks::LEASE_OVERRUN, checks::DOUBLE_HOLDER_LIMIT] {
        if !facts.lease && expects(check, &[Expected::Violated]) {
            return unfit(format!(
                "has no lease (a hold ends with its connection), so `{check}` cannot have the expected result"
            ));
        }
    }
    let stale = checks::STALE_FENCE_ACCEPTED;
    // Without tokens, a lost update still shows that the store accepted a late write.
    let shows_lost_update = expects(checks::LOST_UPDATE, &[Expected::Violated]);
    let needs_token = expects(stale, &[Expected::Holds])
        || (expects(stale, &[Expected::Violated]) && !shows_lost_update);
    if !facts.fence && needs_token {
        return unfit(format!(
            "grants no fencing token, so `{stale}` cannot have the expected result"
        ));
    }
    if !facts.fifo && expects(checks::FAIR, &[Expected::Violated, Expected::Holds]) {
        return unfit("does not promise FIFO order, which `fair` requires".into());
    }
    if facts.lease && s.shortest_ttl() < Duration::from_millis(facts.min_ttl_ms) {
        return unfit(format!(
            "grants no lease below {} ms; set `lease.ttl` higher",
            facts.min_ttl_ms
        ));
    }
    let store = stores::find(&s.store.kind).map_err(|e| RunError::Wrong(e.to_string()))?;
    if s.store.sequencer && !(store.home == Home::Witness && s.store.fenced) {
        return Err(RunError::Wrong(
            "`store.sequencer` needs `store.kind = \"witness\"` and `store.fenced = true`".into(),
        ));
    }
    if s.store.sequencer && facts.name != SEQUENCER {
        return unfit(format!(
            "cannot report whether a token is current, which `store.sequencer` needs; use {SEQUENCER}"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_systems::scenario::find;
    use fencepost_systems::system::{Params, open};

    use super::*;

    fn facts(system: &str) -> Facts {
        open(system, Params::new()).unwrap().facts()
    }

    fn refused(scenario: &str, system: &str) -> Option<String> {
        let mut s = find(scenario).unwrap();
        s.system = system.into();
        fits(&s, &facts(system)).err().map(|e| e.to_string())
    }

    #[test]
    fn a_pause_past_the_lease_needs_a_lease() {
        let why = refused("kleppmann-pause", "postgres").unwrap();
        assert!(why.contains("`postgres` has no lease"), "{why}");
        assert!(refused("healthy", "postgres").is_none());
        assert!(refused("kleppmann-pause", "etcd").is_none());
    }

    #[test]
    fn a_fenced_store_needs_a_fence() {
        let why = refused("kleppmann-pause-fenced", "redlock").unwrap();
        assert!(why.contains("no fencing token"), "{why}");
        assert!(refused("redlock-client-pause", "redlock").is_none());
        assert!(refused("kleppmann-pause", "redlock").is_none());
    }

    #[test]
    fn a_sequencer_needs_a_service_that_checks_it_and_a_store_that_asks() {
        assert!(
            refused("sequencer", "redis")
                .unwrap()
                .contains("is current")
        );
        assert!(refused("sequencer", "raftlock").is_none());
        let mut s = find("sequencer").unwrap();
        s.store.fenced = false;
        assert!(fits(&s, &facts("raftlock")).is_err());
    }

    #[test]
    fn an_order_of_waiters_is_asked_only_of_who_promises_one() {
        assert!(
            refused("fifo-waiters", "redis")
                .unwrap()
                .contains("FIFO order")
        );
        assert!(refused("fifo-waiters", "etcd").is_none());
    }
}
