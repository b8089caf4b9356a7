//! The result of every case: `test.json` for a test, and `findings.json` for a run.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use fencepost_checker::verdict::Outcome;
use fencepost_history::run::{Facts, OwnStore};
use fencepost_history::{FaultName, words};
use serde::{Deserialize, Serialize};

use super::advice::Advice;
use super::app::AppSummary;
use super::crash_points::Reached;
use super::evidence::{GapCause, Tally};
use super::failure::Failure;
use super::source::Source;
use crate::error::ReportError;

pub const RESULTS_FILE: &str = "test.json";
pub const FINDINGS_FILE: &str = "findings.json";
/// The id and the [`CaseResult::method`] of the case that a run is. Its gaps have ids below `run/`.
pub const RUN: &str = "run";
words! {
    /// How a case ended.
    #[derive(Default)]
    CaseStatus {
        Passed = "passed",
        Failed = "failed",
        /// One of its actions has no evidence.
        #[default]
        NotReached = "not-reached",
        NotApplicable = "not-applicable",
        /// The case ran, but showed neither a violation nor a working lock.
        Unknown = "unknown",
        /// A worker or the harness failed.
        Error = "error",
    }
}

#[derive(Clone, Default, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct CaseResult {
    /// The case's name.
    pub id: String,
    /// What the case does.
    pub description: String,
    /// The method of the lock that the case is about.
    pub method: String,
    /// `passed`, `failed`, `not-applicable`, `not-reached`, `unknown` or `error`.
    pub status: CaseStatus,
    /// Why the case neither passed nor failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The violation that failed the case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// The violations and remarks that do not fail the case.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The case's run folder, relative to the results folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// The command that runs this case alone.
    pub repeat: Vec<String>,
    /// The command of the disturbed request, such as `DEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// The stack `frames` and the source `lines` of the code that sent the disturbed request of a
    /// failed case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub source: Option<Source>,
    /// The likely fix, if the symptom in this case points to one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
    /// The name of that fix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    /// If the case is a known finding or an accepted gap, the `reason` and `link` of the entry
    /// that accepts it. `by_chance` is true if the entry accepts it as a failure by chance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub known: Option<Known>,
    /// With `--repeat`, how often the case ran (`runs`), and how often it failed (`failed`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub repeats: Option<Repeats>,
    /// How many `actions`, `faults` and `probes` provably took place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub evidence: Option<Tally>,
    /// The number of actions in a generated case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub list_length: Option<usize>,
    /// The case's other failures, each in the format of a case. If any failure is not a known
    /// finding, then `failure` is not either.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further: Vec<CaseResult>,
    /// Why a `not-applicable` case counts as a gap. It is `None` if the lock lacks the feature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap_cause: Option<GapCause>,
    /// For a failed case, the names of the shorter cases whose actions it also performs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub includes: Vec<String>,
    /// True if the case comes from a search, so that no earlier test can have listed it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_searched: bool,
    /// The mode in which the client under test acquires the lock, unless that is exclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<fencepost_history::Mode>,
    /// True if the case failed in a worker process that had run other cases, and passed in a new
    /// process.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_used_process: bool,
    /// In the test of an application, a wrong outcome that no lock could have prevented. It has
    /// the format of `failure`, and does not fail the case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<Box<Failure>>,
}

/// What a file of known findings says about one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Known {
    pub reason: String,
    pub link: String,
    /// The file does not list the case, but it is a race, or it passed when it ran again alone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub by_chance: bool,
}

/// How often a case ran alone, and how often it failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repeats {
    pub runs: u32,
    pub failed: u32,
}

/// The commands that an undisturbed operation sent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Recorded {
    pub operation: String,
    pub requests: Vec<String>,
}

