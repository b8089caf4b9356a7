//! Reads `gate.toml`, and expands it into the runs that a change must pass (docs/guides/ci.md).

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use fencepost_history::units::DurationText;
use fencepost_nemesis::schedule::Span;
use fencepost_reports::limits::Limit;
use fencepost_reports::row::PlannedApp;
use fencepost_suite::Selection;
use fencepost_systems::scenario::{self, HostKind};
use fencepost_testbed::worker::launch;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de};
use serde_json::Value;

use crate::batch::variables::with_variables;
use crate::batch::{self, Planned, named, test};
use crate::cli::app::first_given;
use crate::cli::arguments;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Gate {
    /// A shell command that runs before the first run, for example to compile your worker. If it
    /// fails, the exit code is 3. The `Repeat:` command that a failed run prints does not build,
    /// so run `build` yourself first.
    pub build: Option<String>,
    /// The gate starts no further run after this much time. If a run is left out for that reason,
    /// the exit code is 5.
    #[serde(default, deserialize_with = "budget")]
    #[schemars(with = "Option<String>")]
    pub budget: Option<Duration>,
    /// How many runs execute at once. Use 1 if you have latency thresholds, because concurrent
    /// runs slow each other down. Default: 1.
    #[serde(default = "one")]
    pub jobs: NonZeroUsize,
    /// How many times the gate retries a run that Fencepost could not complete (a harness
    /// failure). A run that found a violation is never retried. Default: 1.
    #[serde(default = "one_more")]
    pub retries: u32,
    /// The file of known findings for all tests and runs of the gate.
    pub known: Option<PathBuf>,
    /// If `true`, the gate fails when a finding in the file `known` no longer occurs.
    #[serde(default)]
    pub strict_known: bool,
    pub runs: Vec<Runs>,
}

/// A `[[runs]]` table, which combines each of its scenarios, systems, workers and seeds.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Runs {
    /// What to run. Each entry is a name from `fencepost list scenarios`, the path of a scenario
    /// file, or one of the tests `test`, `test-thorough` and `test-servers`.
    scenarios: Option<Vec<String>>,
    /// The faults to inject, as with `run --faults`, such as `["partition", "pause"]`.
    faults: Option<Vec<String>>,
    /// The command line of a program to test as it is, as with `test --app`. Such a table needs
    /// `systems`, and has no `scenarios`, `faults` or `workers`.
    app: Option<String>,
    /// The lock services. Each entry is a name from `fencepost list systems`, or the path of a
    /// system file. In a test, `none` means that Fencepost starts no server. Default: the
    /// scenario's system; `raftlock` for a test.
    #[serde(default)]
    systems: Vec<String>,
    /// The service of the workers' own store or of the data of `app`, as with `--store`. Default:
    /// the lock's service.
    store: Option<String>,
    /// The command lines of your workers, which must speak the worker protocol. Default: the
    /// built-in client.
    #[serde(default)]
    workers: Vec<String>,
    /// The number of consecutive seeds with which each scenario runs. Default: 1.
    seeds: Option<u64>,
    /// The first seed. Default: 1, or 0 for `test-servers`, which takes no `seeds`.
    seed: Option<u64>,
    /// `test-servers` only: how long the test searches for bugs.
    #[serde(default, deserialize_with = "budget")]
    #[schemars(with = "Option<String>")]
    budget: Option<Duration>,
    /// Where the servers run: `local`, `docker` or `swarm`. Only scenarios can use `swarm`.
    /// Default: as in the scenario; `local` for a test.
    on: Option<HostKind>,
    /// Parameters of the system, such as `{ aof = "always" }`.
    #[serde(default)]
    params: BTreeMap<String, Value>,
    /// Environment variables for the workers or `app`, such as `{ REDIS_URL = "redis://{addr}" }`.
    #[serde(default)]
    env: BTreeMap<String, String>,
    /// Scenarios only: the number of lock cycles per second. Default: as in the scenario.
    rate: Option<f64>,
    /// Scenarios only: how long the load lasts. Default: as in the scenario.
    duration: Option<Span>,
    /// Scenarios only: thresholds that every run must meet.
    #[serde(default)]
    #[schemars(with = "Vec<String>")]
    limits: Vec<Limit>,
    /// Tests only: the length of the lease that clients request, such as `"2s"`. Default: as in
    /// `fencepost test`.
    ttl: Option<String>,
    /// `test`, `test-servers` and `app` only: the cases to run. Each entry is a value of `--case`.
    /// Default: all.
    #[serde(default)]
    cases: Vec<String>,
    /// `app` only: a shell command that prepares the data from which every case starts.
    setup: Option<String>,
    /// `app` only: a shell command that runs after each case, and fails if the data is wrong.
    check: Option<String>,
    /// `app` only: the `host:port` of a server that responds to the program's outside calls.
    mock: Option<String>,
    /// `app` only: `true` if the program never ends by itself.
    #[serde(default)]
    daemon: bool,
    /// `app` only: if `true`, no step may take effect after a copy has lost its lock.
    #[serde(default)]
    fenced: bool,
}

