//! One row of `matrix.json` or `ci.json`: the plan of a run and its result.

use std::collections::BTreeMap;
use std::time::Duration;

use fencepost_checker::checks::reproduced;
use fencepost_checker::exit;
use fencepost_checker::tried::Tried;
use fencepost_checker::verdict::{Outcome, Verdict, VerdictFile};
use fencepost_history::run::{Facts, OwnStore};
use fencepost_history::words;
use serde::{Deserialize, Serialize};

use crate::read::batch::limits::{Figures, Limit, Measured};
use crate::read::verdict::excused;

/// The arguments of one `fencepost run` or `fencepost test`, and the thresholds that it must meet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Planned {
    /// The name of the run's folder within the batch.
    pub run: String,
    pub system: String,
    /// The run's column in a matrix.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub fault: String,
    /// The name that the scenario declares. `found_by` is the name or path that selects it.
    pub scenario: String,
    pub found_by: String,
    pub seed: u64,
    /// The workers' command line, or `None` for the built-in worker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// `None` means the scenario's own host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub params: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    /// Whether a lower rate than `rate` is no gap.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub best_effort: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<String>,
    /// Whether the run stops at the first proven violation that the scenario does not allow.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub fail_fast: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<Limit>,
    /// The longest duration of the load, in seconds.
    pub lasts: u64,
    /// A hash of the scenario, so that the results of a changed scenario are not reused.
    pub fingerprint: String,
    /// The servers' image, instead of the default one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The service of the worker's own store, if that is not the lock's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    /// Present if this is a `fencepost test` rather than a scenario.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test: Option<PlannedTest>,
    /// All arguments of `fencepost`, if they are given and not derived from the other fields.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<String>,
    /// Further environment variables of `fencepost`, which its local servers inherit.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: BTreeMap<String, String>,
    /// The lock has a known bug, so the row passes if the run has found it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub must_fail: bool,
}

/// The arguments that only `fencepost test` has.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlannedTest {
    pub thorough: bool,
    /// The only case to run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub case: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<String>,
    /// [`Planned::worker`], split into words.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub worker: Vec<String>,
    /// Present if `worker` is an application, which is tested as it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app: Option<PlannedApp>,
}

/// The arguments that only `fencepost test --app` has. Each field holds the flag of its name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlannedApp {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setup: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mock: Option<String>,
    pub daemon: bool,
    pub fenced: bool,
}

impl PlannedApp {
    /// `--app`, and the flags that have been set.
    pub fn flags(&self) -> Vec<String> {
        let mut words = vec!["--app".to_owned()];
        for (flag, value) in [
            ("--setup", &self.setup),
            ("--check", &self.check),
            ("--mock", &self.mock),
        ] {
            if let Some(value) = value {
                words.extend([flag.to_owned(), value.clone()]);
            }
        }

        words.extend(self.daemon.then(|| "--daemon".to_owned()));
        words.extend(self.fenced.then(|| "--fenced".to_owned()));
        words
    }
}

impl Planned {
    /// The name that stands for `fencepost test --servers` in a list of scenarios.
    pub const SERVER_TEST: &str = "test-servers";

    /// The arguments of `fencepost` that execute the run, without its output folder.
    pub fn command(&self) -> Vec<String> {
        if !self.arguments.is_empty() {
            return self.arguments.clone();
        }

        let mut all = match self.test {
            Some(_) if self.scenario == Self::SERVER_TEST => {
                vec!["test".into(), "--servers".into()]
            }
            Some(_) => vec!["test".to_owned()],
            None => vec!["run".to_owned(), self.found_by.clone()],
        };
        let mut say = |flag: &str, value: &str| all.extend([flag.to_owned(), value.to_owned()]);
        say("--system", &self.system);
        // The server cases write to the reference store.
        if let Some(store) = self
            .store
            .as_ref()
            .filter(|_| self.scenario != Self::SERVER_TEST)
        {
            say("--store", store);
        }
        if let Some(host) = &self.host {
            say("--on", host);
        }
        if let Some(image) = &self.image {
            say("--image", image);
        }
        if let Some(rate) = self.rate {
            say("--rate", &rate.to_string());
        }
        if let Some(duration) = &self.duration {
            let is_search = self.test.is_some();
            say(if is_search { "--budget" } else { "--duration" }, duration);
        }
        for param in &self.params {
            say("--param", param);
        }
        if let Some(test) = &self.test {
            if let Some(ttl) = &test.ttl {
                say("--ttl", ttl);
            }
            if self.scenario == Self::SERVER_TEST && self.seed != 0 {
                say("--seed", &self.seed.to_string());
            }
            if let Some(case) = &test.case {
                say("--case", case);
            }
            all.extend(test.app.iter().flat_map(PlannedApp::flags));
            all.extend(test.thorough.then(|| "--thorough".to_owned()));
            all.extend((!test.worker.is_empty()).then(|| "--".to_owned()));
            all.extend(test.worker.iter().cloned());
            return all;
        }
        if let Some(worker) = &self.worker {
            say("--worker", worker);
        }
        say("--seed", &self.seed.to_string());
        all.extend(self.best_effort.then(|| "--best-effort".to_owned()));
        all.extend(self.fail_fast.then(|| "--fail-fast".to_owned()));
        all
    }

