//! Decides the outcome of a test or a run, and says why. The exit code, the reports and the row of
//! a batch all take it from here.

use fencepost_checker::checks::plural;
use fencepost_checker::verdict::Outcome;

use crate::results::{CaseResult, CaseStatus, RUN, Results, RunSummary};
use crate::upgrade;

impl Results {
    /// The outcome, once the known findings and the accepted gaps are set aside. A new finding
    /// comes first, so that nothing else can hide it.
    pub fn outcome(&self) -> Outcome {
        if self.new_failures().next().is_some() {
            return Outcome::Violated;
        }

        let otherwise = match &self.run {
            Some(run) => self.run_without_findings(run),
            None => self.test_without_findings(),
        };
        if otherwise == Outcome::AsExpected && self.fails_strict_mode() {
            return Outcome::NotSeen;
        }
        otherwise
    }

    pub fn exit_code(&self) -> u8 {
        self.outcome().exit_code()
    }

    /// Why it has its outcome, in one line. It is empty for a pass without known findings.
    pub fn reason(&self) -> String {
        let first_with = |status| describe_first(self.with_status(status));

        let reason = match (self.outcome(), &self.run) {
            (Outcome::AsExpected, _) => match self.findings().len() {
                0 => None,
                known => Some(plural(known as u64, "known finding")),
            },
            (Outcome::Violated, _) => first_with(CaseStatus::Failed),
            (Outcome::NotSeen, _) if self.fails_strict_mode() => {
                Some(no_longer_occurs(&self.stale_known))
            }
            (_, Some(run)) => {
                // The run's own reason may be about a gap that has been accepted since.
                let is_outdated = self.is_whole() && self.gaps().any(|gap| gap.known.is_some());
                let missed = self.missed().next().filter(|_| is_outdated);
                Some(missed.map_or(&run.reason, |gap| &gap.reason).clone())
            }
            (Outcome::Interrupted, None) => Some("the test was stopped".into()),
            (Outcome::HarnessFailure, None) => {
                (self.failure.clone()).or_else(|| first_with(CaseStatus::Error))
            }
            (Outcome::FaultNotApplied, None) => describe_first(self.missed()),
            (_, None) => first_with(CaseStatus::Unknown).or_else(|| Some("no case passed".into())),
        };
        reason.unwrap_or_default()
    }

    fn fails_strict_mode(&self) -> bool {
        self.strict_known && !self.stale_known.is_empty()
    }

    fn run_without_findings(&self, run: &RunSummary) -> Outcome {
        let is_gap = matches!(run.otherwise, Outcome::FaultNotApplied | Outcome::Unknown);
        let is_accepted = is_gap && self.gaps().next().is_some() && self.missed().next().is_none();
        if is_accepted {
            Outcome::AsExpected
        } else {
            run.otherwise
        }
    }

    /// A test has not passed if it missed a case.
    fn test_without_findings(&self) -> Outcome {
        let count = |status| self.with_status(status).count();
        // Every failure that is left is a known one.
        let as_expected = count(CaseStatus::Passed) + count(CaseStatus::Failed);
        let may_miss = upgrade::tolerated_misses(self, as_expected);

        if self.interrupted {
            Outcome::Interrupted
        } else if self.failure.is_some() || count(CaseStatus::Error) > 0 {
            Outcome::HarnessFailure
        } else if self.missed().count() > may_miss || self.untested_method().is_some() {
            Outcome::FaultNotApplied
        } else if count(CaseStatus::Unknown) > 0 || as_expected == 0 {
            Outcome::Unknown
        } else {
            Outcome::AsExpected
        }
    }
}

/// Says that these entries of a file of known findings have matched nothing.
pub fn no_longer_occurs(entries: &[String]) -> String {
    format!("a known finding no longer occurs: {}", entries.join("; "))
}

/// Describes the first of these cases that is not accepted, and counts the others.
fn describe_first<'a>(cases: impl Iterator<Item = &'a CaseResult>) -> Option<String> {
    let mut cases = cases.filter(|case| case.known.is_none());
    let case = cases.next()?;
    let reason = match &case.failure {
        Some(failure) => format!("{}: {}", failure.check, failure.explanation),
        None => case.reason.clone(),
    };

    Some(match cases.count() {
        0 if case.id == RUN => reason,
        0 => format!("{}: {reason}", case.id),
        more => format!("{} and {more} more: {reason}", case.id),
    })
}

#[cfg(test)]
mod tests {
    use fencepost_checker::exit;
    use fencepost_history::run::Facts;

    use super::*;
    use crate::{Known, Tally};

    #[test]
    fn a_test_that_broke_off_has_not_finished() {
        let results = Results {
            failure: Some("it was killed".into()),
            ..Results::default()
        };
        assert_eq!(results.why_unfinished(), Some("it was killed"));
    }

    #[test]
    fn only_a_pass_has_no_reason() {
        for (status, interrupted) in CaseStatus::ALL.iter().flat_map(|s| [(s, false), (s, true)]) {
            let mut case = CaseResult::new("release/1/reset", String::new(), "release");
            case.status = *status;
            let mut results = Results::new(Vec::new(), Facts::default());
            (results.cases, results.interrupted) = (vec![case], interrupted);

            let has_passed = results.exit_code() == exit::OK;
            assert_eq!(results.reason().is_empty(), has_passed, "{status:?}");
        }
    }

    #[test]
    fn a_test_that_missed_a_whole_method_has_not_passed() {
        let exit_code = |unreached: &str| {
            let mut results = Results::new(Vec::new(), Facts::default());
            for id in ["acquire", "contention", "stale-release", "release"] {
                let mut case = CaseResult::new(id, String::new(), "release");
                case.status = if id == unreached {
                    CaseStatus::NotReached
                } else {
                    CaseStatus::Passed
                };
                results.cases.push(case);
            }
            results.exit_code()
        };
        assert_eq!(exit_code("stale-release"), exit::OK);
        assert_eq!(exit_code("release"), exit::NOT_APPLIED);
    }

    #[test]
    fn one_case_without_its_evidence_keeps_a_test_from_passing_unless_it_is_accepted() {
        let mut results = Results::new(Vec::new(), Facts::default());
        for (id, status) in [
            ("acquire", CaseStatus::Passed),
            ("release", CaseStatus::Passed),
            ("stale-release", CaseStatus::NotReached),
        ] {
            let mut case = CaseResult::new(id, String::new(), "release");
            (case.status, case.evidence) = (status, Some(Tally::default()));
            results.cases.push(case);
        }
        assert_eq!(results.exit_code(), exit::NOT_APPLIED);
        results.cases[2].known = Some(Known::default());
        assert_eq!(results.exit_code(), exit::OK);
    }
}