fn budget<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let DurationText(text) = DurationText::deserialize(deserializer)?;
    arguments::time(&text).map(Some).map_err(de::Error::custom)
}

fn one() -> NonZeroUsize {
    NonZeroUsize::MIN
}

fn one_more() -> u32 {
    1
}

/// The scenario whose system a test uses if it names none. That system needs nothing installed.
const DEFAULT_SCENARIO: &str = "healthy";

/// The maximum of `seeds`. A larger value is probably a typing error.
const SEEDS: u64 = 1000;

impl Gate {
    /// A gate that runs only `fencepost test`, once on each of these systems.
    pub(crate) fn of_test(systems: &[String], name: &str) -> Gate {
        Gate {
            build: None,
            budget: None,
            jobs: one(),
            retries: one_more(),
            known: None,
            strict_known: false,
            runs: vec![Runs {
                scenarios: Some(vec![name.into()]),
                systems: systems.to_vec(),
                ..Runs::default()
            }],
        }
    }

    /// Lists all runs, each with a unique name. Any `workers` replace those in the file.
    ///
    /// # Errors
    /// If an entry is invalid, or the gate has no runs.
    pub(crate) fn plan(&self, workers: &[String]) -> Result<Vec<Planned>, String> {
        let mut all = Vec::new();
        for runs in &self.runs {
            runs.plan(workers, &mut all)?;
        }
        if all.is_empty() {
            return Err(
                "the gate has no runs; add a [[runs]] table with `scenarios`, `faults` or `app`"
                    .into(),
            );
        }
        if !workers.is_empty() && self.runs.iter().all(|runs| runs.app.is_some()) {
            return Err("the gate tests only `app`, which has no worker; remove --worker".into());
        }
        Ok(named(all))
    }
}

impl Runs {
    fn plan(&self, workers: &[String], all: &mut Vec<Planned>) -> Result<(), String> {
        let env = self
            .env
            .iter()
            .map(|(name, value)| launch::assignment(&format!("{name}={value}")));
        let env: Vec<String> = env
            .collect::<Result<_, _>>()
            .map_err(|e| format!("`env` has an invalid name: {e}"))?;

        if let Some(program) = &self.app {
            let planned = self.application(&with_variables(&env, program))?;
            self.add_for_each_system(vec![planned], all);
            return Ok(());
        }
        self.refuse_keys_of_app()?;

        let workers = if workers.is_empty() {
            &self.workers
        } else {
            workers
        };
        let workers: Vec<String> = workers
            .iter()
            .map(|line| with_variables(&env, line))
            .collect();
        let workers: Vec<Option<&str>> = match &workers[..] {
            [] if !env.is_empty() => {
                return Err("`env` sets variables of your workers; add `workers`".into());
            }
            [] => vec![None],
            some => some.iter().map(|line| Some(line.as_str())).collect(),
        };
        for word in &self.scenario_words()? {
            if self.budget.is_some() && word != Planned::SERVER_TEST {
                return Err(format!(
                    "`budget` in [[runs]] applies only to `test-servers`; put `{word}` in its own [[runs]], or move `budget` to the top of the file"
                ));
            }
            let mut runs = Vec::new();
            for worker in &workers {
                if test::is_named(word) {
                    runs.push(self.test(word, *worker)?);
                } else {
                    runs.extend(self.scenario(word, *worker)?);
                }
            }
            self.add_for_each_system(runs, all);
        }
        Ok(())
    }

