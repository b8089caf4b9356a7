//! Checks a scenario against what the lock service offers. It rejects a scenario that the service
//! cannot run, such as one that needs shared locks if there are none. It also adapts the
//! expectations to a service that replaces the scenario's own.

use std::time::Duration;

use fencepost_checker::checks::{self};
use fencepost_checker::verdict::{Excuse, Expected};
use fencepost_systems::host::Running;
use fencepost_systems::scenario::{Mode, Scenario};
use fencepost_systems::system::Facts;
use fencepost_testbed::RunError;
use fencepost_workloads::stores::store::Home;
use fencepost_workloads::stores::witness::SEQUENCER;
use fencepost_workloads::stores::{self};

use super::reach;

/// Rejects faults on external servers, unless their system file has commands that inject them.
pub(super) fn may_touch(s: &Scenario, running: Option<&Running>) -> Result<(), RunError> {
    let hook = |deed| reach::has_hook(&s.system, deed);
    reach::allowed(&s.all_plans(), running, &hook)
        .map_err(|why| RunError::Unfit(format!("system `{}` {why}", s.system)))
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

fn demanded(s: &Scenario, check: &str) -> bool {
    s.expect.get(check) == Some(&Expected::Holds)
}

fn allow(s: &mut Scenario, excuse: Excuse) {
    if !s.allow.excuses.contains(&excuse) {
        s.allow.excuses.push(excuse);
    }
}

/// Relaxes a scenario whose service `--system` has replaced, so that the checker may excuse
/// violations that the new service does not promise to prevent. Returns notes on the waived checks.
pub fn undemand(s: &mut Scenario, facts: &Facts) -> Vec<String> {
    let mut why = Vec::new();
    allow(s, Excuse::Crash);
    allow(s, Excuse::Failover);
    if s.store.fenced && !facts.fence {
        allow(s, Excuse::LateWrite);
    }
    if !facts.lease {
        let mut rests_on_leases = vec![checks::LEASE_OVERRUN];
        rests_on_leases.extend((!facts.ends_with_connection).then_some(checks::FREED_IN_TIME));
        // Without a lease, no client holds an expired lock that it could release late.
        rests_on_leases.extend((!s.story.again).then_some(checks::OWNER_ONLY));
        rests_on_leases.retain(|check| demanded(s, check));
        let reason = "it has no lease: a hold ends with its connection";
        why.extend(undemanded(s, &rests_on_leases, reason));
        // Nothing exercises these checks here, but a violation must still fail the run.
        for check in rests_on_leases {
            s.expect.remove(check);
        }
    }
    why
}

/// Allows a write after the lease if the service's lock-delay is shorter than `own_delay_ms`, that
/// of the scenario's own service. Returns a note about the waived check.
pub fn undelay(s: &mut Scenario, facts: &Facts, own_delay_ms: u64) -> Option<String> {
    if !facts.lease || facts.lock_delay_ms >= own_delay_ms || !demanded(s, checks::LEASE_OVERRUN) {
        return None;
    }
    allow(s, Excuse::LateWrite);
    s.expect.insert(checks::LEASE_OVERRUN.into(), Expected::Any);
    let reason = match facts.lock_delay_ms {
        0 => "it has no lock-delay",
        _ => "its lock-delay is shorter than the scenario's",
    };
    undemanded(s, &[checks::LEASE_OVERRUN], reason)
}

/// Waives `double-holder.client` if the scenario turns the worker's deadline check off, and returns
/// why. A user's lock that does not renew then outlives its lease through no bug of its own.
pub fn waive_unchecked_deadline(s: &mut Scenario) -> Option<String> {
    let check = checks::DOUBLE_HOLDER_CLIENT;
    let named = s.expect.contains_key(check) || s.expect.contains_key(checks::DOUBLE_HOLDER);
    if named || *s.params.get("deadline_check")? != false {
        return None;
    }
    s.expect.insert(check.into(), Expected::Any);
    Some(format!(
        "{check} is waived, because the scenario turns off the worker's deadline check"
    ))
}

fn undemanded(s: &Scenario, checks: &[&str], reason: &str) -> Option<String> {
    let which = checks.join(", ");
    (!checks.is_empty()).then(|| format!("waived for {}: {which}, because {reason}", s.system))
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
    fn another_system_gets_excuses_and_no_check_is_waived() {
        for (system, late_write) in [("redis-failover", false), ("redlock", true)] {
            let mut s = find("leader-kill").unwrap();
            assert!(undemand(&mut s, &facts(system)).is_empty());
            assert_eq!(s.expect, find("leader-kill").unwrap().expect);
            assert_eq!(s.allow.excuses[..2], [Excuse::Crash, Excuse::Failover]);
            assert_eq!(s.allow.excuses.contains(&Excuse::LateWrite), late_write);
        }
    }

    #[test]
    fn a_dead_holder_frees_nothing_where_neither_lease_nor_connection_ends() {
        let mut s = find("dead-holder").unwrap();
        assert!(undemand(&mut s, &facts("etcd")).is_empty());
        assert_eq!(s.expect["freed-in-time"], Expected::Holds);
        assert!(undemand(&mut s, &facts("postgres")).is_empty());
        let for_good = Facts {
            ends_with_connection: false,
            ..facts("postgres")
        };
        let why = undemand(&mut s, &for_good);
        assert!(
            why[0].contains("freed-in-time, because it has no lease"),
            "{why:?}"
        );
        assert!(
            !s.expect.contains_key("freed-in-time"),
            "none may be violated"
        );
        let mut s = find("concurrent-renewals").unwrap();
        undemand(&mut s, &facts("postgres"));
        assert!(!s.expect.contains_key("owner-only"));
    }

    #[test]
    fn what_a_lock_delay_made_good_is_not_demanded_without() {
        let mut s = find("lock-delay").unwrap();
        assert_eq!(undelay(&mut s, &facts("postgres"), 4000), None);
        assert_eq!(undelay(&mut s, &facts("consul"), 1000), None);
        let why = undelay(&mut s, &facts("redis"), 4000).unwrap();
        assert!(why.ends_with("because it has no lock-delay"), "{why}");
        assert_eq!(s.expect["lost-update"], Expected::Holds);
        assert_eq!(s.allow.excuses, [Excuse::LateWrite]);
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
