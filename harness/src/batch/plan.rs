//! Prepares the runs of a batch before any starts. It turns a scenario and a seed into a planned
//! run, gives each run a unique folder name, and rejects a threshold on a figure that the scenario
//! never measures.

use std::collections::BTreeSet;

use fencepost_nemesis::schedule::Span;
use fencepost_reports::limits::{Limit, Metric};
use fencepost_reports::row::Planned;
use fencepost_secrets::passwords;
use fencepost_systems::images::fnv;
use fencepost_systems::outputs::file_name;
use fencepost_systems::scenario::generate::FaultList;
use fencepost_systems::scenario::{Scenario, Workload, longest};

/// The prefix of a [`Planned::found_by`] that is a list of faults. `fencepost run` takes the whole
/// word in the place of a scenario.
const FAULTS: &str = "--faults=";

/// The [`Planned::found_by`] of a run that generates its scenario.
pub(crate) fn found_by(faults: &FaultList) -> String {
    format!("{FAULTS}{faults}")
}

/// The scenario of a [`Planned::found_by`]. For a list of faults, it has only the settings that do
/// not depend on the system or the seed.
pub(crate) fn scenario_of(found_by: &str) -> Result<Scenario, String> {
    match found_by.strip_prefix(FAULTS) {
        Some(list) => Ok(list.parse::<FaultList>()?.defaults()),
        None => fencepost_systems::scenario::find(found_by).map_err(|e| e.to_string()),
    }
}

/// Plans one run of a scenario, without overrides. `found_by` is its name or path, as given.
pub fn planned(s: &Scenario, found_by: &str, seed: u64) -> Planned {
    let ttl = s.ttl();
    let load = longest(&s.load.duration, ttl) + longest(&s.load.calm, ttl);
    // The description and the source do not affect the run, so the fingerprint omits them.
    let bare = Scenario {
        about: String::new(),
        source: String::new(),
        ..s.clone()
    };
    let text = serde_json::to_vec(&bare).unwrap_or_default();
    Planned {
        system: s.system.to_string(),
        scenario: s.name.clone(),
        found_by: found_by.into(),
        seed,
        lasts: load.as_secs(),
        fingerprint: format!("{:016x}", fnv(&text)),
        ..Planned::default()
    }
}

/// Gives a planned run of `s` another duration, if there is one.
pub(crate) fn lasting(mut planned: Planned, duration: Option<&Span>, s: &Scenario) -> Planned {
    if let Some(duration) = duration {
        planned.duration = Some(duration.to_string());
        planned.lasts += longest(duration, s.ttl()).as_secs();
    }
    planned
}

/// Rejects a threshold on a metric that the scenario never measures.
///
/// # Errors
/// The message states what the scenario lacks.
pub(crate) fn fits(limit: &Limit, s: &Scenario) -> Result<(), String> {
    let lacks = match &limit.metric {
        Metric::Latency { operation, .. } if !does(s, operation) => "never performs that operation",
        Metric::Outage | Metric::Recovery if s.faults.is_empty() && !s.take_turns => {
            "injects no fault"
        }
        Metric::Lost if s.load.workload != Workload::Set => {
            "does not count its updates (workload = \"set\")"
        }
        Metric::Served | Metric::Granted if s.load.rate <= 0.0 => "has no load",
        _ => return Ok(()),
    };
    Err(format!(
        "threshold `{}`: scenario `{}` {lacks}",
        limit.written, s.name
    ))
}

/// Whether the scenario's load or its `[story]` performs this operation.
fn does(s: &Scenario, operation: &str) -> bool {
    let load = s.load.workload;
    match operation {
        "add" => matches!(load, Workload::Set | Workload::Mixed),
        "read" | "write" => match load {
            Workload::Set => !s.story.lock.is_empty(),
            _ => load != Workload::Lock,
        },
        _ => true,
    }
}

