//! `recording.json`: all that one attempt has observed. Its verdict needs only this and the
//! [reference](super::reference).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::outcome::Outcome;
use super::plan::Plan;
use super::request::{Role, Shapes};

pub(crate) const RECORDING_FILE: &str = "recording.json";

/// The copies of a case, in the order in which they start. A crash has no B.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Name {
    A,
    B,
    C,
    D,
}

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self:?}")
    }
}

/// A request of a copy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sent {
    /// The position of its line in `trace.jsonl`, from 0.
    pub line: usize,
    pub service: String,
    pub command: String,
    pub shapes: Shapes,
    pub role: Role,
    pub can_be_refused: bool,
    /// Whether it has reached its service.
    pub was_forwarded: bool,
    /// Whether the server said that the copy did not hold the lock which this releases.
    pub is_failed_unlock: bool,
}

/// Where a copy stood at the end of its *turn*, which lasts until it gets no further by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Standing {
    Ended,
    /// The proxy held one of its requests.
    Held,
    /// It was asleep, or waited for a server that was.
    Waiting,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CopyRecord {
    pub name: Name,
    pub requests: Vec<Sent>,
    /// How many of the requests it sent in its turn.
    pub in_turn: usize,
    pub standing: Standing,
    /// Its exit code, or 128 plus the number of a signal. It is absent if the copy did not end.
    pub exit: Option<i32>,
    /// The position in `trace.jsonl` of the line about its end.
    pub exit_line: Option<usize>,
    /// The last lines that it printed.
    pub output: Vec<String>,
    /// How far the clocks were moved during its turn, and during its whole life.
    pub skipped_in_turn_ms: u64,
    pub skipped_ms: u64,
    /// The position in `requests` of the one at which it was stopped or disturbed.
    pub trapped: Option<usize>,
    /// After how long it stopped waiting for that request.
    pub gave_up_ms: Option<u64>,
    /// How many requests it had sent when it was allowed to go on.
    pub before_wake: Option<usize>,
}

impl CopyRecord {
    pub(crate) fn turn(&self) -> &[Sent] {
        self.requests.get(..self.in_turn).unwrap_or_default()
    }

    /// What it sent after it was allowed to go on.
    pub(crate) fn after_wake(&self) -> &[Sent] {
        let late = self
            .before_wake
            .and_then(|start| self.requests.get(start..));
        late.unwrap_or_default()
    }

    pub(crate) fn trapped_line(&self) -> Option<usize> {
        Some(self.requests.get(self.trapped?)?.line)
    }
}

/// The state of the services at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Observation {
    pub outcome: Outcome,
    /// The last lines of `--check`, if it has failed.
    pub failed_check: Option<Vec<String>>,
}

/// What A did while it waited for a slow request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Wait {
    pub has_sent: bool,
    pub has_closed_connection: bool,
    /// Whether it sent more on the slow request's connection, where a renewal cannot get through.
    pub was_obstructed: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Recording {
    pub plan: Plan,
    pub copies: Vec<CopyRecord>,
    /// The state at the end. A serial case has one for each of its runs.
    pub observations: Vec<Observation>,
    /// The outcome just before a copy that may have lost its lock went on, if it could be read.
    pub before_wake: Option<Outcome>,
    pub wait: Wait,
    /// What the copies tried to reach in vain.
    pub refused: BTreeSet<String>,
    /// The time of each line of the trace, in nanoseconds since the case began.
    pub times: Vec<i64>,
}

impl Recording {
    pub(crate) fn new(plan: Plan) -> Recording {
        Recording {
            plan,
            copies: Vec::new(),
            observations: Vec::new(),
            before_wake: None,
            wait: Wait::default(),
            refused: BTreeSet::new(),
            times: Vec::new(),
        }
    }

    pub(crate) fn copy(&self, name: Name) -> Option<&CopyRecord> {
        self.copies.iter().find(|copy| copy.name == name)
    }

    /// Whether a copy stopped waiting for a request that the proxy held. To the program that is a
    /// failed request, so the case shows what a crash does, and not what a race does.
    pub(crate) fn has_given_up(&self) -> bool {
        self.copies.iter().any(|copy| copy.gave_up_ms.is_some())
    }
}