    pub fn length(&self) -> Duration {
        Duration::from_secs(self.lasts)
    }

    /// The scenario, service and other settings, which are equal for runs that differ only in seed.
    pub fn kind(&self) -> [String; 3] {
        let host = self.host.iter().filter(|host| *host != "local");
        let ttl = self.test.iter().flat_map(|test| &test.ttl);
        let app = self.test.iter().flat_map(|test| &test.app);
        let settings = host
            .map(|host| format!("on {host}"))
            .chain(self.store.iter().map(|store| format!("store {store}")))
            .chain(self.params.iter().cloned())
            .chain(self.rate.map(|rate| format!("{rate}/s")))
            .chain(self.duration.iter().map(|time| format!("for {time}")))
            .chain(ttl.map(|ttl| format!("ttl {ttl}")))
            .chain(app.map(|app| app.flags().join(" ")))
            .chain(self.worker.iter().cloned());
        [
            self.scenario.clone(),
            self.system.clone(),
            settings.collect::<Vec<_>>().join(", "),
        ]
    }
}

/// The outcome of one run in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "an unknown outcome; see `fencepost explain outcomes`"
)]
pub enum Came {
    Judged(Outcome),
    Not(Not),
}

words! {
    /// Why there is no verdict, although nothing failed.
    Not {
        /// The service does not offer what the scenario needs.
        Applicable = "not-applicable",
        /// The batch ran out of time or was interrupted before this run began.
        Run = "not-run",
    }
}

impl Came {
    pub const WELL: Came = Came::Judged(Outcome::AsExpected);
    pub const UNFIT: Came = Came::Not(Not::Applicable);

    /// The outcome's name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Came::Judged(outcome) => outcome.name(),
            Came::Not(not) => not.name(),
        }
    }

    pub(crate) fn judged(self) -> Option<Outcome> {
        match self {
            Came::Judged(outcome) => Some(outcome),
            Came::Not(_) => None,
        }
    }
}

/// One row of `matrix.json` or `ci.json`. A value that the run did not measure is null or absent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    #[serde(flatten)]
    pub planned: Planned,
    pub outcome: Came,
    /// Why the outcome was not the expected one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The headline of the run's report.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub says: String,
    /// What the service promises, and how many servers it had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promises: Option<Facts>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub servers: Option<u64>,
    /// For a test, how many of its cases passed or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cases_run: Option<usize>,
    /// The worker's own store, if the run used it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_store: Option<OwnStore>,
    /// Whether it is the test of an application, which uses no store of Fencepost's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_app: bool,
    #[serde(default)]
    pub checks: BTreeMap<String, Verdict>,
    /// Whether the run showed a violation that its scenario expects.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reproduced: bool,
    /// What let the violations of a passed run pass, in the words of the run's own last line.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub tolerated: String,
    /// The notes that limit the meaning of a pass, such as gaps and excused violations.
    #[serde(default)]
    pub undemanded: Vec<String>,
    /// What the run left untested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<String>,
    /// Whether a fault excused a violation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_excused_violation: bool,
    /// Whether the lock returned no fencing token, and that limited the checks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returned_no_token: bool,
    /// The entries of the file of known findings that this run tests, and that have occurred in no
    /// run of the batch.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stale_known: Vec<String>,
    /// The reasons of earlier attempts that ended in a harness failure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_before: Vec<String>,
    #[serde(flatten)]
    pub figures: Figures,
    /// The measured value for each threshold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub measured: Vec<Measured>,
    /// The run's faults, and the situation in which each was injected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tried: Vec<Tried>,
}