    /// Gives the runs the table's services, and appends them to `all`.
    fn add_for_each_system(&self, mut runs: Vec<Planned>, all: &mut Vec<Planned>) {
        for run in &mut runs {
            run.host = self.on.map(|host| host.name().to_owned());
            run.store.clone_from(&self.store);
            run.params = self.params.iter().map(param).collect();
        }

        for system in &self.systems {
            all.extend(runs.iter().map(|run| Planned {
                system: system.clone(),
                ..run.clone()
            }));
        }
        if self.systems.is_empty() {
            all.append(&mut runs);
        }
    }

    /// Plans the test of `app`, whose command line with its variables is `line`.
    fn application(&self, line: &str) -> Result<Planned, String> {
        if let Some(key) = first_given([
            ("scenarios", self.scenarios.is_some()),
            ("faults", self.faults.is_some()),
            ("workers", !self.workers.is_empty()),
            ("seeds", self.seeds.is_some()),
            ("seed", self.seed.is_some()),
            ("budget", self.budget.is_some()),
            ("rate", self.rate.is_some()),
            ("duration", self.duration.is_some()),
            ("limits", !self.limits.is_empty()),
            ("ttl", self.ttl.is_some()),
        ]) {
            return Err(format!(
                "`{key}` does not apply to `app`; put `app` in its own [[runs]] without `{key}`"
            ));
        }
        if self.systems.is_empty() {
            return Err("`app` needs `systems`, which names the service of its lock".into());
        }
        if shlex::split(line).is_none_or(|words| words.is_empty()) {
            return Err("`app` is empty or has an unclosed quote; give a command line".into());
        }
        Selection::of_app(&self.cases).map_err(|e| format!("`cases` has an invalid entry: {e}"))?;

        let mut planned = test::planned(test::APP, "", Some(line), None)?;
        let settings = planned.test.get_or_insert_default();
        settings.case = (!self.cases.is_empty()).then(|| self.cases.join(","));
        settings.app = Some(PlannedApp {
            setup: self.setup.clone(),
            check: self.check.clone(),
            mock: self.mock.clone(),
            daemon: self.daemon,
            fenced: self.fenced,
        });
        Ok(planned)
    }

    fn refuse_keys_of_app(&self) -> Result<(), String> {
        let given = first_given([
            ("setup", self.setup.is_some()),
            ("check", self.check.is_some()),
            ("mock", self.mock.is_some()),
            ("daemon", self.daemon),
            ("fenced", self.fenced),
        ]);
        given.map_or(Ok(()), |key| {
            Err(format!(
                "`{key}` applies only to a [[runs]] table with `app`; add `app`, or remove `{key}`"
            ))
        })
    }

    /// The table's scenarios and its list of faults, as the words that select them.
    fn scenario_words(&self) -> Result<Vec<String>, String> {
        let mut words = self.scenarios.clone().unwrap_or_default();
        match &self.faults {
            Some(names) => {
                let list = names.join(",").parse();
                words.push(batch::found_by(
                    &list.map_err(|e| format!("`faults`: {e}"))?,
                ));
            }
            None if self.scenarios.is_none() => {
                return Err(
                    "a [[runs]] table has nothing to run; add `scenarios`, `faults` or `app`"
                        .into(),
                );
            }
            None => {}
        }
        Ok(words)
    }

