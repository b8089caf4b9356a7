//! Expands the arguments of `fencepost matrix` into a list of runs: one for each service, fault and
//! seed. With `--scenarios`, the scenarios take the place of the faults. A fault that makes no
//! sense for a service is left out, such as a partition of a service that has one server.

use std::path::Path;

use fencepost_checker::verdict::Expected;
use fencepost_systems::host::{HostKind, Site};
use fencepost_systems::scenario::generate::FaultList;
use fencepost_systems::scenario::{self, Scenario};
use fencepost_systems::system::{self, Params, System, Which};

use super::args::Args;
use crate::batch::{self, Planned, named};
use crate::cli::packages;
use crate::cli::run::parameters;

/// The default columns, and their scenarios. These scenarios work on any service.
const COLUMNS: &[(&str, &str)] = &[
    ("none", "healthy"),
    ("pause", "client-pause"),
    ("cut", "holder-cut-off"),
    ("kill", "dead-holder"),
    ("packets", "packets"),
    ("down", "service-down"),
    ("leader", "leader-kill"),
    ("partition", "minority-partition"),
];

/// The names in [`COLUMNS`] whose faults need several servers.
const CLUSTER: [&str; 2] = ["leader", "partition"];

/// Plans one pass over the matrix, cell by cell. Each `round` uses the next `--seeds` seeds.
///
/// # Errors
/// If a fault, system or scenario is unknown.
pub(crate) fn round(args: &Args, round: u64) -> Result<Vec<Planned>, String> {
    let cells = if args.scenarios.is_empty() {
        columns(args)?
    } else {
        scenarios(args)?
    };
    let first = args.seed.wrapping_add(round.wrapping_mul(args.seeds));
    let worker = args.worker.line()?;
    let mut all = Vec::new();
    for cell in cells {
        let mut s = batch::scenario_of(&cell.found_by)?;
        let planned = batch::planned(&s, &cell.found_by, first);
        let planned = batch::lasting(planned, args.duration.as_ref(), &s);
        s.load.rate = args.rate.unwrap_or(s.load.rate);
        scenario::validate(&s).map_err(|what| format!("--rate: {what}"))?;
        let host = args.service.host_of(&cell.system);
        all.extend((0..args.seeds).map(|n| Planned {
            system: cell.system.clone(),
            fault: cell.fault.clone(),
            worker: worker.clone(),
            host: Some(host.clone()),
            rate: args.rate,
            seed: first.wrapping_add(n),
            ..args.service.apply(planned.clone())
        }));
    }
    if args.service.plan || args.service.image.is_some() {
        all.iter()
            .try_for_each(|run| crate::cli::run::check(&run.command()))?;
    }
    Ok(named(all))
}

/// One cell of the matrix: a service, a column, and the name or path of its scenario.
struct Cell {
    system: String,
    fault: String,
    found_by: String,
}

fn columns(args: &Args) -> Result<Vec<Cell>, String> {
    let generated = generated_columns(args)?;
    let systems = match chosen_systems(args)? {
        none if none.is_empty() => lock_services(args),
        some => some,
    };
    let params = parameters(&args.service.params)?;
    let wanted = |w: &str| args.faults.is_empty() || args.faults.iter().any(|f| f == w);
    let mut rows = Vec::new();
    for system in &systems {
        let shape = shape(system, &params)?;
        let fitting = COLUMNS.iter().filter(|(w, _)| wanted(w) && suits(w, shape));
        rows.extend(fitting.map(|(w, s)| Cell {
            system: system.clone(),
            fault: (*w).into(),
            found_by: (*s).into(),
        }));
        rows.extend(generated.iter().map(|list| Cell {
            system: system.clone(),
            fault: list.to_string().replace(',', "+"),
            found_by: batch::found_by(list),
        }));
    }
    Ok(rows)
}

