//! Tests the outputs of `fencepost test --app`, and its row in a gate.

use std::path::Path;

use fencepost_findings::advice;
use fencepost_findings::app::{APP, AppFailure, AppRequest, AppSummary, Cause, Harm};
use fencepost_history::run::Facts;
use fencepost_reports::row::Planned;
use fencepost_reports::suite::{self, CaseResult, CaseStatus, Failure, Results};
use fencepost_reports::{row_of, whose_store};
use serde_json::json;

const CALL: &str = "POST /transfers";

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(String::from).collect()
}

fn case(id: &str) -> CaseResult {
    let mut case = CaseResult::new(id, "A stands still while B runs.".into(), APP);
    (case.status, case.folder) = (CaseStatus::Passed, Some("cases/one".into()));
    case.repeat = words(&format!(
        "fencepost test --app --case {id} -- python3 job.py"
    ));
    case
}

/// A wrong outcome whose marks are the two calls of [`write_trace`].
fn wrong_outcome(cause: Cause, extra: &str) -> Failure {
    let evidence = AppFailure {
        harm: Harm::WrongOutcome,
        cause,
        extra: vec![extra.into()],
        missing: vec!["ledger payout=7".into()],
        output: vec!["the totals differ".into()],
        marks: vec![5, 48],
    };
    let explanation = "B ran while A stood still".into();
    Failure {
        app: Some(Box::new(evidence)),
        ..Failure::new(Harm::WrongOutcome.name(), APP, explanation, 48)
    }
}

fn write_trace(dir: &Path, call: &str) {
    let event = |copy: &str, text: &str| json!({"actor": copy, "kind": "event", "text": text});
    let request = |copy: &str, service: &str, text: &str| json!({"actor": copy, "kind": "request", "service": service, "text": text, "response": "OK"});

    let mut lines = vec![
        event("A", "starts"),
        request("A", "redis", "SET lock:payouts a NX"),
        event("", "2 h have passed"),
        event("B", "starts"),
        request("B", "redis", "SET lock:payouts b NX"),
        request("B", "calls", call),
    ];
    lines.extend((0..40).map(|row| request("B", "postgres", &format!("insert row {row}."))));
    lines.extend([
        json!({"actor": "B", "kind": "result", "text": "exits with code 0"}),
        event("A", "goes on"),
        request("A", "calls", call),
    ]);
    lines[48]["disturbed"] = json!("held for 2 h");

    let mut text = String::new();
    for (time, mut line) in lines.into_iter().enumerate() {
        line["time"] = json!(time);
        text += &format!("{line}\n");
    }
    std::fs::create_dir_all(dir.join("cases/one")).unwrap();
    std::fs::write(dir.join("cases/one").join(suite::TRACE_FILE), text).unwrap();
}

/// A pass in which both limits occurred.
fn passing(dir: &Path) -> Results {
    write_trace(dir, CALL);
    let command = words("fencepost test --app --system redis -- python3 job.py");
    let mut results = Results::new(command, Facts::leased("redis"));

    let request = |service: &str, command: &str, is_guarded| AppRequest {
        service: service.into(),
        command: command.into(),
        is_guarded,
    };
    results.app = Some(AppSummary {
        program: words("python3 job.py"),
        requests: vec![
            request("redis", "SET", Some(false)),
            request("calls", CALL, Some(true)),
            request("redis", "DEL", None),
        ],
        read: words("redis"),
        unread: words("consul"),
        has_check: true,
        ignored: words("ledger.id"),
        refused: words("bank.example"),
    });

    results.cases = vec![case("race/1"), case("crash/2/kill"), case("pause/2")];
    results.cases[1].limit = Some(Box::new(wrong_outcome(Cause::Crash, "calls payout=1")));
    results.cases[2].limit = Some(Box::new(wrong_outcome(Cause::LateStep, "calls payout=1")));
    results
}

fn failing(dir: &Path, extra: &str) -> Results {
    let mut results = passing(dir);
    results.cases.truncate(1);
    results.skipped_larger = true;

    let failed = &mut results.cases[0];
    failed.status = CaseStatus::Failed;
    failed.failure = Some(wrong_outcome(Cause::Race, extra));
    failed.advise(Some(advice::LOCK_FIRST));
    results
}

/// `report.html`, `summary.md`, `junit.xml` and the text for a terminal.
fn outputs(dir: &Path, results: &Results) -> [String; 4] {
    suite::write(dir, results).unwrap();
    let read = |name| std::fs::read_to_string(dir.join(name)).unwrap();
    [
        read("report.html"),
        read("summary.md"),
        read("junit.xml"),
        suite::text(dir, results),
    ]
}

/// Ignores where the lines of `output` are wrapped.
fn assert_has(output: &str, wanted: &[&str]) {
    let unwrapped = Vec::from_iter(output.split_whitespace()).join(" ");
    for text in wanted {
        assert!(unwrapped.contains(text), "{text}: {output}");
    }
}

#[test]
fn a_finding_tells_its_story_in_every_output() {
    let dir = tempfile::tempdir().unwrap();
    let results = failing(dir.path(), "calls payout=1");

    for output in outputs(dir.path(), &results) {
        let story = [
            "Work was repeated or lost.",
            "SET lock:payouts a NX",
            CALL,
            "(held for 2 h)",
            "more requests of B",
            "calls payout=1",
            "ledger payout=7",
            "the totals differ",
            "Take the lock before those reads",
        ];
        assert_has(&output, &story);
        assert_has(
            &output,
            &["bank.example", "--env NAME=VALUE", "fixed or accepted"],
        );
    }
}

