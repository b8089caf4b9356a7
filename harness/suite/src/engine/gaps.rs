//! Finds the gaps that only the test as a whole shows. A gap is something that a test should have
//! covered but did not, and it can keep the test from passing. Most gaps come from the evidence of
//! a single case. This module adds three more:
//!
//! - The user has named a case that is not applicable.
//! - The user has given a `--budget` for a search, but the search ran no case.
//! - The test stopped early, and would pass all the same.

use fencepost_checker::exit;
use fencepost_reports::suite::{CaseResult, CaseStatus, GapCause, Results};

/// The name under which a test reports that its search ran no case.
pub(crate) const SEARCH: &str = "search";
/// The name under which a test reports the cases that a known finding kept it from running.
pub(crate) const REMAINING: &str = "remaining";

/// What the user has asked a test to cover.
pub(crate) struct Request {
    /// The values of `--case`.
    pub cases: Vec<String>,
    /// Whether `--budget` was given, which asks for generated cases after the fixed ones.
    pub has_search: bool,
}

/// Adds to `results` the gaps between what the test did and what `request` asked for.
pub(crate) fn add(results: &mut Results, request: &Request) {
    // A case that is not applicable becomes a gap if `--case` names it exactly, and not through a
    // pattern. If this machine cannot run the case, it is a gap already and keeps that cause.
    for case in &mut results.cases {
        let is_of_machine = case.gap_cause == Some(GapCause::Machine);
        if case.status == CaseStatus::NotApplicable
            && !is_of_machine
            && request.cases.contains(&case.id)
        {
            case.gap_cause = Some(GapCause::Named);
        }
    }

    // An empty search is a gap only if all cases were selected and the test reached its end.
    let has_searched = match &results.reached {
        Some(reached) => !reached.searched.is_empty(),
        None => results.cases.iter().any(|case| case.is_searched),
    };
    if request.has_search && !has_searched && results.is_whole() {
        let reason = "the fixed cases used up the budget, so no case was searched; raise it";
        results.cases.push(not_reached(
            SEARCH,
            "The test searches with further cases.",
            reason,
        ));
    }

    // A test that stopped early must not pass, because its remaining cases never ran.
    if results.stopped_early && results.exit_code() == exit::OK {
        let reason = "a known finding hangs or ends the client in every case, so the test stopped";
        results.cases.push(not_reached(
            REMAINING,
            "The test runs its other cases.",
            reason,
        ));
    }
}

/// A placeholder result that reports a gap. A new result has the status "not reached".
fn not_reached(id: &str, description: &str, reason: &str) -> CaseResult {
    let mut case = CaseResult::new(id, description.into(), "test");
    case.reason = reason.into();
    case
}

#[cfg(test)]
mod tests {
    use fencepost_history::run::Facts;

    use super::*;

    fn exit_code(
        cause: Option<GapCause>,
        named: &str,
        change: fn(&mut Results, &mut Request),
    ) -> u8 {
        let mut results = Results::new(Vec::new(), Facts::leased("redis"));
        for (id, status) in [
            ("one", CaseStatus::Passed),
            ("two", CaseStatus::NotApplicable),
        ] {
            let mut case = CaseResult::new(id, String::new(), "service");
            (case.status, case.gap_cause, case.evidence) =
                (status, cause, Some(Default::default()));
            results.cases.push(case);
        }
        let mut request = Request {
            cases: vec![named.into()],
            has_search: false,
        };
        change(&mut results, &mut request);
        add(&mut results, &request);
        results.exit_code()
    }

    #[test]
    fn only_the_lock_and_the_set_up_may_leave_out_a_case_and_only_if_nobody_named_it() {
        for cause in [None, Some(GapCause::Setup)] {
            assert_eq!(exit_code(cause, "*", |_, _| ()), exit::OK);
            assert_eq!(exit_code(cause, "two", |_, _| ()), exit::NOT_APPLIED);
        }
        assert_eq!(
            exit_code(Some(GapCause::Machine), "*", |_, _| ()),
            exit::NOT_APPLIED
        );
    }

    #[test]
    fn an_empty_search_and_an_early_end_do_not_pass() {
        assert_eq!(
            exit_code(None, "*", |_, request| request.has_search = true),
            exit::NOT_APPLIED
        );
        assert_eq!(
            exit_code(None, "*", |results, _| results.stopped_early = true),
            exit::NOT_APPLIED
        );
    }
}