#[derive(Clone, Default, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Results {
    /// The version of this format, which is 1.
    pub format: u32,
    /// The command that repeats the test.
    pub command: Vec<String>,
    /// The lock's features, as the survey found them.
    #[schemars(with = "serde_json::Value")]
    pub lock: Facts,
    /// Present if the worker's own store was tested. Otherwise the store was Fencepost's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    pub store: Option<OwnStore>,
    /// The name that the worker gave itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// The name and version of the library under test, if the worker or its stack shows them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub library: Option<String>,
    /// For a system file, the name of each server and the image or program that it ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provenance: Option<String>,
    /// The lease that the test used.
    pub lease_ms: Option<u64>,
    /// Whether the lock can be renewed.
    pub renews: bool,
    /// With `--servers`, the number of `nodes`, and how long a failover took (`failover_ms`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub servers: Option<ServerSummary>,
    /// With `--servers`, what the test covered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reached: Option<Reached>,
    /// With `--app`, the program's `requests`, and what its outcome consists of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppSummary>,
    /// One entry for each lock operation, with its name (`operation`) and the commands that it
    /// sent when undisturbed (`requests`).
    #[schemars(with = "serde_json::Value")]
    pub operations: Vec<Recorded>,
    /// How many different paths the lock's operations took (`seen`), and whether the test ended
    /// because it found no further one (`has_run_dry`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paths: Option<Paths>,
    /// The result of each case, from the simplest to the most complex.
    pub cases: Vec<CaseResult>,
    /// The test's duration.
    pub seconds: f64,
    /// Whether the test was interrupted.
    pub interrupted: bool,
    /// The test ended at its first failure, because of `--fail-fast` or because every case would
    /// hang.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped_early: bool,
    /// True if the test skipped the cases that contain a failed case.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skipped_larger: bool,
    /// The names and patterns of `--case`. If there are any, the test is partial.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub selection: Vec<String>,
    /// The entries of the file of known findings that no longer occur.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stale_known: Vec<String>,
    /// Whether an entry in `stale_known` fails the test.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict_known: bool,
    /// The systems in the file of known findings that are neither built in nor under test, and may
    /// be misspelt.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_systems: Vec<String>,
    /// A failure of the harness or a server that concerns the whole test.
    pub failure: Option<String>,
    /// Present if these are the findings of a run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunSummary>,
}

/// What the search for the paths of a lock client has found.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Paths {
    pub seen: usize,
    pub has_run_dry: bool,
}

/// What decides the result of a run, apart from its violations.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct RunSummary {
    /// The outcome that the run would have without its violations.
    pub otherwise: Outcome,
    /// An explanation of that outcome.
    pub reason: String,
    /// The kinds of fault that took effect.
    #[serde(deserialize_with = "crate::upgrade::fault_names::deserialize")]
    #[schemars(with = "serde_json::Value")]
    pub faults: BTreeSet<FaultName>,
}

/// What `fencepost test --servers` has learnt about a service before its cases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct ServerSummary {
    pub nodes: usize,
    /// How long the service granted no lock after a server was isolated, if it failed over.
    pub failover_ms: Option<u64>,
    /// How many clusters the test may run at once. Earlier releases record none.
    #[serde(default)]
    pub clusters: usize,
}

impl Recorded {
    pub fn new(operation: &str, requests: Vec<String>) -> Recorded {
        let operation = operation.into();
        Recorded {
            operation,
            requests,
        }
    }
}

impl CaseResult {
    /// A case that has not run.
    pub fn new(id: &str, description: String, method: &str) -> CaseResult {
        CaseResult {
            id: id.into(),
            description,
            method: method.into(),
            ..CaseResult::default()
        }
    }

    /// Records the likely fix of its failure.
    pub fn advise(&mut self, advice: Option<Advice>) {
        self.fix = advice.map(|advice| advice.name.into());
        self.advice = advice.map(|advice| advice.text.into());
    }

    /// Whether it has failed, and is not a known finding.
    pub fn is_new_failure(&self) -> bool {
        self.status == CaseStatus::Failed && self.known.is_none()
    }

    /// Why the case left something untested, if it did.
    pub fn gap(&self) -> Option<GapCause> {
        match self.status {
            CaseStatus::NotReached => Some(GapCause::NotReached),
            CaseStatus::NotApplicable => self.gap_cause,
            _ => None,
        }
    }

    /// This result, followed by those of the case's other failures.
    pub fn with_further(&self) -> impl Iterator<Item = &CaseResult> + Clone {
        std::iter::once(self).chain(&self.further)
    }

    /// Its name with `N` for each request number, such as `release/N/delay-past-lease`. This does
    /// not change if the client sends another request first.
    pub fn stable_id(&self) -> String {
        let stable = |part: &'_ str| part.parse::<u32>().map_or(part.to_owned(), |_| "N".into());
        self.id.split('/').map(stable).collect::<Vec<_>>().join("/")
    }

    /// The first failure decides the exit code, so a known one must not stand before a new one.
    pub fn put_new_failure_first(&mut self) {
        let new = self.further.iter().position(CaseResult::is_new_failure);
        if let Some(at) = new.filter(|_| self.known.is_some()) {
            let mut further = std::mem::take(&mut self.further);
            std::mem::swap(self, &mut further[at]);
            self.further = further;
        }
    }

