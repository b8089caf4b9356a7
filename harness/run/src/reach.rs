//! Determines which of a scenario's faults are possible on the run's servers. For example, a server
//! that is known only by its address cannot be killed unless its system file has commands to kill
//! and start it. This module does no I/O.
//!
//! An impossible fault is an error, except in a `mix`, which is a list of faults to draw from at
//! random. There the fault is removed from the list, and only an empty list is an error.

use async_trait::async_trait;
use fencepost_history::FaultKind;
use fencepost_nemesis::env::{Abilities, Deed, LeaderHint};
use fencepost_nemesis::registry::build_fault;
use fencepost_nemesis::schedule::Plan;
use fencepost_nemesis::{Fault, ProcId, Target, Targets};
use fencepost_systems::host::{Running, Site};
use fencepost_systems::scenario::Scenario;
use fencepost_systems::system::{Service, System, Which};
use serde_json::{Map, Value};

/// A leader query for a service with one server, which always reports that server.
pub(crate) struct OnlyServer;

#[async_trait]
impl LeaderHint for OnlyServer {
    async fn leader(&self) -> Option<ProcId> {
        Some(ProcId::Node(0))
    }
}

/// Returns the fault plans, without the choices of a `mix` that are impossible on these servers.
///
/// # Errors
/// If a plan could never take effect.
pub(crate) fn possible(
    plans: &[Plan],
    service: &Service,
    running: Option<&Running>,
    nodes: usize,
    workers: u32,
) -> Result<Vec<Plan>, String> {
    let elsewhere = service.elsewhere.as_ref();
    let cluster = Cluster {
        abilities: Abilities {
            leader_hint: service.leader_hint.is_some(),
            transfer_leader: service.transfer_leader.is_some(),
            promote: service.promote.is_some(),
            membership: service.membership.is_some(),
            admin: service.admin.is_some(),
        },
        has_hook: &|deed| elsewhere.is_some_and(|e| e.can(deed)),
        running,
        nodes,
        workers,
    };
    plans
        .iter()
        .map(|plan| Ok(cluster.of_plan(plan)?))
        .collect()
}

/// Checks a plan against the description of a system that has not started yet. The description does
/// not say whether the membership can change, so such a plan is rejected.
///
/// # Errors
/// If the plan could never take effect.
pub fn check_in_advance(plan: &Plan, s: &Scenario, system: &dyn System) -> Result<(), String> {
    let (leader, running) = (system.leader_access(), system.running());
    let nodes = system.nodes(&Site::planned(s.host)).len();
    let cluster = Cluster {
        abilities: Abilities {
            leader_hint: leader.is_reported || nodes == 1,
            transfer_leader: leader.is_changeable,
            ..Abilities::default()
        },
        has_hook: &|deed| has_hook(&s.system, deed),
        running: running.as_ref(),
        nodes,
        workers: s.workers,
    };
    let checked = cluster.of_plan(plan).map(drop);
    checked.map_err(|why| format!("system `{}` {}", s.system, why.lack))
}

/// Rejects the plans that need more servers than a run will start, or a leader that those do not
/// report, whatever else they turn out to offer.
pub(crate) fn by_size(s: &Scenario, system: &dyn System) -> Result<(), String> {
    let (leader, nodes) = (
        system.leader_access(),
        system.nodes(&Site::planned(s.host)).len(),
    );
    let has_leader = leader.is_reported || nodes == 1;
    let may_change_leader = has_leader || leader.is_changeable;

    let cluster = Cluster {
        abilities: Abilities {
            leader_hint: has_leader,
            transfer_leader: may_change_leader,
            promote: may_change_leader,
            membership: true,
            admin: true,
        },
        has_hook: &|_| true,
        running: None,
        nodes,
        workers: s.workers,
    };
    for plan in s.all_plans() {
        cluster.of_plan(&plan)?;
    }
    Ok(())
}

pub(crate) fn has_hook(system: &Which, deed: Deed) -> bool {
    matches!(system, Which::Described(file) if file.can(deed))
}

