//! Orders the client cases that have run, so that each finding begins with the case that explains
//! it best.
//!
//! A *basic* case is a plain `acquire`, `renew` or `release` without a fault. The *ending* is the
//! list of actions that is appended to every case, which uses the lock again.

use fencepost_findings::causes::is_safety;
use fencepost_reports::suite::CaseResult;

use super::attempt::Observed;
use crate::client::cases::{Case, plan};
use crate::workers::proof::Round;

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
    /// A sort key that puts the worst symptom and the most serious trigger first. Earlier fields
    /// take precedence, and a case for which a field is `true` sorts later.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        let (case, failure) = (&self.case, self.result.failure.as_ref());

        // Whether this is a basic case that violated safety by the first action of its ending.
        let failed_early = case.is_basic() && self.observed.failed_early;
        (
            // A race comes last, because it cannot be repeated at will.
            failure.is_some() && plan::is_race(&self.result.id),
            // A basic case comes first, because any other failure may only repeat its failure.
            failure.is_some() && !case.is_basic(),
            // A safety violation comes before any other failure.
            failure.is_some_and(|failure| !is_safety(&failure.check)),
            failure.and_then(|failure| failure.trigger),
            // A case about the method that has failed comes first, because it explains the failure
            // better.
            failure.is_some_and(|failure| failure.method != self.result.method),
            // A case that failed before it had completed its own actions comes later, unless it
            // only records an operation's requests.
            failure.is_some() && !self.observed.reached && case.records().is_none(),
            // A basic case that failed in its own operation comes first. The others may have
            // failed only because their endings contain that operation too.
            !failed_early,
            case.records().filter(|_| failed_early).map(|(_, op)| op),
            // Otherwise the case that is easiest to understand comes first.
            case.rank(),
        )
    }
}