/// The columns of `--faults` that are not in [`COLUMNS`], and whose runs generate their scenarios.
fn generated_columns(args: &Args) -> Result<Vec<FaultList>, String> {
    let fixed: Vec<&str> = COLUMNS.iter().map(|(word, _)| *word).collect();
    let parse = |word: &String| match word.parse() {
        Ok(_) if args.explore => Err(format!(
            "--explore cannot vary column `{word}`, which each seed generates again; remove one of them"
        )),
        Err(_) if !word.contains('+') => Err(format!(
            "unknown column `{word}`; use one of {}, clock, failover, power-cut, all",
            fixed.join(", ")
        )),
        parsed => parsed,
    };
    let others = args
        .faults
        .iter()
        .filter(|word| !fixed.contains(&word.as_str()));
    others.map(parse).collect()
}

fn scenarios(args: &Args) -> Result<Vec<Cell>, String> {
    let systems = chosen_systems(args)?;
    let mut rows = Vec::new();
    for (word, s) in chosen_scenarios(&args.scenarios)? {
        let own = vec![s.system.name().to_owned()];
        for system in if systems.is_empty() { &own } else { &systems } {
            rows.push(Cell {
                system: system.clone(),
                fault: s.name.clone(),
                found_by: word.clone(),
            });
        }
    }
    Ok(rows)
}

/// Returns each scenario with the name or path that `fencepost run` accepts for it.
fn chosen_scenarios(words: &[String]) -> Result<Vec<(String, Scenario)>, String> {
    let mut chosen = Vec::new();
    for word in words {
        if word != "all" && word != "hold" {
            let s = scenario::find(word).map_err(|e| e.to_string())?;
            chosen.push((word.clone(), s));
            continue;
        }
        for (name, _) in scenario::builtins() {
            let s = scenario::find(name).map_err(|e| e.to_string())?;
            if word == "all" || holds(&s) {
                chosen.push((name.to_owned(), s));
            }
        }
    }
    Ok(chosen)
}

/// Whether the scenario expects no violation, and expects at least one check to hold.
fn holds(s: &Scenario) -> bool {
    s.expect.values().any(|e| *e == Expected::Holds)
        && s.expect.values().all(|e| *e != Expected::Violated)
}

/// The built-in systems that have servers, without those that are [`left_out`].
fn lock_services(args: &Args) -> Vec<String> {
    let left_out = left_out(args);
    let has_servers = |name: &str| shape(name, &Params::new()).is_ok_and(|it| it.nodes > 0);
    let names = system::all().into_iter().map(|(name, _)| name);
    names
        .filter(|name| has_servers(name) && !left_out.contains(&name.as_str()))
        .collect()
}

/// The systems that a matrix without `--systems` omits. A system that is defined in a file runs
/// only if its servers are installed and the host is local, so that nothing large is downloaded.
pub(super) fn left_out(args: &Args) -> Vec<&'static str> {
    if !args.systems.is_empty() || !args.scenarios.is_empty() {
        return Vec::new();
    }
    let is_local = args.service.on().is_none_or(|on| on == HostKind::Local);
    system::defined_in_files()
        .filter(|name| !is_local || !packages::missing_for_system(name).is_empty())
        .collect()
}

fn chosen_systems(args: &Args) -> Result<Vec<String>, String> {
    let names: Vec<String> = system::all().into_iter().map(|(name, _)| name).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let by_name = args
        .systems
        .iter()
        .filter(|s| !fencepost_systems::refusal::is_path(s));
    known("system", &names, &by_name.cloned().collect::<Vec<_>>())?;
    Ok(args.systems.clone())
}

fn known(what: &str, names: &[&str], words: &[String]) -> Result<(), String> {
    match words.iter().find(|w| !names.contains(&w.as_str())) {
        Some(w) => Err(format!(
            "unknown {what} `{w}`; use one of {}",
            names.join(", ")
        )),
        None => Ok(()),
    }
}

/// How many servers a service's clients can use, and whether the service has a leader.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub nodes: usize,
    pub led: bool,
}

impl Shape {
    pub(crate) fn of(system: &dyn System) -> Shape {
        let nodes = 0..system.nodes(&Site::planned(HostKind::Local)).len();
        Shape {
            nodes: nodes.filter(|&n| !system.server_info(n).internal).count(),
            led: system.leads(),
        }
    }
}