/// Rejects a fault that targets a Docker engine beyond the `count` engines that the run has.
pub(crate) fn engines(plans: &[Plan], count: usize) -> Result<(), String> {
    let missing = |t: &&Target| matches!(t, Target::Engine(n) | Target::EngineNodes(n) if *n as usize >= count);
    let mut targets = plans
        .iter()
        .flat_map(Plan::faults)
        .flat_map(|(_, hit)| &hit.0);
    match targets.find(missing) {
        Some(target) => Err(format!(
            "there is no {target}: this target needs --on swarm with enough machines"
        )),
        None => Ok(()),
    }
}

struct Cluster<'a> {
    abilities: Abilities,
    has_hook: &'a dyn Fn(Deed) -> bool,
    /// Set if the servers are external, rather than started by the run.
    running: Option<&'a Running>,
    nodes: usize,
    workers: u32,
}

impl Cluster<'_> {
    fn of_plan(&self, plan: &Plan) -> Result<Plan, Unfit> {
        let able = |fault: &str, targets: &Targets, params: &_| self.able(fault, targets, params);
        let possible = narrowed(plan, &able)?;
        if plan.serves.is_some() && self.nodes < 2 && plan.target.0.contains(&Target::Leader) {
            let lack =
                "has one server, but the scenario needs another to take over from the leader";
            return Err(Unfit {
                lack: lack.into(),
                fault: None,
            });
        }
        Ok(possible)
    }

    fn able(
        &self,
        fault: &str,
        targets: &Targets,
        params: &Map<String, Value>,
    ) -> Result<(), Unfit> {
        let so = |what: String| Err(cannot(&what, fault, targets));
        let service = self.abilities;
        // Invalid parameters were already reported when the scenario was read.
        let Ok(built) = build_fault(fault, params) else {
            return Ok(());
        };
        for target in &targets.0 {
            match target {
                Target::Leader | Target::Followers if !service.leader_hint => {
                    return so("does not report which server is the leader".into());
                }
                Target::Followers if self.nodes < 2 => return so("has no followers".into()),
                // A clock or disk fault on the only server is useful, but a failover needs a second
                // server.
                Target::Leader if self.nodes < 2 && built.deposes() => {
                    return so("has one server, so no other can become the leader".into());
                }
                Target::Proc(ProcId::Node(n)) if *n as usize >= self.nodes => {
                    return so(format!("has no node:{n}"));
                }
                _ if self.nodes == 0 && target.is_node() => return so("has no servers".into()),
                _ => {}
            }
        }
        if targets.0.iter().any(Target::is_node) {
            let from = params.get("from").and_then(Value::as_str);
            touches(self.running, self.has_hook, built.as_ref(), from).or_else(so)?;
        }
        if let Err(why) = built.suits(service) {
            return so(why.0);
        }
        let (nodes, workers) = (self.nodes as u32, self.workers);
        let nodes_and_workers = (0..nodes).map(ProcId::Node);
        let all: Vec<ProcId> = nodes_and_workers
            .chain((0..workers).map(ProcId::Worker))
            .collect();
        if let Err(why) = built.reaches(&all, &targets.such(nodes, workers)) {
            let size = match self.nodes {
                1 => "has one server".to_owned(),
                n => format!("has {n} servers"),
            };
            return so(format!("{size}: {why}"));
        }
        Ok(())
    }
}

/// Rejects faults that are impossible on external servers, which is known before anything starts.
/// `can` reports whether the system file has a command for an action, such as killing a server.
///
/// # Errors
/// If a plan could never take effect.
pub(crate) fn allowed(
    plans: &[Plan],
    running: Option<&Running>,
    can: &dyn Fn(Deed) -> bool,
) -> Result<(), String> {
    let able = |fault: &str, targets: &Targets, params: &Map<String, Value>| {
        if !targets.0.iter().any(Target::is_node) {
            return Ok(());
        }
        // Invalid parameters were already reported when the scenario was read.
        let Ok(built) = build_fault(fault, params) else {
            return Ok(());
        };
        let from = params.get("from").and_then(Value::as_str);
        touches(running, can, built.as_ref(), from).map_err(|what| cannot(&what, fault, targets))
    };
    plans
        .iter()
        .try_for_each(|plan| narrowed(plan, &able).map(drop))
        .map_err(String::from)
}

