//! Implements `run --faults`: finds out what the system and this machine can do, and passes that to
//! the generator of scenarios.

use fencepost_history::{FaultKind, FaultName};
use fencepost_nemesis::Target;
use fencepost_nemesis::schedule::Plan;
use fencepost_run::check_in_advance;
use fencepost_systems::host::Site;
use fencepost_systems::scenario::generate::{FaultList, Possible, generate};
use fencepost_systems::scenario::{HostKind, Scenario};
use fencepost_systems::system::{self, Params, System};
use fencepost_testbed::RunError;

use crate::doctor::{self, Finding, NAMESPACES};

/// Completes a scenario that has only the settings of the command line.
///
/// # Errors
/// If the system is invalid, or a fault that the list names is impossible.
pub(super) fn scenario(
    mut s: Scenario,
    list: &FaultList,
    has_own_worker: bool,
    seed: u64,
) -> Result<Scenario, RunError> {
    // A system that starts one server by default gets the cluster of its server test.
    let mut suggested = s.system.open(s.params.clone())?.server_test_params();
    if let Some((name, count)) = suggested.remove_entry("nodes") {
        s.params.entry(name).or_insert(count);
    }
    let system = s.system.open(s.params.clone())?;
    let missing = missing_support(s.host);
    let check = |form: &Plan| {
        check_in_advance(form, &s, &*system)?;
        check_machine(form, &s, &missing)
    };
    let leader = system.leader_role(&Site::planned(s.host));
    let (faults, left_out) = list.select(&leader, &check).map_err(|impossible| {
        let advice = if impossible.fault == FaultName::Failover {
            enable_failover(&leader, &*system)
        } else {
            "remove it from the list, or use `all` for the faults that are possible"
        };
        RunError::Unfit(format!("{impossible}; {advice}"))
    })?;

    s.untested = left_out.iter().map(ToString::to_string).collect();
    if faults.iter().any(Possible::is_leaderless_failover) {
        s.untested.push(leaderless_note(&leader, &*system));
    }

    let mut facts = system.facts();
    // The user's lock may add a lease to the service, which is known only once its worker runs.
    facts.lease |= has_own_worker;
    let servers = system.nodes(&Site::planned(s.host)).len();
    Ok(generate(s, &faults, &facts, servers, seed))
}

/// How to make a failover possible on a system that has refused every form of it.
fn enable_failover(leader: &Target, system: &dyn System) -> &'static str {
    if *leader != Target::Leader {
        "add the hooks `kill` and `start` to the system file, so that a server can be restarted"
    } else if system.leader_access().is_reported {
        "add a `transfer` hook to the system file, or the hooks `kill` and `start`"
    } else {
        "add a `leader` hook to the system file, or the promise `leaderless = true` if the service has no leader"
    }
}

/// The note that says what `failover` does to a system without a leader.
fn leaderless_note(leader: &Target, system: &dyn System) -> String {
    if *leader == Target::Minority {
        return "a change of leader, because the service has no leader. `failover` restarts a minority of its servers instead, which counts as a kill".into();
    }

    let mut note = "a change of leader, because the service has one server. `failover` restarts the only server instead, which counts as a kill".to_owned();
    let is_resizable = system.parameters().iter().any(|name| name == "nodes");
    let alternatives = if is_resizable && system.leader_access().is_reported {
        vec!["`--param nodes=3`".to_owned()]
    } else {
        replicated_versions(system)
    };
    if !alternatives.is_empty() {
        note += &format!(
            ". For a change of leader, use {}",
            alternatives.join(" or ")
        );
    }
    note
}

/// The built-in systems that run the same program as `single` on several servers with a leader.
fn replicated_versions(single: &dyn System) -> Vec<String> {
    let site = Site::planned(HostKind::Local);
    let own = single.nodes(&site).pop().map(|node| node.program);
    let is_replicated = |other: Box<dyn System>| {
        let nodes = other.nodes(&site);
        let has_program = nodes.iter().any(|node| Some(&node.program) == own.as_ref());
        has_program && nodes.len() > 1 && other.leader_access().is_changeable
    };

    let names = system::all().into_iter().map(|(name, _)| name);
    names
        .filter(|name| system::open(name, Params::new()).is_ok_and(is_replicated))
        .map(|name| format!("`--system {}`", system::usual_name(&name)))
        .collect()
}

fn missing_support(host: HostKind) -> Vec<Finding> {
    // On a swarm, agents inject the faults with the tools of their own image.
    if host == HostKind::Swarm {
        return Vec::new();
    }
    let mut findings = doctor::fault_support();
    findings.retain(|found| !found.ok && (host == HostKind::Local || found.name != NAMESPACES));
    findings
}

fn check_machine(form: &Plan, s: &Scenario, missing: &[Finding]) -> Result<(), String> {
    for (fault, _) in form.faults() {
        let mut needs = fault.takes().to_vec();
        if fault.kind() == FaultKind::Disk {
            if s.params.get("disk").is_some_and(|disk| disk != "layered") {
                return Err("the parameter `disk` is not \"layered\"".into());
            }
            // The disk is mounted in the run's own namespace.
            needs.push(NAMESPACES);
        }
        if let Some(lack) = missing.iter().find(|lack| needs.contains(&&*lack.name)) {
            let Finding {
                name, detail, fix, ..
            } = lack;
            return Err(format!(
                "this machine lacks {name} ({detail}; to fix that: {fix})"
            ));
        }
    }
    Ok(())
}
