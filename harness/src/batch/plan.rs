//! One run of many, as it is planned. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::limits::Limit;
use crate::images::fnv;
use crate::scenario::{Scenario, longest};

/// What `fencepost run` is told, and what its figures have to be.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Planned {
    /// Name of its folder beside the others.
    pub run: String,
    pub system: String,
    /// Column of a matrix.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub fault: String,
    /// The scenario's own name, and the word by which it is found.
    pub scenario: String,
    pub found_by: String,
    pub seed: u64,
    /// Command line of the workers; our own when there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// The scenario's own host when there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub params: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<String>,
    /// It ends at the first violation that is certain and not allowed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub fail_fast: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<Limit>,
    /// How long its load lasts at most, in seconds.
    pub lasts: u64,
    /// Of the scenario: results of another one are none of this.
    pub fingerprint: String,
}

impl Planned {
    /// One run of a scenario that was found by this word, on its own service with its own load.
    pub fn of(s: &Scenario, found_by: &str, seed: u64) -> Self {
        let ttl = s.ttl();
        let load = longest(&s.load.duration, ttl) + longest(&s.load.calm, ttl);
        // What it says of itself changes nothing that it does.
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

    /// The arguments of `fencepost` that carry it out, its folder left out.
    pub fn command(&self) -> Vec<String> {
        let mut all = vec!["run".to_owned(), self.found_by.clone()];
        let mut say = |flag: &str, value: &str| all.extend([flag.to_owned(), value.to_owned()]);
        say("--system", &self.system);
        if let Some(host) = &self.host {
            say("--on", host);
        }
        if let Some(rate) = self.rate {
            say("--rate", &rate.to_string());
        }
        if let Some(duration) = &self.duration {
            say("--duration", duration);
        }
        for param in &self.params {
            say("--param", param);
        }
        if let Some(worker) = &self.worker {
            say("--worker", worker);
        }
        say("--seed", &self.seed.to_string());
        all.extend(self.fail_fast.then(|| "--fail-fast".to_owned()));
        all
    }

    pub(crate) fn length(&self) -> Duration {
        Duration::from_secs(self.lasts)
    }

    /// What runs have in common that differ by their seed alone: scenario, service, and what else
    /// was set.
    pub fn kind(&self) -> [String; 3] {
        let host = self.host.iter().filter(|host| *host != "local");
        let settings = host
            .map(|host| format!("on {host}"))
            .chain(self.params.iter().cloned())
            .chain(self.rate.map(|rate| format!("{rate}/s")))
            .chain(self.duration.iter().map(|time| format!("for {time}")))
            .chain(self.worker.iter().cloned());
        [
            self.scenario.clone(),
            self.system.clone(),
            settings.collect::<Vec<_>>().join(", "),
        ]
    }
}

/// Gives each run a name of its own: system, column or scenario, worker where there are several,
/// seed.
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
        let mut name = format!("{}-{}", plain(&run.system), plain(what));
        if workers.len() > 1 {
            let n = workers
                .iter()
                .position(|w| *w == run.worker)
                .unwrap_or_default();
            name += &format!("-w{}", n + 1);
        }
        let name = format!("{name}-{}", run.seed);
        let again = (2..).map(|n| format!("{name}-{n}"));
        let free = std::iter::once(name.clone())
            .chain(again)
            .find(|n| !taken.contains(n));
        run.run = free.unwrap_or(name);
        taken.insert(run.run.clone());
    }
    runs
}

/// A name that is a file's on every system; of a path its last part.
fn plain(name: &str) -> String {
    let name = name.rsplit('/').next().unwrap_or(name);
    let name = name.trim_end_matches(".toml");
    let keep = |c: char| {
        if c.is_alphanumeric() || "-_.".contains(c) {
            c
        } else {
            '-'
        }
    };
    name.trim_start_matches('.').chars().map(keep).collect()
}

#[cfg(test)]
mod tests {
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
}