impl Row {
    /// Whether the lock promises no fencing tokens, or returned none.
    pub fn lacks_tokens(&self) -> bool {
        self.promises.as_ref().is_some_and(|facts| !facts.fence) || self.returned_no_token
    }

    /// Records something that the run left untested, and adds a note on it.
    pub fn add_gap(&mut self, gap: String) {
        self.undemanded.push(gap_note(&gap));
        self.gaps.push(gap);
    }

    pub fn new(planned: &Planned, outcome: Came, reason: impl Into<String>) -> Self {
        Row {
            planned: planned.clone(),
            outcome,
            reason: reason.into(),
            says: String::new(),
            promises: None,
            servers: None,
            cases_run: None,
            own_store: None,
            is_app: false,
            checks: BTreeMap::new(),
            reproduced: false,
            tolerated: String::new(),
            undemanded: Vec::new(),
            gaps: Vec::new(),
            has_excused_violation: false,
            returned_no_token: false,
            stale_known: Vec::new(),
            failed_before: Vec::new(),
            figures: Figures::default(),
            measured: Vec::new(),
            tried: Vec::new(),
        }
    }

    /// Adds what the checker says about each check and each fault.
    pub fn add_verdict(&mut self, verdict: &VerdictFile) {
        let checks = verdict.checks.iter();
        (self.checks).extend(checks.map(|(name, check)| (name.clone(), check.verdict)));
        self.reproduced = !reproduced(verdict.named()).is_empty();
        self.tried.clone_from(&verdict.tried);

        let excused = excused(verdict.named());
        self.has_excused_violation = !excused.is_empty();
        self.undemanded.extend(excused);
        if let Some(missing) = &verdict.missing_token {
            self.returned_no_token = true;
            self.undemanded.push(missing.warning.clone());
        }
    }

    /// The exit code, including the thresholds, or `None` if the run was not applicable.
    pub fn code(&self) -> Option<u8> {
        let code = match self.outcome {
            Came::Judged(outcome) => outcome.exit_code(),
            Came::Not(Not::Applicable) => return None,
            Came::Not(Not::Run) => exit::UNKNOWN,
        };
        let by_limit = self.measured.iter().map(Measured::code);
        Some(first([code].into_iter().chain(by_limit)))
    }

    /// Whether the run has passed with known findings, which are the only reason that a pass gives.
    pub fn has_known_findings(&self) -> bool {
        self.outcome == Came::WELL && !self.reason.is_empty()
    }

    /// Whether the run keeps its batch from passing.
    pub fn has_failed(&self) -> bool {
        self.code().is_some_and(|code| code != exit::OK)
    }

    /// Whether the run need not be repeated on resuming. That excludes an interrupted run, a run
    /// that never began, and a harness failure.
    pub fn is_final(&self) -> bool {
        !matches!(
            self.outcome,
            Came::Not(Not::Run) | Came::Judged(Outcome::Interrupted | Outcome::HarnessFailure)
        )
    }

    /// Whether the figures describe the lock, rather than a harness that failed or was stopped.
    pub fn is_measured(&self) -> bool {
        let Came::Judged(outcome) = self.outcome else {
            return false;
        };
        !matches!(
            outcome,
            Outcome::HarnessFailure | Outcome::Interrupted | Outcome::Malformed
        )
    }

    /// Whether its exit code comes from a threshold rather than from its outcome.
    pub fn fails_by_threshold(&self) -> bool {
        (self.outcome.judged()).is_some_and(|outcome| self.code() != Some(outcome.exit_code()))
    }

    /// The name of its exit code: its outcome, unless it fails by a threshold.
    pub fn word(&self) -> String {
        match self.code() {
            Some(exit::OVER_LIMIT) => "over-limit".into(),
            _ if self.fails_by_threshold() => Outcome::Unknown.name().into(),
            _ => self.outcome.name().into(),
        }
    }

