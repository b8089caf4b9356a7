//! Orders the client cases that have run, so that each finding begins with the case that explains
//! it best.

use fencepost_findings::causes::is_safety;
use fencepost_reports::suite::CaseResult;

use super::attempt::Observed;
use crate::cases::{Case, plan};
use crate::driver::Round;

/// A case that has been attempted or skipped, with its current result.
pub(super) struct Tried {
    pub case: Case,
    pub result: CaseResult,
    /// The round of the case's next attempt.
    pub round: Round,
    /// The observations of the first failed attempt, or of the last attempt if none failed.
    pub observed: Observed,
}

impl Tried {
    /// A sort key that puts the worst symptom and the most serious trigger first.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        let (case, failure) = (&self.case, self.result.failure.as_ref());
        let failed_early = case.is_basic() && self.observed.failed_early;
        (
            // A race cannot be repeated at will.
            failure.is_some() && plan::is_race(&self.result.id),
            // Any other failure may only repeat that of a basic case.
            failure.is_some() && !case.is_basic(),
            failure.is_some_and(|failure| !is_safety(&failure.check)),
            failure.and_then(|failure| failure.trigger),
            // A case about the method that has failed explains the failure better.
            failure.is_some_and(|failure| failure.method != self.result.method),
            failure.is_some() && !self.observed.reached && case.records().is_none(),
            // The ending of each basic case contains the other two operations.
            !failed_early,
            case.records().filter(|_| failed_early).map(|(_, op)| op),
            case.rank(),
        )
    }
}