    /// Its run folder, if it has one inside the test's folder `test`.
    pub fn dir(&self, test: &Path) -> Option<PathBuf> {
        let folder = Path::new(self.folder.as_ref()?);
        let inside = folder
            .components()
            .all(|part| matches!(part, Component::Normal(_)));
        inside.then(|| test.join(folder))
    }
}

impl Results {
    /// A test in which no case has run.
    pub fn new(command: Vec<String>, lock: Facts) -> Results {
        Results {
            format: 1,
            command,
            lock,
            ..Results::default()
        }
    }

    /// # Errors
    /// If the folder's `test.json` is missing or malformed.
    pub fn read(dir: &Path) -> Result<Results, ReportError> {
        super::json::read(&dir.join(RESULTS_FILE))
    }

    /// Reads the saved findings of a run.
    ///
    /// # Errors
    /// If the folder's `findings.json` is missing or malformed.
    pub fn read_run(dir: &Path) -> Result<Results, ReportError> {
        super::json::read(&dir.join(FINDINGS_FILE))
    }

    /// Saves the findings of a run.
    ///
    /// # Errors
    /// If the folder's `findings.json` cannot be written.
    pub fn write_run(&self, dir: &Path) -> Result<(), ReportError> {
        super::json::write(&dir.join(FINDINGS_FILE), self)
    }

    /// Whether every case was selected, and the test or the run reached its end.
    pub fn is_whole(&self) -> bool {
        self.selection.is_empty() && !self.stopped_early && self.why_unfinished().is_none()
    }

    /// Why the test or the run did not finish, if it was interrupted or broke off.
    pub fn why_unfinished(&self) -> Option<&str> {
        use Outcome::{HarnessFailure, Interrupted, Malformed};

        match &self.run {
            Some(run) if [HarnessFailure, Interrupted, Malformed].contains(&run.otherwise) => {
                Some(&run.reason)
            }
            _ if self.interrupted => Some("it was interrupted"),
            _ => self.failure.as_deref(),
        }
    }

    /// Adds the cases of another seed of the same run or test.
    #[must_use]
    pub fn pool(mut self, other: Results) -> Results {
        let is_whole = other.is_whole();
        if let (Some(own), Some(run), true) = (&mut self.run, other.run, is_whole) {
            own.faults.extend(run.faults);
        }
        self.cases.extend(other.cases);
        self
    }

    /// Copies what a file of known findings said about `earlier`, which comes from the same folder.
    pub fn keep_known_of(&mut self, earlier: &Results) {
        let identity = |case: &CaseResult| {
            let failure = case.failure.as_ref();
            (case.id.clone(), failure.map(|f| (f.check.clone(), f.time)))
        };
        let known = |case: &CaseResult| {
            let mut all = earlier.cases.iter().flat_map(CaseResult::with_further);
            all.find(|old| identity(old) == identity(case))?
                .known
                .clone()
        };

        for case in &mut self.cases {
            case.known = known(case);
            for further in &mut case.further {
                further.known = known(further);
            }
            case.put_new_failure_first();
        }
        self.stale_known.clone_from(&earlier.stale_known);
        self.strict_known = earlier.strict_known;
        self.unknown_systems.clone_from(&earlier.unknown_systems);
    }

    pub fn with_status(&self, status: CaseStatus) -> impl Iterator<Item = &CaseResult> {
        self.cases.iter().filter(move |case| case.status == status)
    }

    /// The failed cases that are not known findings.
    pub fn new_failures(&self) -> impl Iterator<Item = &CaseResult> {
        self.cases.iter().filter(|case| case.is_new_failure())
    }

    /// The first method whose undisturbed case was not reached. None of its requests was tested.
    pub fn untested_method(&self) -> Option<&str> {
        let mut unreached = self.with_status(CaseStatus::NotReached);
        let case = unreached.find(|case| case.id == case.method)?;
        Some(&case.method)
    }

    /// The cases whose gaps fail the test: the set-up allows them, and nobody has accepted them.
    pub fn missed(&self) -> impl Iterator<Item = &CaseResult> {
        self.gaps().filter(|case| {
            case.known.is_none() && case.gap().is_some_and(GapCause::needs_acceptance)
        })
    }

    /// The cases that left something untested.
    pub fn gaps(&self) -> impl Iterator<Item = &CaseResult> {
        self.cases.iter().filter(|case| case.gap().is_some())
    }
}