    /// Why it has its outcome, what else it violated, and which thresholds it exceeded.
    pub fn said(&self) -> String {
        let mut parts = vec![self.reason.clone()];
        if self.outcome != Came::WELL {
            let violated = self.checks.iter().filter(|(_, v)| **v == Verdict::Violated);
            let mut others = Vec::from_iter(violated.map(|(name, _)| name.as_str()));
            others.retain(|name| !self.reason.contains(name));
            if !others.is_empty() {
                parts.push(format!("also violated: {}", others.join(", ")));
            }
        } else if !self.tolerated.is_empty() {
            parts = vec![self.tolerated.clone()];
        }
        let parts = parts.into_iter().filter(|part| !part.is_empty());

        let thresholds = self.measured.iter().filter_map(Measured::complaint);
        let parts: Vec<String> = if self.fails_by_threshold() {
            thresholds.chain(parts).collect()
        } else {
            parts.chain(thresholds).collect()
        };
        parts.join("; ")
    }
}

/// The note that reports one of [`Row::gaps`].
pub fn gap_note(gap: &str) -> String {
    format!("not tested: {gap}")
}

/// The exit codes by priority. Findings come first, so that an error in one run cannot hide a
/// violation or an exceeded threshold in another.
const ORDER: [u8; 9] = [
    exit::VIOLATED,
    exit::OVER_LIMIT,
    exit::INTERNAL,
    exit::MALFORMED,
    exit::HARNESS,
    exit::INTERRUPTED,
    exit::NOT_APPLIED,
    exit::NOT_SEEN,
    exit::UNKNOWN,
];

/// The code with the highest priority.
pub fn first(codes: impl Iterator<Item = u8>) -> u8 {
    let codes: Vec<u8> = codes.collect();
    let found = ORDER.into_iter().find(|code| codes.contains(code));
    found.unwrap_or(exit::OK)
}

/// The exit code of all runs together. If there are no runs, it is "unknown".
pub fn exit_code<'a>(rows: impl IntoIterator<Item = &'a Row>) -> u8 {
    let codes: Vec<u8> = rows.into_iter().filter_map(Row::code).collect();
    if codes.is_empty() {
        return exit::UNKNOWN;
    }
    first(codes.into_iter())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read::batch::limits::Updates;

    fn row(outcome: Came) -> Row {
        Row::new(&Planned::default(), outcome, "")
    }

    #[test]
    fn nothing_hides_a_finding() {
        let good = row(Came::Judged(Outcome::AsExpected));
        let failed = row(Came::Judged(Outcome::HarnessFailure));
        let broke = row(Came::Judged(Outcome::Violated));
        let unfit = row(Came::Not(Not::Applicable));
        assert_eq!(exit_code([&good, &unfit]), exit::OK);
        assert_eq!(exit_code([&good, &failed]), exit::HARNESS);
        assert_eq!(exit_code([&failed, &broke, &good]), exit::VIOLATED);
        assert_eq!(exit_code([&row(Came::Not(Not::Run)), &good]), exit::UNKNOWN);
        assert_eq!(exit_code([&unfit]), exit::UNKNOWN, "no run shows nothing");
    }

    #[test]
    fn every_code_has_its_place() {
        for (code, name, _) in exit::ALL {
            let placed = ORDER.contains(code) || [exit::OK, exit::USAGE].contains(code);
            assert!(placed, "{name} has no place in ORDER");
        }
    }

    #[test]
    fn the_word_and_the_reason_follow_the_exit_code() {
        for (outcome, within, word, start) in [
            (Outcome::Unknown, Some(false), "over-limit", "granted"),
            (Outcome::AsExpected, None, "unknown", "granted"),
            (Outcome::Violated, Some(false), "violated", "why"),
        ] {
            let mut row = Row::new(&Planned::default(), Came::Judged(outcome), "why");
            row.measured = vec![Measured {
                limit: "granted > 90%".into(),
                value: within.map(|_| 0.12),
                within,
            }];
            assert_eq!(row.word(), word);
            assert!(row.said().starts_with(start), "{}", row.said());
        }
    }

    #[test]
    fn a_row_reads_back_as_itself() {
        let mut row = row(Came::Not(Not::Run));
        row.figures.updates = Some(Updates {
            acknowledged: 3,
            lost: 1,
        });
        let text = serde_json::to_string(&row).unwrap_or_default();
        assert!(text.contains("\"outcome\":\"not-run\""), "{text}");
        assert_eq!(serde_json::from_str::<Row>(&text).ok(), Some(row));
    }
}