/// Checks whether a fault with these parameters can take effect on these targets.
type Able<'a> = &'a dyn Fn(&str, &Targets, &Map<String, Value>) -> Result<(), Unfit>;

/// Removes the impossible choices from a plan's `mix`. At least one must remain.
fn narrowed(plan: &Plan, able: Able) -> Result<Plan, Unfit> {
    if let Some(fault) = &plan.fault {
        able(fault, &plan.target, &plan.params)?;
    }
    for piece in &plan.with {
        able(&piece.fault, &piece.target, &piece.params)?;
    }
    let mut plan = plan.clone();
    let mut why = None;
    plan.mix.retain(|choice| {
        let able = able(&choice.fault, &choice.target, &choice.params);
        able.map_err(|reason| why = Some(reason)).is_ok()
    });
    match why {
        Some(reason) if plan.mix.is_empty() => Err(reason),
        _ => Ok(plan),
    }
}

/// Why a plan could never take effect.
struct Unfit {
    /// A clause whose subject is the system.
    lack: String,
    /// The fault and its targets, if one fault is the cause.
    fault: Option<String>,
}

impl From<Unfit> for String {
    fn from(Unfit { lack, fault }: Unfit) -> String {
        match fault {
            Some(fault) => format!("{lack}: fault {fault} cannot take effect"),
            None => lack,
        }
    }
}

fn cannot(what: &str, fault: &str, targets: &Targets) -> Unfit {
    let words: Vec<String> = targets.0.iter().map(ToString::to_string).collect();
    let on = match words.is_empty() {
        true => String::new(),
        false => format!(" on {}", words.join(", ")),
    };
    Unfit {
        lack: what.into(),
        fault: Some(format!("`{fault}`{on}")),
    }
}

