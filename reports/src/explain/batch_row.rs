//! Reduces the results of a test or a run to one row of a batch.

use fencepost_checker::verdict::{Outcome, Verdict, VerdictFile};
use fencepost_findings::gaps::some_of;
use fencepost_findings::{CaseStatus, Results};

use super::suite::aliases::with_lock_alias;
use super::suite::app::{coverage, limits};
use super::suite::findings::notes;
use super::{passed, run_findings};
use crate::read::batch::row::{Came, Planned, Row};

/// The row of `results`, without any figures. `verdict` is that of a run, or of a test's only case.
pub fn row_of(planned: &Planned, results: &Results, verdict: Option<&VerdictFile>) -> Row {
    let reason = with_lock_alias(&results.reason());
    let mut row = Row::new(planned, Came::Judged(results.outcome()), reason);
    // The service's promises say nothing about the lock that an application builds on it.
    row.is_app = results.app.is_some();
    row.promises = (!row.is_app).then(|| results.lock.clone());
    let decided = [CaseStatus::Passed, CaseStatus::Failed];
    let cases = results
        .cases
        .iter()
        .filter(|case| decided.contains(&case.status));
    row.cases_run = results.run.is_none().then(|| cases.count());
    row.own_store.clone_from(&results.store);
    row.figures.version = Some(results.lock.version.clone());

    for failure in results.new_failures().flat_map(|case| &case.failure) {
        row.checks.insert(failure.check.clone(), Verdict::Violated);
    }
    if let Some(verdict) = verdict {
        row.add_verdict(verdict);
    }

    for gap in results.describe_gaps() {
        row.add_gap(gap);
    }
    for (note, cases) in notes(results) {
        row.undemanded.push(format!("{note} ({})", some_of(&cases)));
    }
    if !results.selection.is_empty() {
        let selection = results.selection.join(", ");
        (row.undemanded).push(format!("only the cases that match {selection} ran"));
    }
    row.undemanded.extend(notes_of_app(results));

    let has_violations = row.checks.values().any(|v| *v == Verdict::Violated);
    if let Some(verdict) = verdict.filter(|_| results.run.is_some())
        && results.outcome() == Outcome::AsExpected
        && has_violations
    {
        (_, row.tolerated) = passed::last_line(verdict, run_findings::tally(results));
    }
    row
}

/// What limits the meaning of an application's result.
fn notes_of_app(results: &Results) -> Vec<String> {
    let Some(app) = &results.app else {
        return Vec::new();
    };

    let sentences = [
        limits::occurred(results),
        coverage::unread(app),
        coverage::refused(app),
        results.skipped_larger.then(|| coverage::SKIPPED.into()),
        (results.outcome() == Outcome::AsExpected).then(|| coverage::ONE_INPUT.into()),
    ];
    sentences.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use fencepost_findings::{CaseResult, Failure, GapCause, RunSummary};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_passed_run_names_what_let_its_violation_pass() {
        let results = Results {
            run: Some(RunSummary {
                otherwise: Outcome::AsExpected,
                reason: String::new(),
                faults: [].into(),
            }),
            ..Results::default()
        };
        for (check, wanted) in [
            ("double-holder.limit", "which no lock can prevent"),
            ("fair", "The scenario allows the violation of fair"),
        ] {
            let result =
                json!({"verdict": "violated", "expected": "any", "reason": "r", "evidence": [1]});
            let (verdict, _) = VerdictFile::salvage(json!({"checks": {check: result}}));

            let said = row_of(&Planned::default(), &results, Some(&verdict)).said();

            assert!(said.contains(wanted), "{said}");
        }
    }

    #[test]
    fn a_missing_token_is_known_whatever_its_warning_says() {
        let missing = json!({"waives_lost_update": false, "warning": "any words"});
        let (verdict, _) = VerdictFile::salvage(json!({"missing_token": missing}));
        let mut results = Results::default();
        results.lock.fence = true;

        let row = row_of(&Planned::default(), &results, Some(&verdict));

        assert!(row.lacks_tokens());
        assert_eq!(row.undemanded, ["any words"]);
    }

    #[test]
    fn a_reason_calls_the_lock_what_the_trace_does() {
        let mut failed = CaseResult::new("release", String::new(), "release");
        failed.status = CaseStatus::Failed;
        failed.reason = "C was granted lock \"fp4be088a8-0001\"".into();
        failed.failure = Some(Failure::new("fair", "release", failed.reason.clone(), 0));
        let results = Results {
            cases: vec![failed],
            ..Results::default()
        };

        let row = row_of(&Planned::default(), &results, None);

        assert!(row.reason.contains("lock \"lock\""), "{}", row.reason);
    }

    #[test]
    fn a_passed_test_keeps_its_gaps_notes_and_selection() {
        let mut passed = CaseResult::new("renew", String::new(), "renew");
        (passed.status, passed.notes) = (CaseStatus::Passed, vec!["It was slow.".into()]);
        let mut skipped = CaseResult::new("power-cut", String::new(), "service");
        (skipped.status, skipped.gap_cause) = (CaseStatus::NotApplicable, Some(GapCause::Setup));
        skipped.reason = "no disk".into();
        let results = Results {
            cases: vec![passed, skipped],
            selection: vec!["*w*".into()],
            ..Results::default()
        };

        let row = row_of(&Planned::default(), &results, None);

        assert_eq!(row.outcome, Came::WELL);
        let wanted = [
            "not tested: power-cut (no disk)",
            "It was slow. (renew)",
            "only the cases that match *w* ran",
        ];
        assert_eq!(row.undemanded, wanted);
        assert_eq!(row.gaps, ["power-cut (no disk)"]);
    }
}