    fn test(&self, word: &str, worker: Option<&str>) -> Result<Planned, String> {
        let scenario_keys = [
            ("limits", !self.limits.is_empty()),
            ("rate", self.rate.is_some()),
            ("duration", self.duration.is_some()),
            ("seeds", self.seeds.is_some()),
            ("seed", self.seed.is_some() && word != Planned::SERVER_TEST),
        ];
        if let Some((key, _)) = scenario_keys.iter().find(|(_, given)| *given) {
            let remedy = if *key == "seeds" && word == Planned::SERVER_TEST {
                "give it one `seed` and a `budget` instead".to_owned()
            } else {
                format!("put `{word}` in its own [[runs]] without `{key}`")
            };
            return Err(format!(
                "`{key}` applies only to scenarios, and not to `{word}`; {remedy}"
            ));
        }
        let default = scenario::find(DEFAULT_SCENARIO).map_err(|e| e.to_string())?;
        let mut planned = test::planned(word, default.system.name(), worker, self.ttl.as_deref())?;
        planned.seed = self.seed.unwrap_or_default();
        if let Some(budget) = self.budget {
            planned.duration = Some(format!("{}s", budget.as_secs()));
            planned.lasts = planned.lasts.saturating_add(budget.as_secs());
        }
        if let Some(test) = planned.test.as_mut().filter(|_| !self.cases.is_empty()) {
            if test.thorough {
                return Err(format!(
                    "`cases` cannot be combined with `{word}`; use `{}`",
                    test::NAME
                ));
            }
            let select = if word == Planned::SERVER_TEST {
                Selection::of_servers
            } else {
                Selection::new
            };
            select(&self.cases).map_err(|e| format!("`cases` has an invalid entry: {e}"))?;
            test.case = Some(self.cases.join(","));
        }
        Ok(planned)
    }

    /// Plans one run of the scenario `word` for each seed, on the scenario's own system.
    fn scenario(&self, word: &str, worker: Option<&str>) -> Result<Vec<Planned>, String> {
        let seeds = self.seeds.unwrap_or(1);
        if seeds == 0 || seeds > SEEDS {
            return Err(format!("`seeds` is {seeds}; it must be from 1 to {SEEDS}"));
        }
        let s = batch::scenario_of(word)?;
        let test_keys = [
            ("ttl", self.ttl.is_some()),
            ("cases", !self.cases.is_empty()),
        ];
        if let Some((key, _)) = test_keys.iter().find(|(_, given)| *given) {
            return Err(format!(
                "`{key}` applies only to `{}`, and scenario `{word}` has its own lease and faults; put `{word}` in its own [[runs]] without `{key}`",
                test::NAME
            ));
        }
        self.limits
            .iter()
            .try_for_each(|limit| batch::fits(limit, &s))?;
        let mut planned = batch::planned(&s, word, self.seed.unwrap_or(1));
        planned.worker = worker.map(str::to_owned);
        planned.rate = self.rate;
        planned = batch::lasting(planned, self.duration.as_ref(), &s);
        planned.limits = self.limits.clone();
        let with_seed = |n| Planned {
            seed: planned.seed.wrapping_add(n),
            ..planned.clone()
        };
        Ok((0..seeds).map(with_seed).collect())
    }
}

/// Selects shard `k` of `n`. A test with a search `budget` runs in every shard, with its own seed.
pub(super) fn part(planned: Vec<Planned>, (k, n): (usize, usize)) -> Vec<Planned> {
    /// The distance between the seeds of two shards. Seeds that are dates stay below it, so no
    /// shard repeats another one's search on a later night.
    const SEED_STRIDE: u64 = 1_000_000_007;
    let (mut ours, mut parts) = (Vec::new(), (1..=n).cycle());
    for mut run in planned {
        if run.test.is_some() && run.duration.is_some() {
            run.seed = run
                .seed
                .wrapping_add(SEED_STRIDE.wrapping_mul(k as u64 - 1));
            ours.push(run);
        } else if parts.next() == Some(k) {
            ours.push(run);
        }
    }
    ours
}

