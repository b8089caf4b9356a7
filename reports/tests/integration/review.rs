//! The page of a design review, made from saved results.

use fencepost_checker::checks;
use fencepost_history::run::Facts;
use fencepost_reports::review;
use fencepost_reports::suite::{
    CaseResult, CaseStatus, EVIDENCE_FILE, Failure, RESULTS_FILE, Results, SERVICE,
};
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
        assert_eq!(text.matches("no such program").count(), 1, "{page}");
        assert!(text.contains("ours") && !text.contains("<b>a"), "{page}");
    }
}

/// Saves a server test with one case of `pause.leader`, in which these checks were violated.
fn save_try(folder: &std::path::Path, run: &str, violated: &[&str]) -> serde_json::Value {
    const CASE: &str = "pause.leader+outlast+heal";
    let dir = folder.join(run).join("case");
    std::fs::create_dir_all(&dir).unwrap();
    let save = |name: &str, value: serde_json::Value| {
        std::fs::write(dir.join(name), value.to_string()).unwrap();
    };
    let lock = Facts {
        fence: true,
        ..Facts::default()
    };
    let result = json!({"verdict": "violated", "expected": "any", "reason": "why", "evidence": []});
    let checks = violated
        .iter()
        .map(|name| (name.to_string(), result.clone()));
    save(
        "verdict.json",
        json!({"format": 1, "outcome": "as-expected", "exit_code": 0, "reason": "", "events": 1,
               "checks": serde_json::Map::from_iter(checks)}),
    );
    save("run.json", json!({"format": 1, "system": lock}));
    let proof = json!({"kind": "fault", "time": 2, "text": "it hit"});
    let step = json!({"action": "Paused", "began": 1, "fault": "pause", "proof": proof});
    save(EVIDENCE_FILE, json!({"steps": [step]}));
    let mut case = CaseResult::new(CASE, String::new(), SERVICE);
    (case.status, case.folder) = (CaseStatus::Passed, Some("case".into()));
    if let [check @ ("freed-in-time" | checks::SERVERS_RUN_ON)] = violated {
        case.status = CaseStatus::Failed;
        case.failure = Some(Failure::new(check, SERVICE, String::new(), 3));
    }
    let mut results = Results::new(Vec::new(), lock);
    results.cases.push(case);
    save("../test.json", json!(results));
    json!({"run": run, "fault": "ours", "system": "etcd", "scenario": "test-servers", "test": {},
           "outcome": "as-expected"})
}

fn pause_row(folder: &std::path::Path, runs: &[serde_json::Value]) -> (String, review::Overview) {
    let file = json!({"format": 1, "planned": runs, "rows": runs});
    std::fs::write(folder.join(review::REVIEW_FILE), file.to_string()).unwrap();
    let overview = review::write(folder).unwrap();
    let row = overview.rows.iter().find(|r| r[0] == "The leader pauses");
    (row.unwrap()[1].clone(), overview)
}

#[test]
fn a_race_is_tried_again_and_its_worst_try_gives_the_grade() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let first = save_try(folder, "1", &[]);
    let (cell, overview) = pause_row(folder, std::slice::from_ref(&first));
    assert_eq!(cell, "✓ Safe (broke in 0 of 1)");
    let page = std::fs::read_to_string(folder.join("review.html")).unwrap();
    assert!(page.contains("href=\"./1/case/report.html\""));
    assert!(folder.join("1/case/report.html").is_file());
    let again = overview.races[0].command().join(" ");
    assert!(
        again.ends_with("--case pause.leader+outlast+heal"),
        "{again}"
    );

    let second = save_try(folder, "2", &["fence-monotonic"]);
    let (cell, overview) = pause_row(folder, &[first, second, save_try(folder, "3", &[])]);
    assert_eq!(cell, "✗ Unsafe (broke in 1 of 3)");
    assert_eq!(
        overview.headline,
        "“ours” was unsafe or failed in 1 of 1 tested event"
    );
}

#[test]
fn an_overloaded_machine_excuses_a_stuck_lock_but_no_safety_violation_or_crash() {
    let cell = |check: &str, is_overloaded: bool| {
        let folder = tempfile::tempdir().unwrap();
        let run = save_try(folder.path(), "1", &[check]);
        if is_overloaded {
            std::fs::write(folder.path().join("1").join(review::OVERLOAD_FILE), "{}").unwrap();
        }
        let (cell, overview) = pause_row(folder.path(), &[run]);
        let page = std::fs::read_to_string(folder.path().join("review.md")).unwrap();
        assert_eq!(page.contains("kept the processors busy"), is_overloaded);
        let has_grade = !cell.starts_with('?');
        assert_eq!(
            overview.headline.contains("overloaded"),
            is_overloaded && has_grade
        );
        cell
    };
    assert!(cell("freed-in-time", false).starts_with("! Failed"));
    assert_eq!(cell("freed-in-time", true), "? Not tested");
    assert!(cell("fence-monotonic", true).starts_with("✗ Unsafe"));
    assert!(cell(checks::SERVERS_RUN_ON, true).starts_with("! Failed"));
}
