//! Chooses the runs under faults that accompany the cases of a test: four scenarios for
//! `--thorough`, and one run under all faults for `--servers`.

use fencepost_checker::checks::DOUBLE_HOLDER_SERVICE;
use fencepost_checker::verdict::Expected;
use fencepost_findings::ALL_FAULTS;
use fencepost_history::FaultKind;
use fencepost_secrets::passwords;
use fencepost_suite::Options;
use fencepost_systems::host::{HostKind, Site};
use fencepost_systems::quoting::shell;
use fencepost_systems::scenario::{self, Scenario};
use fencepost_systems::system::System;

use crate::batch::runs_as_cases::PREFIX;
use crate::batch::{self, Planned};
use crate::cli::arguments::ServiceArgs;

/// The scenarios of `--thorough`: a crash, a failover, a partition and clock jumps.
const SCENARIOS: [&str; 4] = [
    "service-down",
    "leader-kill",
    "minority-partition",
    "wall-clock-jumps",
];

/// The run that accompanies the server cases.
const FAULT_LIST: &str = "--faults=all";
const FAULT_LIST_DURATION: &str = "30s";
/// Its cycles per second. The usual rate would take a quarter of the whole test's processor time.
const FAULT_LIST_RATE: f64 = 40.0;

/// One run that accompanies the cases.
pub(super) struct Run {
    pub planned: Planned,
    /// Why it cannot be made on this system, if it cannot.
    pub not_applicable: Option<String>,
}

/// The lock under test, as the command line describes it.
pub(super) struct Subject<'a> {
    /// The value of `--system`.
    pub name: &'a str,
    /// Whether `--case` was given.
    pub has_selection: bool,
    pub service: &'a ServiceArgs,
    pub options: &'a Options,
    pub system: Option<&'a dyn System>,
}

impl Subject<'_> {
    /// The runs that belong to this test.
    pub(super) fn runs(&self) -> Result<Vec<Run>, String> {
        let options = self.options;
        // A user's running cluster gets only the faults of the cases, which never overlap by
        // chance.
        let owns_servers = self.system.is_some_and(|system| system.running().is_none());

        if options.only_lists {
            Ok(Vec::new())
        } else if options.servers && owns_servers && !self.has_selection {
            Ok(vec![self.under_all_faults()?])
        } else if !options.servers && options.thorough {
            SCENARIOS.iter().map(|name| self.scenario(name)).collect()
        } else {
            Ok(Vec::new())
        }
    }

    fn under_all_faults(&self) -> Result<Run, String> {
        let planned = Planned {
            run: ALL_FAULTS.trim_start_matches(PREFIX).into(),
            found_by: FAULT_LIST.into(),
            duration: Some(FAULT_LIST_DURATION.into()),
            rate: Some(FAULT_LIST_RATE),
            best_effort: true,
            seed: self.options.seed,
            ..self.plan(&batch::scenario_of(FAULT_LIST)?)
        };
        Ok(Run {
            planned,
            not_applicable: None,
        })
    }

    fn scenario(&self, name: &str) -> Result<Run, String> {
        const NODES: &str = "nodes";
        let scenario = scenario::find(name).map_err(|e| e.to_string())?;
        let mut planned = self.plan(&scenario);

        // On its own system, a scenario would otherwise choose the size of the cluster.
        if let Some(system) = self.system
            && scenario.system.name() == self.name
            && scenario.params.contains_key(NODES)
            && !self.options.params.contains_key(NODES)
        {
            let nodes = system.nodes(&Site::planned(self.options.host)).len();
            planned.params.push(format!("{NODES}={nodes}"));
        }

        Ok(Run {
            planned,
            not_applicable: why_not_applicable(&scenario, self.system),
        })
    }

    fn plan(&self, scenario: &Scenario) -> Planned {
        let worker = &self.options.worker;
        let store = self.service.store.clone();
        Planned {
            run: scenario.name.clone(),
            system: self.name.into(),
            worker: (!worker.is_empty()).then(|| shell(worker)),
            store: store.filter(|_| scenario.why_not_own_store().is_none()),
            host: self.service.on().map(|host| host.name().into()),
            image: self.options.image.clone(),
            params: passwords::refer_in_words(&self.service.params),
            ..batch::planned(scenario, &scenario.name, 1)
        }
    }
}

/// Why a scenario does not apply to this system. It covers only the reasons that `fencepost run`
/// would not report.
fn why_not_applicable(s: &Scenario, system: Option<&dyn System>) -> Option<String> {
    let Some(system) = system else {
        return Some("the lock has no server".into());
    };
    let proof = skews_a_clock(s).then(|| wall_clock_demonstration(system))??;
    Some(format!(
        "this server expires leases by its wall clock, so a jump breaks every client (`fencepost run {proof}` shows it)"
    ))
}

fn skews_a_clock(s: &Scenario) -> bool {
    let mut faults = s.faults.iter().flat_map(|plan| plan.faults());
    faults.any(|(fault, _)| fault.kind() == FaultKind::Clock)
}

/// A built-in scenario in which a clock jump makes this kind of server grant a held lock. Systems
/// are of one kind if they have the same server program or the same built-in client.
fn wall_clock_demonstration(system: &dyn System) -> Option<String> {
    let site = Site::planned(HostKind::Local);
    let program = |of: &dyn System| of.nodes(&site).pop().map(|node| node.program);
    let is_alike = |other: &dyn System| {
        program(other) == program(system) || other.client(&site).name == system.client(&site).name
    };
    scenario::builtins()
        .filter_map(|(name, _)| scenario::find(name).ok())
        .filter(|s| s.expect.get(DOUBLE_HOLDER_SERVICE) == Some(&Expected::Violated))
        .filter(skews_a_clock)
        .find(|s| (s.system.open(s.params.clone())).is_ok_and(|other| is_alike(&*other)))
        .map(|s| s.name)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::Path;

    use fencepost_systems::system::{Params, Which};

    use super::*;

    fn skipped(system: &str) -> Vec<&'static str> {
        let which = (system != "none").then(|| Which::find(system, Path::new("")).unwrap());
        let system = which.map(|which| which.open(Params::new()).unwrap());
        let is_skipped = |name: &&str| {
            why_not_applicable(&scenario::find(name).unwrap(), system.as_deref()).is_some()
        };
        SCENARIOS.into_iter().filter(is_skipped).collect()
    }

    #[test]
    fn clock_jumps_are_skipped_only_for_servers_known_to_expire_by_wall_clock() {
        for system in ["redis", "redis-failover", "redlock", "valkey"] {
            assert_eq!(skipped(system), ["wall-clock-jumps"], "{system}");
        }
        for system in ["raftlock", "etcd", "zookeeper", "postgres"] {
            assert!(skipped(system).is_empty(), "{system}");
        }
        assert_eq!(skipped("none"), SCENARIOS);
    }
}
