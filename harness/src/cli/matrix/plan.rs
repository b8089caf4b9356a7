//! Expands the arguments of `fencepost matrix` into a list of runs: one for each service, fault and
//! seed. With `--scenarios`, the scenarios take the place of the faults.

use std::path::Path;

use fencepost_checker::verdict::Expected;
use fencepost_systems::host::{HostKind, Site};
use fencepost_systems::refusal::is_path;
use fencepost_systems::scenario::generate::FaultList;
use fencepost_systems::scenario::{self, Scenario};
use fencepost_systems::system::{self, Params, Which};

use super::args::Args;
use crate::batch::{self, Planned, named};
use crate::cli::{packages, run};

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
        // A cell whose fault is impossible is no error. Its run reports that it is not applicable.
        all.iter()
            .map(Planned::command)
            .filter(|command| !run::has_impossible_fault(command))
            .try_for_each(|command| run::check(&command))?;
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
    // A malformed `--param` is refused once, instead of failing every run.
    run::parameters(&args.service.params)?;
    if args.explore {
        return Err(
            "--explore cannot vary --faults, which each seed generates again; use --scenarios"
                .into(),
        );
    }

    let systems = match chosen_systems(args)? {
        none if none.is_empty() => lock_services(args),
        some => some,
    };
    let mut lists = args.faults.clone();
    if lists.is_empty() {
        lists.push(FaultList::Named(Vec::new()));
        lists.extend(FaultList::MAIN_NAMES.map(|name| FaultList::Named(vec![name])));
    }

    let mut cells = Vec::new();
    for system in &systems {
        cells.extend(lists.iter().map(|list| Cell {
            system: system.clone(),
            fault: list.to_string().replace(',', "+"),
            found_by: batch::found_by(list),
        }));
    }
    Ok(cells)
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
    let has_servers = |name: &str| {
        let site = Site::planned(HostKind::Local);
        system::open(name, Params::new()).is_ok_and(|system| !system.nodes(&site).is_empty())
    };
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
    for word in &args.systems {
        if is_path(word) {
            Which::find(word, Path::new("")).map_err(|e| e.to_string())?;
        } else if !names.contains(word) {
            return Err(format!(
                "unknown system `{word}`; use one of {}",
                names.join(", ")
            ));
        }
    }
    Ok(args.systems.clone())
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
        let line = Line::try_parse_from(["matrix"].into_iter().chain(line.split(' ')));
        round(&line.map_err(|e| e.to_string())?.args, 0)
    }

    #[test]
    fn a_column_is_a_run_with_the_same_faults() {
        let all = planned("--systems etcd --faults pause,client-pause,kill+clock").unwrap();
        let lists: Vec<String> = all.iter().map(|run| run.command()[1].clone()).collect();
        assert_eq!(
            lists,
            [
                "--faults=pause",
                "--faults=client-pause",
                "--faults=clock,kill"
            ]
        );
    }

    #[test]
    fn the_default_columns_are_none_and_each_fault() {
        let all = planned("--systems redis --plan").unwrap();
        let columns: Vec<String> = all.into_iter().map(|run| run.fault).collect();
        assert_eq!(
            columns.join(" "),
            "none partition pause clock failover kill packets power-cut"
        );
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
        assert!(
            planned("--faults none,cut")
                .unwrap_err()
                .contains("`client-partition`")
        );
        assert!(
            planned("--explore --budget 1m")
                .unwrap_err()
                .contains("--scenarios")
        );
        assert!(planned("--scenarios nothing").is_err());
    }
}
