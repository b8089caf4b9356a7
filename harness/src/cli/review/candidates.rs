//! Reads the candidates of `fencepost review`, and plans the three runs of each: a load
//! without faults, a test of its holders, and a test of its servers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fencepost_reports::review::{holder_cases, server_cases};
use fencepost_systems::host::Site;
use fencepost_systems::outputs::file_name;
use fencepost_systems::scenario::{self, HostKind};
use fencepost_systems::system::Which;
use fencepost_systems::{refusal, system};
use serde::Deserialize;
use serde_json::Value;

use super::args::Args;
use crate::batch::{self, Planned, named, test};
use crate::cli::ci::param;
use crate::cli::run::parameters;
use crate::cli::test::check_planned;

/// The scenario that measures latency and throughput.
const LOAD: &str = "healthy";
/// The default lease for events that hit a holder. Such an event lasts about one lease, so
/// candidates are comparable only if they use the same lease.
const HOLDER_LEASE: &str = "3s";
/// The parameter that sets the size of a cluster.
const NODES: &str = "nodes";
/// The most candidates in one review. Each takes minutes.
const MAX_CANDIDATES: usize = 50;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    candidates: Vec<Candidate>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Candidate {
    name: Option<String>,
    system: String,
    #[serde(default)]
    params: BTreeMap<String, Value>,
    worker: Option<String>,
    store: Option<String>,
    on: Option<HostKind>,
    image: Option<String>,
    ttl: Option<String>,
}

/// Plans every run of the review. Each run's `fault` field holds the name of its candidate.
///
/// # Errors
/// The first mistake in the options or in the file of candidates.
pub(super) fn plan(args: &Args) -> Result<Vec<Planned>, String> {
    if args.rate.is_some_and(|rate| !(1.0..=1e6).contains(&rate)) {
        return Err("--rate must be from 1 to 1000000 lock cycles per second".into());
    }
    let (mut all, mut names) = (Vec::new(), BTreeSet::new());
    for (number, candidate) in (1..).zip(read(args)?) {
        let name = candidate.name.as_ref().unwrap_or(&candidate.system);
        if name.trim().is_empty() || name.contains(fencepost_history::hostile) {
            return Err(format!(
                "candidate {number} has the blank or unprintable name {name:?}; give it another `name`"
            ));
        }
        if !names.insert(name.clone()) {
            return Err(format!(
                "two candidates are named `{name}`; give each its own `name` in a file for --candidates"
            ));
        }
        let runs = candidate.runs(args);
        for mut run in named(runs.map_err(|e| format!("candidate `{name}`: {e}"))?) {
            run.run = format!("{number}-{}-{}", file_name(name), run.scenario);
            run.fault = name.clone();
            all.push(run);
        }
    }
    Ok(all)
}

fn read(args: &Args) -> Result<Vec<Candidate>, String> {
    let candidates = match &args.candidates {
        Some(file) => {
            let path = file.display().to_string();
            let text = refusal::load_settings(file);
            let text = text.map_err(|e| format!("cannot read {path}: {e}"))?;
            let file: File = refusal::read(&path, &text).map_err(|e| e.to_string())?;
            file.candidates
        }
        None => {
            let worker = args.worker.line()?;
            let of_system = |system: &String| Candidate {
                system: system.clone(),
                worker: worker.clone(),
                image: args.service.image.clone(),
                ..Candidate::default()
            };
            args.systems.iter().map(of_system).collect()
        }
    };
    if candidates.is_empty() {
        return Err(
            "a review needs candidates; list them in --systems, or as [[candidates]] in a file for --candidates"
                .into(),
        );
    }
    if candidates.len() > MAX_CANDIDATES {
        return Err(format!(
            "there are {} candidates, but a review takes at most {MAX_CANDIDATES}; split it",
            candidates.len()
        ));
    }
    Ok(candidates)
}

impl Candidate {
    fn runs(&self, args: &Args) -> Result<Vec<Planned>, String> {
        let mut params = args.service.params.clone();
        params.extend(self.params.iter().map(param));
        let system = self.open(&mut params)?;
        let role = system.leader_role(&Site::planned(HostKind::Local));
        let (worker, ttl) = (self.worker.as_deref(), self.ttl.as_deref());
        let planned_test = |name: &str, ttl: Option<&str>, cases: Vec<String>| {
            let mut planned = test::planned(name, &self.system, worker, ttl)?;
            if let Some(test) = &mut planned.test {
                test.case = Some(cases.join(","));
            }
            Ok::<Planned, String>(planned)
        };
        let holder_ttl = ttl.or(system.facts().lease.then_some(HOLDER_LEASE));
        let scenario = scenario::find(LOAD).map_err(|e| e.to_string())?;
        let mut runs = vec![
            Planned {
                system: self.system.clone(),
                worker: self.worker.clone(),
                rate: args.rate,
                ..batch::planned(&scenario, LOAD, args.seed)
            },
            planned_test(test::NAME, holder_ttl, holder_cases())?,
            Planned {
                seed: args.seed,
                ..planned_test(Planned::SERVER_TEST, ttl, server_cases(&role.to_string()))?
            },
        ];
        for run in &mut runs {
            run.host = Some(self.on.map_or_else(
                || args.service.host_of(&run.system),
                |host| host.name().into(),
            ));
            run.image = self.image.clone();
            run.store = self.store.clone().or_else(|| args.service.store.clone());
            run.params = params.clone();
            check_planned(run)?;
        }
        Ok(runs)
    }

    /// Opens the candidate's system. If the server test needs a larger cluster than the default,
    /// that size is added to `params`, so that all runs have the same servers.
    fn open(&self, params: &mut Vec<String>) -> Result<Box<dyn system::System>, String> {
        let which = Which::find(&self.system, Path::new("")).map_err(|e| e.to_string())?;
        let given = parameters(params)?;
        let system = which.open(given.clone()).map_err(|e| e.to_string())?;
        match system.server_test_params().get(NODES) {
            Some(nodes) if !given.contains_key(NODES) => {
                params.push(format!("{NODES}={nodes}"));
                which.open(parameters(params)?).map_err(|e| e.to_string())
            }
            _ => Ok(system),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::cli::process::parse;

    fn planned(line: &str) -> Result<Vec<Planned>, String> {
        let words = format!("review {line}");
        let words: Vec<String> = words.split(' ').map(String::from).collect();
        plan(&parse(&words)?)
    }

    #[test]
    fn the_servers_that_stand_in_for_a_leader_depend_on_the_service() {
        let runs = planned("--systems redis,redlock,raftlock").unwrap();
        for (three, role) in runs.chunks(3).zip(["all", "minority", "leader"]) {
            let command = three[2].command().join(" ");
            assert!(command.contains(&format!("kill.{role}+")), "{command}");
        }
        assert!(runs[6..].iter().all(|run| run.params == ["nodes=3"]));
    }

    #[test]
    fn candidates_on_one_system_have_their_own_names_and_settings() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("locks.toml");
        let text = "[[candidates]]\nsystem = 'redis'\n[[candidates]]\nname = 'a/b'\nsystem = 'redis'\nparams = { aof = 'always' }\n";
        std::fs::write(&file, text).unwrap();
        let runs = planned(&format!("--candidates {}", file.display())).unwrap();
        assert_eq!((&*runs[0].fault, &*runs[3].fault), ("redis", "a/b"));
        assert!(runs[0].params.is_empty() && runs[3].params == ["aof=always"]);
        let twice = planned("--systems redis,redis").unwrap_err();
        assert!(twice.contains("two candidates are named"), "{twice}");
    }
}
