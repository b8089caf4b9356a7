//! Checks a scenario against what the lock service offers. It rejects a scenario that the service
//! cannot run, such as one that needs shared locks if there are none. It also waives the expected
//! verdicts that do not apply to the service.

use std::time::Duration;

use fencepost_checker::checks::{self};
use fencepost_checker::verdict::Expected;
use fencepost_nemesis::Target;
use fencepost_nemesis::schedule::Plan;
use fencepost_workloads::stores::store::Home;
use fencepost_workloads::stores::witness::SEQUENCER;
use fencepost_workloads::stores::{self};

use super::reach;
use crate::host::Running;
use crate::scenario::{Mode, Scenario, shortest};
use crate::system::{Facts, Which};
use crate::testbed::RunError;

/// Refuses faults on servers that are somebody else's, where no hook does them.
pub(super) fn may_touch(s: &Scenario, running: Option<&Running>) -> Result<(), RunError> {
    let hook = |deed| match &s.system {
        Which::Described(d) => d.can(deed),
        _ => false,
    };
    reach::allowed(&s.faults, running, &hook)
        .map_err(|why| RunError::Unfit(format!("system `{}` {why}", s.system)))
}

/// Refuses what the lock does not offer.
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
    if !facts.fence && expects(stale, &[Expected::Violated, Expected::Holds]) {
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

/// What is not demanded of a service that takes another's place (`--system`), and why: a line for
/// each reason.
pub(crate) fn undemand(s: &mut Scenario, facts: &Facts) -> Vec<String> {
    let mut why = Vec::new();
    if !facts.fence {
        let mut rests_on_fences = vec![checks::FENCE_MONOTONIC];
        rests_on_fences.extend(s.store.fenced.then_some(checks::LOST_UPDATE));
        rests_on_fences.retain(|check| demanded(s, check));
        tolerate(s, &rests_on_fences, "it grants no fencing token", &mut why);
    }
    if !facts.lease {
        let mut rests_on_leases = vec![checks::LEASE_OVERRUN];
        rests_on_leases.extend((!facts.ends_with_connection).then_some(checks::FREED_IN_TIME));
        // Nobody goes on with a lock that ran out, to release it late.
        rests_on_leases.extend((!s.story.again).then_some(checks::OWNER_ONLY));
        rests_on_leases.retain(|check| demanded(s, check));
        let reason = "it has no lease: a hold ends with its connection";
        why.extend(undemanded(s, &rests_on_leases, reason));
        // They are exercised by nothing here, and a violation would be one all the same.
        for check in rests_on_leases {
            s.expect.remove(check);
        }
    }
    let death = shortest_death(s).filter(|_| !facts.durable);
    let failover = facts.asynchronous && s.faults.iter().any(may_promote);
    if death.is_some() || failover {
        let mut forgotten = vec![checks::FENCE_MONOTONIC, checks::LINEARIZABLE];
        // A release that was forgotten may be repeated.
        forgotten.extend(s.story.again.then_some(checks::OWNER_ONLY));
        // What is forgotten while every lease runs out is given to nobody twice.
        let within_a_lease = failover || death.is_some_and(|down| down < s.ttl());
        forgotten.extend(within_a_lease.then_some(checks::DOUBLE_HOLDER_SERVICE));
        forgotten.retain(|check| s.expect.get(*check) != Some(&Expected::Any));
        let reason = match failover {
            true => {
                "a promoted replica can lack acknowledged writes (Redis documentation, Sentinel and WAIT)"
            }
            false => {
                "a crash can lose acknowledged writes, as the system does not promise `durable`"
            }
        };
        tolerate(s, &forgotten, reason, &mut why);
    }
    why
}

/// Waives what a scenario's own lock-delay guarantees if the service has a shorter one, and returns
/// why.
pub(crate) fn undelay(s: &mut Scenario, facts: &Facts, own_delay_ms: u64) -> Vec<String> {
    let mut why = Vec::new();
    if facts.lease && facts.lock_delay_ms < own_delay_ms {
        let mut kept_back = vec![checks::LEASE_OVERRUN, checks::LOST_UPDATE];
        kept_back.retain(|check| demanded(s, check));
        let reason = match facts.lock_delay_ms {
            0 => "it has no lock-delay",
            _ => "its lock-delay is shorter than the scenario's",
        };
        tolerate(s, &kept_back, reason, &mut why);
    }
    why
}

/// Waives `double-holder.client` if the scenario turns the worker's deadline check off, and returns
/// why. A user's lock that does not renew then outlives its lease through no bug of its own.
pub(crate) fn waive_unchecked_deadline(s: &mut Scenario) -> Option<String> {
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

fn tolerate(s: &mut Scenario, checks: &[&str], reason: &str, why: &mut Vec<String>) {
    why.extend(undemanded(s, checks, reason));
    for check in checks {
        s.expect.insert((*check).into(), Expected::Any);
    }
}

/// The shortest time for which a fault of the scenario keeps a server dead; `None` where none does.
fn shortest_death(s: &Scenario) -> Option<Duration> {
    let kills = |p: &&Plan| {
        p.faults()
            .any(|(fault, hit)| fault.kills() && hit.0.iter().any(Target::is_node))
    };
    // Without a length it lasts to the end of the load.
    let down = |p: &Plan| {
        let span = p.hold.as_ref();
        span.map_or(Duration::MAX, |span| shortest(span, s.ttl()))
    };
    s.faults.iter().filter(kills).map(down).min()
}

/// Whether a fault of the plan may make a service put another server in the place of the one that
/// leads.
fn may_promote(plan: &Plan) -> bool {
    plan.faults().any(|(fault, hit)| {
        // Who is dead with all the others is replaced by nobody.
        let all = fault.kills() && hit.0.contains(&Target::All);
        fault.promotes() && !all && hit.0.iter().any(Target::is_node)
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::scenario::find;
    use crate::system::{Params, open};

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
    fn what_rests_on_fences_is_not_demanded_without() {
        let mut s = find("dead-holder").unwrap();
        undemand(&mut s, &facts("etcd"));
        assert_eq!(s.expect["fence-monotonic"], Expected::Holds);
        undemand(&mut s, &facts("redlock"));
        assert_eq!(s.expect["fence-monotonic"], Expected::Any);
        assert_eq!(s.expect["double-holder.service"], Expected::Holds);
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
        let why = undelay(&mut s, &facts("redis"), 4000);
        assert!(
            why[0].contains("lost-update, because it has no lock-delay"),
            "{why:?}"
        );
        assert_eq!(s.expect["double-holder.service"], Expected::Holds);
        let mut s = find("lock-delay").unwrap();
        undelay(&mut s, &facts("postgres"), 4000);
        undelay(&mut s, &facts("consul"), 1000);
        assert_eq!(s.expect["lost-update"], Expected::Holds);
        undelay(&mut s, &facts("consul"), 4000);
        assert_eq!(s.expect["lost-update"], Expected::Any);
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

    #[test]
    fn a_release_may_be_forgotten_and_repeated() {
        let owner_only = |scenario: &str, system: &str| {
            let mut s = find(scenario).unwrap();
            undemand(&mut s, &facts(system));
            s.expect["owner-only"]
        };
        assert_eq!(owner_only("leader-kill", "redis-failover"), Expected::Any);
        assert_eq!(owner_only("service-down", "redis"), Expected::Any);
        assert_eq!(owner_only("service-down", "etcd"), Expected::Holds);
        assert_eq!(owner_only("client-pause", "redis"), Expected::Holds);
    }

    #[test]
    fn what_may_die_with_a_server_is_not_demanded_of_one_that_forgets() {
        let mut s = find("leader-kill").unwrap();
        assert!(undemand(&mut s, &facts("zookeeper")).is_empty());
        assert_eq!(s.expect["fence-monotonic"], Expected::Holds);
        s.system = "redis-failover".into();
        let why = undemand(&mut s, &facts("redis-failover"));
        assert!(
            why.len() == 1 && why[0].contains("double-holder.service"),
            "{why:?}"
        );
        assert_eq!(s.expect["fence-monotonic"], Expected::Any);
        assert_eq!(s.expect["double-holder.service"], Expected::Any);
        assert_eq!(s.expect["lost-update"], Expected::Holds);
        // A quorum of sentinels may be on the other side of a cut.
        let mut s = find("minority-partition").unwrap();
        let why = undemand(&mut s, &facts("redis-failover"));
        assert!(why[0].contains("a promoted replica"), "{why:?}");
        assert!(undemand(&mut find("minority-partition").unwrap(), &facts("etcd")).is_empty());
        let mut s = find("service-down").unwrap();
        undemand(&mut s, &facts("redis-failover"));
        assert_eq!(s.expect["double-holder.service"], Expected::Holds);
        // One of several faults, chosen by the seed, may be a death.
        let mut s = find("nodes-kill").unwrap();
        undemand(&mut s, &facts("redis"));
        assert_eq!(s.expect["fence-monotonic"], Expected::Any);
        assert_eq!(s.expect["double-holder.service"], Expected::Any);
        // Down for as long as a lease, and where no server dies, nothing is taken back.
        let mut s = find("service-down").unwrap();
        undemand(&mut s, &facts("redis"));
        assert_eq!(s.expect["double-holder.service"], Expected::Holds);
        let mut s = find("dead-holder").unwrap();
        assert!(undemand(&mut s, &facts("redis")).is_empty());
        assert_eq!(s.expect["fence-monotonic"], Expected::Holds);
    }
}