#[test]
fn only_the_page_has_the_whole_trace() {
    let dir = tempfile::tempdir().unwrap();
    let [html, .., text] = outputs(dir.path(), &failing(dir.path(), "calls payout=1"));

    assert!(html.contains("insert row 20.") && !text.contains("insert row 20."));
    let marked = text.lines().filter(|line| line.starts_with("    > "));
    assert_eq!(
        marked.filter(|line| line.contains(CALL)).count(),
        2,
        "{text}"
    );
}

#[test]
fn the_diagram_has_a_lane_for_each_copy_and_service() {
    let dir = tempfile::tempdir().unwrap();
    let [html, ..] = outputs(dir.path(), &failing(dir.path(), "calls payout=1"));

    let wide = &html[html.find("<svg").unwrap()..html.find("</svg>").unwrap()];
    assert_has(
        wide,
        &[">Copy A<", ">Copy B<", ">redis<", ">postgres<", ">calls<"],
    );
    assert_eq!(wide.matches("class=\"life\"").count(), 5);
    assert_eq!(wide.matches("<g class=\"bad\">").count(), 2);
    assert!(html.contains("<svg class=\"sq narrow\""));
}

#[test]
fn no_case_gets_the_report_of_a_run() {
    let dir = tempfile::tempdir().unwrap();
    let [html, ..] = outputs(dir.path(), &failing(dir.path(), "calls payout=1"));

    assert!(!html.contains("cases/one") && !html.contains("report of its own"));
    assert_eq!(
        std::fs::read_dir(dir.path().join("cases/one"))
            .unwrap()
            .count(),
        1
    );
}

#[test]
fn a_pass_says_what_it_covered() {
    let dir = tempfile::tempdir().unwrap();

    for output in outputs(dir.path(), &passing(dir.path())) {
        let coverage = [
            "sent 3 requests: 2 to redis and 1 outside call.",
            "tried at 2 of them. The lock guards request 2, but not request 1.",
            "the data in redis, the outside calls and",
            "The data in consul did not take part.",
            "ignored ledger.id.",
            "for this input",
            "bank.example",
        ];
        assert_has(&output, &coverage);
    }
}

#[test]
fn the_last_line_names_the_limits() {
    let dir = tempfile::tempdir().unwrap();
    let text = suite::text(dir.path(), &passing(dir.path()));

    let (_, last) = text.split_once("\nPASS  ").unwrap();
    assert_has(
        last,
        &[
            "3 passed.",
            "without any rival (crash/2/kill)",
            "one late step (pause/2)",
        ],
    );
}

#[test]
fn the_late_step_is_drawn_but_is_no_failure() {
    let dir = tempfile::tempdir().unwrap();
    let [html, _, xml, _] = outputs(dir.path(), &passing(dir.path()));

    let section = [
        "id=\"late-step\"",
        "not a failure",
        "--fenced",
        "idempotency key",
    ];
    assert_has(&html, &section);
    assert!(html.contains("<g class=\"limit\">") && !html.contains("class=\"violation\""));
    assert!(!html.contains("Finding 1") && !xml.contains("<failure"));
}

#[test]
fn nothing_is_said_about_a_worker_or_its_lock() {
    let dir = tempfile::tempdir().unwrap();
    let mut passed = passing(dir.path());
    passed.cases.truncate(2);

    for results in [passed, failing(dir.path(), "calls payout=1")] {
        for output in outputs(dir.path(), &results) {
            for unwanted in [
                " lease",
                "fencing",
                "orker",
                "probe",
                "The store",
                "Failovers",
                "not tested",
            ] {
                assert!(!output.contains(unwanted), "{unwanted}: {output}");
            }
        }
    }
}

#[test]
fn the_row_of_a_gate_keeps_the_limits() {
    let dir = tempfile::tempdir().unwrap();
    let row = row_of(&Planned::default(), &passing(dir.path()), None);

    assert_has(
        &row.undemanded.join(" "),
        &["one late step", "bank.example", "for this input"],
    );
    assert!(!row.lacks_tokens());
    assert_eq!(whose_store::of_batch(&[row]), None);
}

#[test]
fn the_text_of_a_program_stays_text() {
    let dir = tempfile::tempdir().unwrap();
    let hostile = "]]></pre></text><img src=x>\n```\r# [x](y) \u{1b}[2J\u{0}\u{202e}";
    let mut results = failing(dir.path(), hostile);
    write_trace(dir.path(), hostile);
    let app = results.app.as_mut().unwrap();
    app.requests[0].command = hostile.into();
    for names in [&mut app.program, &mut app.ignored, &mut app.refused] {
        names.push(hostile.into());
    }

    let [html, markdown, xml, text] = outputs(dir.path(), &results);

    assert!(!html.contains("<img") && !xml.contains("<img"));
    for line in markdown.lines().filter(|line| !line.starts_with("    ")) {
        assert!(!line.contains("<img") && !line.contains("```"), "{line}");
    }
    for output in [html, markdown, xml, text] {
        assert!(output.contains("img src=x"));
        assert!(!output.contains(['\u{1b}', '\0', '\r', '\u{202e}']));
    }
}

#[test]
fn a_missing_trace_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let results = failing(dir.path(), "calls payout=1");
    std::fs::remove_dir_all(dir.path().join("cases")).unwrap();

    for output in outputs(dir.path(), &results) {
        assert_has(&output, &["The trace is not available", "calls payout=1"]);
    }
}