/// Formats a parameter for `--param`. A string is quoted only if it would parse as JSON.
pub(in crate::cli) fn param((name, value): (&String, &Value)) -> String {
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
        let gate: Gate =
            fencepost_systems::refusal::read("gate.toml", text).map_err(|e| e.to_string())?;
        gate.plan(&[])
    }

    #[test]
    fn no_shard_repeats_a_search_of_another_night() {
        let gate = "[[runs]]\nscenarios = [\"test-servers\"]\nbudget = \"1m\"\n";
        let mut seeds = std::collections::HashSet::new();
        for date in 20_270_101..20_270_110 {
            let runs = planned(&format!("{gate}seed = {date}\n")).unwrap();
            for shard in 1..=4 {
                assert!(seeds.insert(part(runs.clone(), (shard, 4))[0].seed));
            }
        }
        let error = planned(&format!("{gate}seeds = 2\n")).err().unwrap();
        assert!(error.contains("give it one `seed`"), "{error}");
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
    fn every_part_searches_with_a_seed_of_its_own() {
        let gate = "[[runs]]\nscenarios = ['test-servers']\nbudget = '2m'\nseed = 7\n";
        for (k, seed) in [(1, 7), (2, 1_000_000_014)] {
            let command = part(planned(gate).unwrap(), (k, 2))[0].command().join(" ");
            assert!(
                command.ends_with(&format!("--budget 120s --seed {seed}")),
                "{command}"
            );
        }
        let error = planned(&gate.replace("test-servers", "healthy")).unwrap_err();
        assert!(error.contains("applies only to `test-servers`"), "{error}");
    }

    #[test]
    fn a_budget_of_zero_is_refused_as_on_the_command_line() {
        let (runs, budget) = (
            "[[runs]]\nscenarios = ['test-servers']\n",
            "budget = '0s'\n",
        );
        for gate in [format!("{budget}{runs}"), format!("{runs}{budget}")] {
            let error = planned(&gate).unwrap_err();
            assert!(error.contains("longer than zero"), "{error}");
        }
    }

    #[test]
    fn a_test_is_planned_beside_scenarios() {
        let text = r#"
            [[runs]]
            scenarios = ["test", "dead-holder"]
            [[runs]]
            scenarios = ["test-thorough"]
            systems = ["redis"]
            workers = ["python3 'my lock.py' --json"]
            params = { aof = "always" }
            ttl = "2s"
        "#;
        let all = planned(text).unwrap();
        let commands: Vec<String> = all.iter().map(|p| p.command().join("|")).collect();
        let wanted = [
            "test|--system|raftlock",
            "run|dead-holder|--system|raftlock|--seed|1",
            "test|--system|redis|--param|aof=always|--ttl|2s|--thorough|--|python3|my lock.py|--json",
        ];
        assert_eq!(commands, wanted);
        assert_eq!(all[2].run, "redis-test-thorough-w2");
    }

    #[test]
    fn a_gate_names_the_cases_of_a_test() {
        let with = |scenario: &str, cases: &str| {
            planned(&format!(
                "[[runs]]\nscenarios = ['{scenario}']\ncases = {cases}"
            ))
        };
        let all = with("test", "['A.acquire+B.wait', 'renew/*']").unwrap();
        let wanted = "test --system raftlock --case A.acquire+B.wait,renew/*";
        assert_eq!(all[0].command().join(" "), wanted);
        assert!(
            with("test", "['A.release']")
                .unwrap_err()
                .contains("action 1")
        );
        for scenario in ["healthy", "test-thorough"] {
            assert!(with(scenario, "['renew']").unwrap_err().contains("`cases`"));
        }
    }

    #[test]
    fn a_gate_tests_an_application() {
        let gate = "[[runs]]\napp = './job now'\nsystems = ['redis']\ndaemon = true\n\
            cases = ['race/*']\nenv = { A = '1' }\n";
        let all = planned(gate).unwrap();
        let wanted = "test --system redis --case race/* --app --daemon -- A=1 ./job now";
        assert_eq!(all[0].command().join(" "), wanted);

        for (old, new, wanted) in [
            ("daemon = true", "ttl = '2s'", "`ttl` does not apply"),
            ("systems = ['redis']", "", "needs `systems`"),
            ("app = './job now'", "", "`daemon` applies only"),
            ("./job now", "./job \"now", "unclosed quote"),
        ] {
            let error = planned(&gate.replace(old, new)).unwrap_err();
            assert!(error.contains(wanted), "{error}");
        }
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
