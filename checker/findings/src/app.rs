//! The parts of `test.json` that only the test of an application has.

use fencepost_history::words;
use serde::{Deserialize, Serialize};

/// The `method` of the cases of `fencepost test --app`, and of their failures.
pub const APP: &str = "app";

words! {
    /// What went wrong in a case. The variants are ordered from the most telling to the least.
    #[derive(PartialOrd, Ord)]
    Harm {
        /// The outcome matches no serial run, or the user's check has failed.
        WrongOutcome = "wrong-outcome",
        /// A third copy got in while the second, to which nothing was done, stood at its work.
        TwoHolders = "two-holders",
        /// A fresh copy was turned away although no other was running.
        StaysTaken = "stays-taken",
        /// A copy failed in a plain race, and not in the way that means "busy".
        FailedInRace = "failed-in-race",
        /// The server reported that a copy did not hold the lock which it released.
        NotOwner = "not-owner",
    }
}

words! {
    /// What provoked the harm. The failures with one cause form one finding.
    Cause {
        /// The program ran alone, and undisturbed.
        NoRival = "no-rival",
        /// Two copies ran at once, and no fault struck them.
        Race = "race",
        /// A request was slow, and the lock ended meanwhile.
        SlowWork = "slow-work",
        /// A copy went on working after it had lost its lock.
        LostLock = "lost-lock",
        /// A copy that had lost its lock then ended its successor's.
        LateRelease = "late-release",
        /// A copy's attempt to lock failed.
        RivalError = "rival-error",
        /// A copy's work failed.
        WorkError = "work-error",
        /// A copy crashed, or had to give up a request.
        Crash = "crash",
        /// A copy that had lost its lock completed the one step that it had begun.
        LateStep = "late-step",
    }
}

/// The evidence of a failure in an application.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct AppFailure {
    /// What went wrong.
    pub harm: Harm,
    /// What provoked it.
    pub cause: Cause,
    /// The first rows and calls that the outcome has, and that the nearest serial run lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extra: Vec<String>,
    /// The first rows and calls that the nearest serial run has, and that the outcome lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// The last lines of the failed copy, or of the failed `--check`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
    /// The positions in `trace.jsonl`, from 0, of the lines that prove the failure.
    pub marks: Vec<usize>,
}

/// What the test of an application has covered.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct AppSummary {
    /// The program's command line.
    pub program: Vec<String>,
    /// The requests of an undisturbed run, in order. Cases are named after their positions, from
    /// 1.
    pub requests: Vec<AppRequest>,
    /// The services whose data is part of the outcome.
    pub read: Vec<String>,
    /// The services whose data Fencepost cannot read.
    pub unread: Vec<String>,
    /// Whether `--check` was part of the outcome.
    pub has_check: bool,
    /// The tables and columns that were left out of the outcome, such as `ledger.id`.
    pub ignored: Vec<String>,
    /// The addresses, host names and socket files that a copy tried to reach in vain.
    pub refused: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct AppRequest {
    /// The service that got it, or `calls` for an outside call.
    pub service: String,
    /// The request without its values.
    pub command: String,
    /// Whether a rival was turned away while a copy stood at this request. It is absent if no copy
    /// was stopped there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_guarded: Option<bool>,
}

impl Harm {
    pub fn headline(self) -> &'static str {
        match self {
            Harm::WrongOutcome => "Work was repeated or lost.",
            Harm::TwoHolders => "Two copies were inside the lock at once.",
            Harm::StaysTaken => "The lock stayed taken although no copy was running.",
            Harm::FailedInRace => "A copy failed only because another ran at the same time.",
            Harm::NotOwner => "The program released a lock that it did not hold.",
        }
    }
}