/// Rejects a fault that cannot be injected on external servers.
fn touches(
    running: Option<&Running>,
    can: &dyn Fn(Deed) -> bool,
    fault: &dyn Fault,
    from: Option<&str>,
) -> Result<(), String> {
    let kind = fault.kind();
    match running {
        None => Ok(()),
        Some(Running::Containers(_)) if kind == FaultKind::Disk || fault.may_end() => {
            Err("has data that Fencepost does not manage".into())
        }
        Some(Running::Containers(_)) => Ok(()),
        // The run controls the network between the workers and these servers.
        Some(Running::Endpoints(_)) if from == Some("workers") => Ok(()),
        Some(Running::Endpoints(_)) => {
            let what = "has servers that Fencepost does not manage";
            let hooks = match kind {
                FaultKind::Pause => [Deed::Pause, Deed::Resume],
                FaultKind::Kill => [Deed::Kill, Deed::Start],
                // The service performs a failover itself, on request.
                FaultKind::Failover => return Ok(()),
                _ => return Err(what.into()),
            };
            match hooks.into_iter().find(|deed| !can(*deed)) {
                None => Ok(()),
                Some(lacks) => Err(format!("{what}, and no hook `{}`", lacks.name())),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use fencepost_systems::scenario::find;

    use super::*;

    fn service(leads: bool) -> Service {
        Service {
            leader_hint: leads.then(|| Arc::new(OnlyServer) as Arc<dyn LeaderHint>),
            ..Service::default()
        }
    }

    fn of(scenario: &str, leads: bool, nodes: usize) -> Result<Vec<Plan>, String> {
        possible(
            &find(scenario).unwrap().faults,
            &service(leads),
            None,
            nodes,
            3,
        )
    }

    #[test]
    fn a_service_without_a_leader_has_none_to_hit() {
        let why = of("leader-kill", false, 5).unwrap_err();
        assert_eq!(
            why,
            "does not report which server is the leader: fault `kill` on leader cannot take effect"
        );
        assert!(of("leader-kill", true, 3).is_ok());
        assert!(of("nodes-kill", false, 5).is_ok());
    }

    #[test]
    fn one_server_leads_and_has_no_other_side() {
        for scenario in ["leader-kill", "leader-pause", "leader-cut"] {
            let why = of(scenario, true, 1).unwrap_err();
            assert!(
                why.contains("no other can become the leader"),
                "{scenario}: {why}"
            );
        }
        let why = of("disk-full", true, 1).unwrap_err();
        assert!(why.contains("another to take over"), "{why}");
        for scenario in ["minority-partition", "partial-partitions", "nodes-packets"] {
            let why = of(scenario, true, 1).unwrap_err();
            assert!(why.contains("one server"), "{scenario}: {why}");
            assert!(of(scenario, true, 3).is_ok());
        }
        let why = of("node-rolled-back", true, 1).unwrap_err();
        assert!(why.starts_with("has no node:2"), "{why}");
        // One server can still be partitioned from the workers.
        assert!(of("holder-cut-off", true, 1).is_ok());
    }

    #[test]
    fn what_has_no_other_side_is_refused_before_the_load() {
        let one = |fault: serde_json::Value, nodes| {
            let plan: Plan = serde_json::from_value(fault).unwrap();
            possible(&[plan], &service(true), None, nodes, 3).map(drop)
        };
        let all = serde_json::json!({"fault": "partition", "target": "all", "at": "1s"});
        let why = one(all, 3).unwrap_err();
        assert!(
            why.starts_with("has 3 servers: there is no process"),
            "{why}"
        );
        assert!(
            why.ends_with("fault `partition` on all cannot take effect"),
            "{why}"
        );
        let ring = serde_json::json!({"fault": "partition", "target": "all", "at": "1s",
            "params": {"shape": "majorities-ring"}});
        assert!(
            one(ring.clone(), 3)
                .unwrap_err()
                .contains("needs 4 targets")
        );
        assert!(one(ring, 5).is_ok());
        let packets = serde_json::json!({"fault": "packets", "target": "node:0", "at": "1s",
            "params": {"from": "nodes", "shape": {"delay_ms": 5}}});
        let why = one(packets.clone(), 1).unwrap_err();
        assert!(
            why.contains("fault `packets` on node:0") && !why.contains("partition"),
            "{why}"
        );
        assert!(one(packets, 2).is_ok());
    }

    #[test]
    fn a_leader_is_moved_by_those_who_can() {
        let why = of("leader-transfer", true, 3).unwrap_err();
        assert!(why.starts_with("cannot change its leader"), "{why}");
    }

    #[test]
    fn a_mix_goes_on_without_what_cannot_be() {
        let whole = find("wall-clock-jumps").unwrap().faults;
        assert_eq!(of("wall-clock-jumps", true, 3).unwrap(), whole);
        let rest = of("wall-clock-jumps", false, 5).unwrap();
        assert_eq!(rest[0].mix, whole[0].mix[1..]);
        assert_eq!(rest[1..], whole[1..]);
    }

    #[test]
    fn what_is_not_ours_is_left_alone() {
        let on = |running: Running, scenario: &str| {
            let faults = find(scenario).unwrap().faults;
            possible(&faults, &service(true), Some(&running), 3, 3).map(drop)
        };
        let elsewhere = || Running::Endpoints(vec!["a:1".into()]);
        assert!(on(elsewhere(), "holder-cut-off").is_ok());
        assert!(on(elsewhere(), "client-pause").is_ok());
        let why = on(elsewhere(), "leader-kill").unwrap_err();
        assert!(
            why.contains("servers that Fencepost does not manage"),
            "{why}"
        );
        let containers = || Running::Containers(Default::default());
        assert!(on(containers(), "leader-kill").is_ok());
        let why = on(containers(), "node-rolled-back").unwrap_err();
        assert!(why.contains("data that Fencepost does not manage"), "{why}");
    }

    #[test]
    fn without_servers_workers_can_be_hit() {
        assert!(of("client-pause", false, 0).is_ok());
        assert!(
            of("nodes-pause", false, 0)
                .unwrap_err()
                .contains("no servers")
        );
    }
}
