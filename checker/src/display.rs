//! Formats results as text, and provides assertions on them for tests.

use std::fmt;

use crate::checks::told;
use crate::report::{Outcome, Report};
use crate::verdict::{self, VerdictFile};

/// One line, followed by the counterexample if there is one.
impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let on_key = |key: &Option<String>| {
            let key = key.as_ref();
            key.map(|key| format!(" for key {key:?}"))
                .unwrap_or_default()
        };
        match self {
            Outcome::Linearizable => f.write_str("linearizable"),
            Outcome::Unknown(spent) => write!(f, "unknown{}: {}", on_key(&spent.key), spent.reason),
            Outcome::Violated(why) => {
                write!(f, "not linearizable{}: {}", on_key(&why.key), why.summary)?;
                if let Some(from) = why.from {
                    let states: Vec<String> = why.start.iter().map(ToString::to_string).collect();
                    write!(f, "\n  possible states at #{from}: {}", states.join(", "))?;
                }
                let mut steps = why.story.iter();
                steps.try_for_each(|step| write!(f, "\n  #{} {}", step.index, step.text))
            }
        }
    }
}

impl Outcome {
    /// Asserts that the history is linearizable.
    ///
    /// # Panics
    /// If the history is not linearizable, or the outcome is unknown.
    #[track_caller]
    pub fn assert_linearizable(&self) {
        assert!(*self == Outcome::Linearizable, "{self}");
    }
}

/// The outcome, followed by the other violated keys and the notes.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.outcome)?;
        if self.violated > 1 {
            write!(f, "\n{} of {} keys are violated", self.violated, self.keys)?;
        }
        self.notes
            .iter()
            .try_for_each(|note| write!(f, "\nnote: {note}"))
    }
}

impl Report {
    /// Asserts that the history is linearizable and not empty.
    ///
    /// # Panics
    /// If the history is not linearizable, the outcome is unknown, or no operation returned.
    #[track_caller]
    pub fn assert_linearizable(&self) {
        assert!(self.outcome == Outcome::Linearizable, "{self}");
        assert!(
            !self.is_vacuous(),
            "no operation returned, so nothing was checked"
        );
    }
}

/// The outcome, the trace of the first violation, and one line for each applicable check.
impl fmt::Display for VerdictFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.outcome, self.reason)?;
        let checks = self
            .checks
            .iter()
            .map(|(name, check)| (name.as_str(), check));
        for step in told(checks.clone())
            .iter()
            .take(1)
            .flat_map(|(_, check)| &check.story)
        {
            write!(f, "\n  {:.3} s  {}", step.time as f64 / 1e9, step.text)?;
        }
        for (name, check) in checks.filter(|(_, check)| check.applicable) {
            write!(f, "\n{name}: {}", check.verdict)?;
        }
        self.warnings
            .iter()
            .try_for_each(|warning| write!(f, "\nwarning: {warning}"))
    }
}

impl VerdictFile {
    /// Asserts that the run passed.
    ///
    /// # Panics
    /// If the outcome is not `as-expected`.
    #[track_caller]
    pub fn assert_passed(&self) {
        assert!(self.outcome == verdict::Outcome::AsExpected, "{self}");
    }
}