fn shape(system: &str, params: &Params) -> Result<Shape, String> {
    let which = Which::find(system, Path::new("")).map_err(|e| e.to_string())?;
    // Invalid parameters are reported later, by the runs.
    let made = which
        .open(params.clone())
        .or_else(|_| which.open(Params::new()));
    Ok(Shape::of(&*made.map_err(|e| e.to_string())?))
}

/// Whether the fault `word` of [`COLUMNS`] applies to a service with these servers.
fn suits(word: &str, shape: Shape) -> bool {
    let several = !CLUSTER.contains(&word) || shape.nodes > 1;
    several && (word != "leader" || shape.led)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    fn planned(line: &str) -> Result<Vec<Planned>, String> {
        let args = Line::parse_from(["matrix"].into_iter().chain(line.split(' '))).args;
        round(&args, 0)
    }

    #[test]
    fn every_column_is_a_scenario() {
        for (word, scenario) in COLUMNS {
            assert!(scenario::builtin(scenario).is_some(), "{word}");
        }
    }

    #[test]
    fn columns_that_need_several_servers_are_left_out_for_one() {
        let all = planned("--systems postgres,etcd,redlock --faults none,leader").unwrap();
        let runs: Vec<String> = all.into_iter().map(|p| p.run).collect();
        let wanted = [
            "postgres-none-1",
            "etcd-none-1",
            "etcd-leader-1",
            "redlock-none-1",
        ];
        assert_eq!(runs, wanted);
    }

    #[test]
    fn a_datastore_behind_the_only_endpoint_makes_no_cluster() {
        let all = planned("--systems kubernetes --faults none,leader,partition").unwrap();
        assert_eq!(all.len(), 1);
    }

    #[test]
    fn a_system_in_a_file_is_included_if_it_is_installed() {
        let (local, docker) = (
            planned("--faults none"),
            planned("--faults none --on docker"),
        );
        for name in system::defined_in_files() {
            let has = |runs: &[Planned]| runs.iter().any(|run| run.system == name);
            let installed = packages::missing_for_system(name).is_empty();
            assert_eq!(has(local.as_ref().unwrap()), installed, "{name}");
            assert!(!has(docker.as_ref().unwrap()), "{name}");
        }
    }

    #[test]
    fn a_service_is_a_cluster_where_its_parameters_make_it_one() {
        let faults = "--systems raftlock --faults leader,partition";
        assert!(planned(faults).unwrap().is_empty());
        let three = planned(&format!("{faults} --param nodes=3")).unwrap();
        assert_eq!(three.len(), 2);
    }

    #[test]
    fn scenarios_run_on_their_own_service_with_every_seed() {
        let all = planned("--scenarios leader-kill,kleppmann-pause --seed 5 --seeds 2").unwrap();
        let runs: Vec<String> = all.into_iter().map(|p| p.run).collect();
        assert_eq!(
            runs,
            [
                "etcd-leader-kill-5",
                "etcd-leader-kill-6",
                "raftlock-kleppmann-pause-5",
                "raftlock-kleppmann-pause-6"
            ]
        );
        let line = "matrix --scenarios leader-kill --seed 5 --seeds 2";
        let args = Line::parse_from(line.split(' ')).args;
        assert_eq!(round(&args, 2).unwrap()[0].seed, 9);
        let other = planned("--scenarios leader-kill --systems zookeeper").unwrap();
        assert_eq!(other[0].system, "zookeeper");
    }

    #[test]
    fn a_soak_has_no_scenario_that_must_break() {
        let hold = planned("--scenarios hold").unwrap();
        assert!(hold.iter().any(|c| c.scenario == "healthy"));
        assert!(hold.iter().all(|c| c.scenario != "kleppmann-pause-fenced"));
        assert!(planned("--scenarios all").unwrap().len() > hold.len());
    }

    #[test]
    fn unknown_words_are_refused() {
        assert!(planned("--systems oracle").unwrap_err().contains("etcd"));
        assert!(planned("--faults fire").unwrap_err().contains("partition"));
        assert!(planned("--scenarios nothing").is_err());
    }
}