/// Gives each run a unique name from its system, matrix column or scenario, worker (if there are
/// several) and seed. Also replaces the secrets in its command with references.
pub fn named(mut runs: Vec<Planned>) -> Vec<Planned> {
    let workers: BTreeSet<Option<String>> = runs.iter().map(|r| r.worker.clone()).collect();
    let workers: Vec<_> = workers.into_iter().collect();
    let mut taken = BTreeSet::new();
    for run in &mut runs {
        let what = if run.fault.is_empty() {
            &run.scenario
        } else {
            &run.fault
        };
        let mut name = format!("{}-{}", file_name(&run.system), file_name(what));
        if workers.len() > 1 {
            let n = workers
                .iter()
                .position(|w| *w == run.worker)
                .unwrap_or_default();
            name += &format!("-w{}", n + 1);
        }
        if run.test.is_none() {
            name += &format!("-{}", run.seed);
        }
        let again = (2..).map(|n| format!("{name}-{n}"));
        let free = std::iter::once(name.clone())
            .chain(again)
            .find(|n| !taken.contains(n));
        run.run = free.unwrap_or(name);
        taken.insert(run.run.clone());
        run.worker = run.worker.as_deref().map(passwords::refer);
        run.params = passwords::refer_in_words(&run.params);
        if let Some(test) = &mut run.test {
            test.worker = passwords::refer_in_words(&test.worker);
            if let Some(app) = &mut test.app {
                app.setup = app.setup.as_deref().map(passwords::refer);
                app.check = app.check.as_deref().map(passwords::refer);
            }
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn run(scenario: &str, worker: Option<&str>) -> Planned {
        Planned {
            system: "redis".into(),
            scenario: scenario.into(),
            found_by: scenario.into(),
            seed: 7,
            worker: worker.map(Into::into),
            ..Planned::default()
        }
    }

    #[test]
    fn every_run_has_a_folder_of_its_own() {
        let names = |runs: Vec<Planned>| named(runs).into_iter().map(|r| r.run).collect::<Vec<_>>();
        assert_eq!(names(vec![run("a b:c", None)]), ["redis-a-b-c-7"]);
        let twice = vec![run("x", None), run("x", None), run("../x", None)];
        assert_eq!(names(twice), ["redis-x-7", "redis-x-7-2", "redis-x-7-3"]);
        let file = Planned {
            system: "../my/shop.toml".into(),
            ..run("x", None)
        };
        assert_eq!(names(vec![file]), ["shop-x-7"]);
        let workers = vec![run("x", Some("python3 a.py")), run("x", None)];
        assert_eq!(names(workers), ["redis-x-w2-7", "redis-x-w1-7"]);
    }

    #[test]
    fn a_run_is_told_all_that_was_planned() {
        let mut planned = run("x.toml", Some("python3 a.py"));
        planned.rate = Some(5.5);
        planned.params = vec!["aof=always".into()];
        let told = "run x.toml --system redis --rate 5.5 --param aof=always --worker python3 a.py --seed 7";
        assert_eq!(planned.command().join(" "), told);
    }

    #[test]
    fn what_was_set_otherwise_is_of_another_kind() {
        let one = run("x", None);
        let mut others = [one.clone(), one.clone(), one.clone(), one.clone()];
        others[0].seed = 8;
        assert_eq!(one.kind(), others[0].kind());
        others[1].params = vec!["aof=always".into()];
        others[2].rate = Some(5.0);
        others[3].worker = Some("./mine".into());
        for other in &others[1..] {
            assert_ne!(one.kind(), other.kind());
        }
    }

    #[test]
    fn a_limit_that_a_scenario_never_measures_is_refused() {
        let healthy = fencepost_systems::scenario::find("healthy").unwrap();
        let fits = |text: &str| fits(&text.parse().unwrap(), &healthy);
        assert!(
            fits("recovery < 1s")
                .unwrap_err()
                .contains("`healthy` injects no fault")
        );
        assert!(fits("p99.acquire < 1s").is_ok() && fits("max.write < 1s").is_ok());
        assert!(
            fits("p99.add < 1s")
                .unwrap_err()
                .contains("never performs that operation")
        );
    }
}
