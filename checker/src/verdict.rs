//! The result of one check, and `verdict.json`, which holds all results of a run.

use std::collections::BTreeMap;

pub use fencepost_history::Expected;
pub use fencepost_history::run::Excuse;
use fencepost_history::{salvage, words};
use serde::{Deserialize, Serialize};

pub use crate::details::{
    Culprit, Details, Excused, FaultRecord, GrantRecord, Moment, Role, Step, Symptom, Untested,
};
use crate::exit;
pub use crate::leadership::{Interval, Leadership, Periods, Term, TimeBounds};
use crate::tried::Tried;

/// The check whose [`Details`] hold the [`Leadership`] of a run.
pub(crate) const LEADERSHIP_CHECK: &str = "double-holder";

words! {
    /// The verdict of one check.
    Verdict {
        Holds = "holds",
        Violated = "violated",
        Unknown = "unknown",
    }
}

/// The result of one check, as stored in `verdict.json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CheckResult {
    pub verdict: Verdict,
    pub expected: Expected,
    /// The reason for the verdict, as one line in lower case.
    pub reason: String,
    /// The indexes of the events in the smallest counterexample, in increasing order. The list is
    /// empty unless the check is violated.
    pub evidence: Vec<u64>,
    /// The evidence as a trace of about six steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub story: Vec<Step>,
    /// The total number of violations.
    #[serde(default)]
    pub count: u64,
    /// How often the run produced the situation that the check tests.
    #[serde(default)]
    pub exercised: u64,
    /// False if the check does not apply to the run, for example because it has no tokens, leases
    /// or store. The verdict is then unknown, and the check is waived.
    #[serde(default = "yes", skip_serializing_if = "is_true")]
    pub applicable: bool,
    /// The grants, the operation and the faults behind a violation. Older files have none.
    #[serde(default, skip_serializing_if = "Details::is_empty")]
    pub details: Details,
}

fn yes() -> bool {
    true
}

fn is_true(b: &bool) -> bool {
    *b
}

impl CheckResult {
    /// Whether the scenario allows this verdict.
    pub fn as_expected(&self) -> bool {
        match (self.expected, self.verdict) {
            (Expected::Any, _) => true,
            (_, Verdict::Unknown) if !self.applicable => true,
            (Expected::NotViolated, verdict) => verdict != Verdict::Violated,
            (Expected::Holds, verdict) => verdict == Verdict::Holds,
            (Expected::Violated, verdict) => verdict == Verdict::Violated,
        }
    }
}

words! {
    /// The overall outcome of a run. docs/reference/outcomes.md gives the order of precedence.
    Outcome {
        AsExpected = "as-expected",
        Violated = "violated",
        Malformed = "malformed",
        HarnessFailure = "harness-failure",
        Interrupted = "interrupted",
        FaultNotApplied = "fault-not-applied",
        NotSeen = "not-seen",
        Unknown = "unknown",
    }
}

impl Outcome {
    pub fn exit_code(self) -> u8 {
        match self {
            Outcome::AsExpected => exit::OK,
            Outcome::Violated => exit::VIOLATED,
            Outcome::Malformed => exit::MALFORMED,
            Outcome::HarnessFailure => exit::HARNESS,
            Outcome::Interrupted => exit::INTERRUPTED,
            Outcome::FaultNotApplied => exit::NOT_APPLIED,
            Outcome::NotSeen => exit::NOT_SEEN,
            Outcome::Unknown => exit::UNKNOWN,
        }
    }
}

/// The contents of `verdict.json`. Keys are written in sorted order, so checking a run again gives
/// the same bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VerdictFile {
    pub format: u32,
    pub outcome: Outcome,
    pub exit_code: u8,
    /// The reason for the outcome, as one line in lower case.
    pub reason: String,
    pub checks: BTreeMap<String, CheckResult>,
    /// Problems in the input, such as truncated lines or times that go backwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The number of events checked.
    pub events: u64,
    /// The faults that took effect, with the state of the locks at the time. Older files have
    /// none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tried: Vec<Tried>,
    /// Present if a user's lock returned no fencing token, and that limits the checks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_token: Option<MissingToken>,
}

/// What it meant for a run that its lock returned no fencing token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingToken {
    /// Whether `lost-update` was waived during a fault, because no store could reject a late
    /// write.
    pub waives_lost_update: bool,
    /// The sentence for the user, which is also one of [`VerdictFile::warnings`].
    pub warning: String,
}

impl VerdictFile {
    /// Reads as much of a `verdict.json` as possible. Invalid fields and check results are skipped,
    /// and their names are returned.
    pub fn salvage(mut json: serde_json::Value) -> (VerdictFile, Vec<String>) {
        let checks = json.as_object_mut().and_then(|all| all.remove("checks"));
        let (checks, mut odd) = salvage(BTreeMap::new(), &checks.unwrap_or_default());
        let least = VerdictFile {
            format: 1,
            outcome: Outcome::Unknown,
            exit_code: exit::UNKNOWN,
            reason: String::new(),
            checks: BTreeMap::new(),
            warnings: Vec::new(),
            events: 0,
            tried: Vec::new(),
            missing_token: None,
        };
        let (file, more) = salvage(least, &json);
        odd.extend(more);
        (VerdictFile { checks, ..file }.upgraded(), odd)
    }

    /// Each result with its name.
    pub fn named(&self) -> impl Iterator<Item = (&str, &CheckResult)> {
        self.checks.iter().map(|(name, c)| (name.as_str(), c))
    }

    /// For how long each lock of an election had two leaders, or none. It is empty for other runs.
    pub fn leadership(&self) -> &[Leadership] {
        let check = self.checks.get(LEADERSHIP_CHECK);
        check.map_or(&[], |check| &check.details.leadership)
    }

    /// The text of `verdict.json`, including the final newline.
    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string_pretty(self)
            .expect("invariant: a verdict has string keys and finite numbers only");
        text.push('\n');
        text
    }
}
