//! The result of a linearizability check.

use crate::explain::Explanation;
use crate::explain::picture::Picture;
use crate::intake::Unjudged;

/// The outcome of a linearizability check.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    Linearizable,
    Violated(Box<Explanation>),
    Unknown(Spent),
}

/// Why a check could not decide, which resources it used, and how far it got.
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
pub struct Spent {
    /// A one-line description in lower case.
    pub reason: String,
    /// The number of search states explored. See [`max_states`](crate::Options::max_states).
    pub states: u64,
    pub millis: u64,
    /// The search's estimate of its peak memory, in bytes.
    pub bytes: u64,
    /// The key at which the search stopped.
    pub key: Option<String>,
    /// The history up to this event index is linearizable.
    pub prefix: Option<u64>,
}

/// The outcome of a check, with its statistics and caveats.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    pub outcome: Outcome,
    /// The model's name, as the caller gave it.
    pub model: String,
    /// The engine that decided: `fast`, `search`, `both`, `leases` or `none`.
    pub decided_by: &'static str,
    pub operations: u64,
    /// The number of operations whose outcome is unknown.
    pub unknown: u64,
    /// The number of operations whose outcome is known. If it is 0, the check proved nothing.
    pub answered: u64,
    pub keys: u64,
    /// The number of keys that are linearizable.
    pub held: u64,
    /// The number of keys that are violated.
    pub violated: u64,
    /// The number of keys whose outcome is unknown.
    pub undecided: u64,
    /// Up to [`Report::NAMED`] violated keys, in order of first use. `outcome` describes the
    /// first.
    pub violations: Vec<KeyViolation>,
    /// Up to [`Report::NAMED`] linearizable keys, if some other key is not linearizable.
    pub holding: Vec<String>,
    /// The parts of the history that were read but not checked.
    pub unjudged: Vec<Unjudged>,
    /// A picture of the violation, if the options asked for one.
    pub picture: Option<Box<Picture>>,
    /// Caveats on the verdict, each as one line in lower case.
    pub notes: Vec<String>,
    pub millis: f64,
}

impl Report {
    /// The most keys that a report lists.
    pub const NAMED: usize = 16;

    /// Whether there was nothing to check. Such a history is linearizable, but should not count as
    /// a pass.
    pub fn is_vacuous(&self) -> bool {
        self.answered == 0
    }

    /// Turns a pass into an unknown outcome, because it depends on a guess. Other outcomes stay.
    pub fn withdraw_pass(&mut self, reason: String) {
        if self.outcome == Outcome::Linearizable {
            self.outcome = Outcome::Unknown(Spent {
                reason,
                ..Spent::default()
            });
            (self.undecided, self.held, self.holding) = (self.keys, 0, Vec::new());
        }
    }

    /// Clears all violations and sets `outcome`, for use if they turn out to be unproven. Their
    /// keys then count as `held` if `outcome` is linearizable, and otherwise as `undecided`.
    pub fn withdraw_violations(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Linearizable => self.held += self.violated,
            _ => self.undecided += self.violated,
        }
        (self.outcome, self.violated, self.picture) = (outcome, 0, None);
        self.violations.clear();
        self.holding.clear();
    }

    /// Makes a violation unknown if an ignored operation may have changed the object.
    pub(crate) fn allow_for_ignored(&mut self, write: Option<String>) {
        if let (Some(f), Outcome::Violated(why)) = (write, &self.outcome) {
            let spent = Spent {
                reason: format!(
                    "the ignored operation `{f}` may write, which could explain this: {}",
                    why.summary
                ),
                key: why.key.clone(),
                ..Spent::default()
            };
            self.withdraw_violations(Outcome::Unknown(spent));
        }
    }
}

/// A key whose history is not linearizable.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct KeyViolation {
    /// `None` if the history has only one object.
    pub key: Option<String>,
    /// A one-line description in lower case.
    pub summary: String,
    /// The index of the event at which the key is violated.
    pub at: u64,
}
