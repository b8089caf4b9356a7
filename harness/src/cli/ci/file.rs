//! `gate.toml`: which runs a change has to pass (docs/guides/ci.md).

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Duration;

use fencepost_nemesis::schedule::Span;
use fencepost_reports::limits::Limit;
use serde::Deserialize;
use serde_json::Value;

use crate::batch::{self, Planned, named};
use crate::scenario::{self, HostKind, longest};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Gate {
    /// No run begins after this.
    budget: Option<Span>,
    /// Runs at once.
    #[serde(default = "one")]
    pub jobs: NonZeroUsize,
    /// How often a run that the harness failed is tried again.
    #[serde(default = "one_more")]
    pub retries: u32,
    pub runs: Vec<Runs>,
}

/// Scenarios × services × workers × seeds.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Runs {
    scenarios: Vec<String>,
    /// Each scenario's own where none is named.
    #[serde(default)]
    systems: Vec<String>,
    /// Command lines; our own client where none is given.
    #[serde(default)]
    workers: Vec<String>,
    /// How many, from `seed` on.
    #[serde(default = "one_seed")]
    seeds: u64,
    #[serde(default = "one_seed")]
    seed: u64,
    on: Option<HostKind>,
    #[serde(default)]
    params: BTreeMap<String, Value>,
    rate: Option<f64>,
    duration: Option<Span>,
    #[serde(default)]
    limits: Vec<Limit>,
}

fn one() -> NonZeroUsize {
    NonZeroUsize::MIN
}

fn one_more() -> u32 {
    1
}

fn one_seed() -> u64 {
    1
}

/// Longest list of seeds: a typing error is no plan.
const SEEDS: u64 = 1000;

impl Gate {
    pub(crate) fn budget(&self) -> Option<Duration> {
        self.budget
            .as_ref()
            .map(|span| longest(span, Duration::from_secs(1)))
    }

    /// Every run, each with a name of its own. `workers` takes the place of those in the file.
    ///
    /// # Errors
    /// The first thing that cannot be run.
    pub(crate) fn plan(&self, workers: &[String]) -> Result<Vec<Planned>, String> {
        let mut all = Vec::new();
        for runs in &self.runs {
            runs.plan(workers, &mut all)?;
        }
        if all.is_empty() {
            return Err("it has no runs: name `scenarios` in [[runs]]".into());
        }
        Ok(named(all))
    }
}

impl Runs {
    fn plan(&self, workers: &[String], all: &mut Vec<Planned>) -> Result<(), String> {
        if self.seeds == 0 || self.seeds > SEEDS {
            return Err(format!(
                "`seeds` is {}; it must be from 1 to {SEEDS}",
                self.seeds
            ));
        }
        let workers = if workers.is_empty() {
            &self.workers
        } else {
            workers
        };
        let workers: Vec<Option<&String>> = match workers {
            [] => vec![None],
            some => some.iter().map(Some).collect(),
        };
        for word in &self.scenarios {
            let s = scenario::find(word).map_err(|e| e.to_string())?;
            self.limits
                .iter()
                .try_for_each(|limit| batch::fits(limit, &s))?;
            let own = [s.system.to_string()];
            let systems = if self.systems.is_empty() {
                &own[..]
            } else {
                &self.systems
            };
            for system in systems {
                for worker in &workers {
                    let seeds = (0..self.seeds).map(|n| self.seed.wrapping_add(n));
                    all.extend(seeds.map(|seed| Planned {
                        system: system.clone(),
                        worker: worker.cloned(),
                        ..self.one(&s, word, seed)
                    }));
                }
            }
        }
        Ok(())
    }

    fn one(&self, s: &scenario::Scenario, word: &str, seed: u64) -> Planned {
        let mut planned = batch::planned(s, word, seed);
        planned.host = self.on.map(|host| host.name().to_owned());
        planned.params = self.params.iter().map(param).collect();
        planned.rate = self.rate;
        if let Some(duration) = &self.duration {
            planned.duration = Some(duration.to_string());
            planned.lasts += longest(duration, s.ttl()).as_secs();
        }
        planned.limits = self.limits.clone();
        planned
    }
}

/// As `--param` has it: text that is no JSON needs no quotes.
fn param((name, value): (&String, &Value)) -> String {
    match value {
        Value::String(text) if serde_json::from_str::<Value>(text).is_err() => {
            format!("{name}={text}")
        }
        _ => format!("{name}={value}"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn planned(text: &str) -> Result<Vec<Planned>, String> {
        let gate: Gate = crate::refusal::read("gate.toml", text).map_err(|e| e.to_string())?;
        gate.plan(&[])
    }

    #[test]
    fn runs_are_scenarios_by_services_by_workers_by_seeds() {
        let text = "[[runs]]\nscenarios = [\"healthy\", \"dead-holder\"]\nsystems = [\"redis\", \"etcd\"]\n\
            workers = [\"a b\", \"c\"]\nseeds = 3\nseed = 5\nparams = { n = 3, aof = \"always\", release = \"3.4\" }\n\
            [[runs]]\nscenarios = [\"healthy\"]\nlimits = [\"p99.acquire < 50ms\"]\n";
        let all = planned(text).unwrap();
        assert_eq!(all.len(), 2 * 2 * 2 * 3 + 1);
        let first = all[0].command().join(" ");
        let wanted = "run healthy --system redis --param aof=always --param n=3 --param release=\"3.4\" --worker a b --seed 5";
        assert_eq!(first, wanted);
        let last = all.last().unwrap();
        assert_eq!(
            (
                last.system.as_str(),
                last.worker.as_deref(),
                last.limits.len()
            ),
            ("raftlock", None, 1)
        );
    }

    #[test]
    fn what_makes_no_sense_is_refused_with_its_place() {
        let refused = |text: &str| planned(text).unwrap_err();
        assert_eq!(
            refused("[[runs]]\nscenario = [\"healthy\"]\n"),
            "gate.toml:2:1: unknown key `scenario`; did you mean `scenarios`?"
        );
        assert!(
            refused("[[runs]]\nscenarios = [\"healty\"]\n").contains("did you mean `healthy`?")
        );
        let limit = refused("[[runs]]\nscenarios = [\"healthy\"]\nlimits = [\"p99 < 3ms\"]\n");
        assert!(
            limit.starts_with("gate.toml:3:") && limit.contains("`p99` is not measured"),
            "{limit}"
        );
        assert!(
            refused("[[runs]]\nscenarios = [\"healthy\"]\nseeds = 0\n").contains("from 1 to 1000")
        );
        assert!(refused("runs = []\n").contains("no runs"));
    }
}
