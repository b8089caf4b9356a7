//! The page of a design review, made from saved results.

use fencepost_history::run::Facts;
use fencepost_reports::review;
use fencepost_reports::suite::{CaseResult, CaseStatus, RESULTS_FILE, Results};
use serde_json::json;

#[test]
fn a_candidate_without_evidence_is_not_tested_and_its_name_stays_text() {
    let folder = tempfile::tempdir().unwrap();
    let run = |run: &str, candidate: &str, outcome: &str, reason: &str| {
        json!({"run": run, "fault": candidate, "system": "shop.toml", "scenario": "test",
               "test": {}, "outcome": outcome, "reason": reason})
    };
    let runs = [
        run("1", "<b>a|b</b>", "harness-failure", "no such program"),
        run("2", "ours", "as-expected", ""),
    ];
    let file = json!({"format": 1, "planned": runs, "rows": runs});
    std::fs::write(folder.path().join(review::REVIEW_FILE), file.to_string()).unwrap();
    // This case claims to have passed, but has no folder with evidence.
    let mut case = CaseResult::new(&review::holder_cases()[0], String::new(), "acquire");
    case.status = CaseStatus::Passed;
    let mut results = Results::new(Vec::new(), Facts::default());
    results.cases.push(case);
    let test = folder.path().join("2");
    std::fs::create_dir(&test).unwrap();
    std::fs::write(test.join(RESULTS_FILE), json!(results).to_string()).unwrap();

    let overview = review::write(folder.path()).unwrap();
    assert_eq!(overview.headline, "No candidate could be tested");
    assert_eq!(overview.rows[0][1..], ["? Not tested", "? Not tested"]);
    assert_eq!(overview.errors.len(), 1);
    for page in review::PAGES {
        let text = std::fs::read_to_string(folder.path().join(page)).unwrap();
        assert!(text.contains("in some or all events: no such program"));
        assert!(text.contains("ours") && !text.contains("<b>a"), "{page}");
    }
}
