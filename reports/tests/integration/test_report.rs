//! Tests the terminal text, `summary.md`, `junit.xml` and `report.html` of `fencepost test`.

use std::path::Path;

use fencepost_history::run::Facts;
use fencepost_reports::suite::{self, CaseResult, CaseStatus, Failure, Recorded, Results};
use serde_json::json;

use crate::example::Example;

const ID: &str = "release/2/delay-past-lease";
const SET: &str = "SET fp2a7b6020-0155 b772 NX PX 1000";
const SHOWN_SET: &str = "SET lock b772 NX PX 1000";

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(String::from).collect()
}

fn case(id: &str, status: CaseStatus, reason: &str) -> CaseResult {
    let mut case = CaseResult::new(id, "A releases its lock.".into(), "release");
    (case.status, case.reason) = (status, reason.into());
    case.repeat = words(&format!("fencepost test --case {id} -- python3 lock.py"));
    case
}

fn passing() -> Results {
    let mut results = Results::new(words("fencepost test -- python3 lock.py"), Facts::default());
    let names = "acquire acquire-held takeover wait wait-timeout renew release";
    let recorded = |name: &String| Recorded::new(name, words("GET GET DEL"));
    results.operations = words(names).iter().map(recorded).collect();
    results.cases = vec![
        case("release", CaseStatus::Passed, ""),
        case("renew/minority", CaseStatus::NotApplicable, "one server"),
        case("renew/majority", CaseStatus::NotApplicable, "one server"),
        case("wait/9/interleave", CaseStatus::NotReached, "no request 9"),
    ];
    results
}

/// A test with one finding in two cases, whose delayed request is `request`.
fn failing(dir: &Path, request: &str) -> Results {
    let folder = dir.join("cases/one");
    std::fs::create_dir_all(&folder).unwrap();
    Example::kleppmann("L0").write(&folder);
    std::fs::remove_file(folder.join("store.jsonl")).unwrap();
    let end = 60_000_000_000_i64;
    let trace = [
        json!({"time": 1, "actor": "A", "kind": "request", "text": request, "disturbed": "delayed 1.1 s"}),
        json!({"time": end - 2, "actor": "B", "kind": "request", "text": SET, "response": "OK"}),
        json!({"time": end - 1, "actor": "B", "kind": "result", "text": "acquires the lock, with token 2", "invoked": 2}),
        json!({"time": end, "actor": "A", "kind": "request", "text": request, "response": request}),
    ];
    let trace = trace.map(|line| line.to_string()).join("\n");
    std::fs::write(folder.join(suite::TRACE_FILE), trace).unwrap();
    let mut results = passing();
    for id in [ID, "release/1/delay-response"] {
        let mut failed = case(id, CaseStatus::Failed, "");
        let why = "C was granted the lock while B held it".into();
        failed.failure = Some(Failure::new("double-holder.service", "release", why, end));
        failed.folder = Some("cases/one".into());
        results.cases.push(failed);
    }
    results
}

/// `report.html`, `summary.md` and `junit.xml`.
fn written(dir: &Path, results: &Results) -> [String; 3] {
    suite::write(dir, results).unwrap();
    assert_eq!(&Results::read(dir).unwrap(), results);
    ["report.html", "summary.md", "junit.xml"]
        .map(|name| std::fs::read_to_string(dir.join(name)).unwrap())
}

#[test]
fn every_output_shows_the_requests_and_the_repeat_command() {
    let dir = tempfile::tempdir().unwrap();
    let results = failing(dir.path(), "DEL orders");
    let [html, markdown, xml] = written(dir.path(), &results);
    let text = suite::text(dir.path(), &results);
    let repeat = format!("fencepost test --case {ID} -- python3 lock.py");
    for output in [&html, &markdown, &xml, &text] {
        for wanted in ["Two clients held", SHOWN_SET, "delayed 1.1 s", &repeat] {
            assert!(output.contains(wanted), "{wanted}: {output}");
        }
    }
    let diagram = &html[html.find("<svg").unwrap()..html.find("</svg>").unwrap()];
    for wanted in [
        "Client A",
        "Client B",
        SHOWN_SET,
        "→ OK",
        "<g class=\"injected\">",
        "<rect class=\"held\"",
    ] {
        assert!(diagram.contains(wanted), "{wanted}: {diagram}");
    }
    // The diagram also has holds that the evidence of the finding does not cite.
    assert!(diagram.contains("with token 101 "), "{diagram}");
    assert!(html.contains("id=\"finding-1\"") && !html.contains("finding-2"));
    assert!(
        markdown.contains("| release | GET (2 times), DEL |"),
        "{markdown}"
    );
}

#[test]
fn a_finding_links_a_report_that_names_clients_as_the_trace_does() {
    let dir = tempfile::tempdir().unwrap();
    let results = failing(dir.path(), "DEL orders");
    // The checker names the clients, if the folder is a test's case.
    let folder = dir.path().join("cases/one");
    let run = std::fs::read_to_string(folder.join("run.json")).unwrap();
    let mut run: serde_json::Value = serde_json::from_str(&run).unwrap();
    run["command"] = json!(["fencepost", "test"]);
    std::fs::write(folder.join("run.json"), run.to_string()).unwrap();
    let verdict = fencepost_checker::judge::judge(&folder).unwrap();
    std::fs::write(folder.join("verdict.json"), verdict.to_json()).unwrap();
    let [html, ..] = written(dir.path(), &results);
    assert!(html.contains("href=\"./cases/one/report.html\""));
    assert!(dir.path().join("cases/one/report.html").is_file());
    let summary = std::fs::read_to_string(dir.path().join("cases/one/summary.md")).unwrap();
    assert!(summary.contains("client B"), "{summary}");
    for unwanted in ["worker 1", "store.jsonl", "cycles/s"] {
        assert!(!summary.contains(unwanted), "{unwanted}: {summary}");
    }
}

#[test]
fn junit_has_one_test_case_for_each_case() {
    let dir = tempfile::tempdir().unwrap();
    let mut results = failing(dir.path(), "DEL orders");
    results
        .cases
        .push(case("renew", CaseStatus::Error, "the worker exited"));
    let [.., xml] = written(dir.path(), &results);
    let counts =
        ["<testcase ", "<failure ", "<error ", "<skipped "].map(|tag| xml.matches(tag).count());
    assert_eq!(counts, [7, 2, 1, 3], "{xml}");
    for reason in [
        "Not applicable: one server",
        "Not reached: no request 9",
        "the worker exited",
    ] {
        assert!(xml.contains(reason), "{reason}: {xml}");
    }
}

#[test]
fn junit_is_green_only_if_the_test_passed() {
    let dir = tempfile::tempdir().unwrap();
    let changes: [fn(&mut Results); 5] = [
        |_| {},
        |results| results.interrupted = true,
        |results| results.failure = Some("server 0 exited".into()),
        |results| results.cases[0].status = CaseStatus::NotReached,
        |results| results.cases[1].status = CaseStatus::Unknown,
    ];
    for change in changes {
        let mut results = passing();
        change(&mut results);
        let [html, _, xml] = written(dir.path(), &results);
        let passed = results.exit_code() == 0;
        assert_eq!(xml.contains("<error "), !passed, "{xml}");
        assert_eq!(html.contains("No bug was found"), passed);
    }
}

#[test]
fn the_terminal_text_fits_80_by_24() {
    let dir = tempfile::tempdir().unwrap();
    for results in [passing(), failing(dir.path(), "DEL orders")] {
        let text = suite::text(dir.path(), &results);
        assert!(text.lines().count() < 23, "{text}");
        assert!(
            text.lines()
                .all(|line| line.len() <= 80 || line.starts_with("Repeat: ")),
            "{text}"
        );
    }
    let text = suite::text(dir.path(), &passing());
    for wanted in ["renew 3", "release 3", "2 not applicable"] {
        assert!(text.contains(wanted), "{wanted}: {text}");
    }
    assert!(!text.contains("one server"), "{text}");
    assert!(suite::not_applicable(&passing())[0].ends_with("(one server)"));
}

#[test]
fn only_the_pass_of_a_worker_names_the_test_of_applications() {
    let dir = tempfile::tempdir().unwrap();
    let reminders = |results: &Results| {
        let text = suite::text(dir.path(), results);
        let is_reminder =
            |line: &&str| line.contains("not tested") && line.contains("fencepost test --app");
        text.lines().filter(is_reminder).count()
    };
    let mut results = passing();
    results.cases.truncate(1);

    assert_eq!(reminders(&results), 1);
    assert_eq!(reminders(&failing(dir.path(), "DEL orders")), 0);
    results.command = words("fencepost test");
    assert_eq!(reminders(&results), 0);
}

#[test]
fn a_lock_that_never_excludes_anyone_has_one_finding() {
    let dir = tempfile::tempdir().unwrap();
    let findings = |first: &str| {
        let mut results = failing(dir.path(), "DEL orders");
        let mut failed = case(first, CaseStatus::Failed, "");
        failed.failure = Some(Failure::new("linearizable", "acquire", String::new(), 0));
        results.cases.insert(0, failed);
        suite::text(dir.path(), &results)
            .matches("Repeat: ")
            .count()
    };
    assert_eq!(findings("acquire"), 1);
    assert_eq!(findings("acquire/1/interleave"), 2);
}

#[test]
fn request_text_stays_text() {
    let dir = tempfile::tempdir().unwrap();
    let hostile = "]]></pre></text><img src=x>\n```\r# [x](y) \u{1b}[2J\u{0}\u{202e}";
    let mut results = failing(dir.path(), hostile);
    results.operations[0].requests.push(hostile.into());
    results.command.push(hostile.into());
    results.failure = Some(hostile.into());
    for case in &mut results.cases {
        case.notes.push(hostile.into());
        case.repeat.push(hostile.into());
        (case.reason, case.description) = (hostile.into(), hostile.into());
    }
    let [html, markdown, xml] = written(dir.path(), &results);
    assert!(!html.contains("<img") && !xml.contains("<img"));
    for line in markdown.lines().filter(|line| !line.starts_with("    ")) {
        assert!(!line.contains("<img") && !line.contains("```"), "{line}");
    }
    for output in [html, markdown, xml, suite::text(dir.path(), &results)] {
        assert!(output.contains("img src=x"));
        assert!(!output.contains(['\u{1b}', '\0', '\r', '\u{202e}']));
    }
}

#[test]
fn a_missing_case_folder_is_reported_in_place_of_the_trace() {
    let dir = tempfile::tempdir().unwrap();
    let results = failing(dir.path(), "DEL orders");
    std::fs::remove_dir_all(dir.path().join("cases")).unwrap();
    for output in written(dir.path(), &results) {
        assert!(output.contains("The trace is not available"), "{output}");
        assert!(!output.contains("href=\"./cases"));
    }
}

#[test]
fn a_server_fault_has_no_request_diagram_and_keeps_the_report_of_its_load() {
    let dir = tempfile::tempdir().unwrap();
    let results = failing(dir.path(), "DEL orders");
    let folder = dir.path().join("cases/one");
    let step = json!({"time": 1, "actor": "", "kind": "event", "text": "node 0 is killed"});
    std::fs::write(folder.join(suite::TRACE_FILE), step.to_string()).unwrap();
    let [html, ..] = written(dir.path(), &results);
    assert!(html.contains("node 0 is killed") && !html.contains("<svg"));
    let summary = std::fs::read_to_string(folder.join("summary.md")).unwrap();
    assert!(summary.contains("worker 1") && summary.contains("cycles/s"));
}

#[test]
fn summary_leads_with_the_finding_and_folds_the_rest() {
    let dir = tempfile::tempdir().unwrap();
    let results = failing(dir.path(), "DEL orders");

    let [_, summary, _] = written(dir.path(), &results);

    let (visible, folded) = summary.split_once("<details>").unwrap();
    assert!(
        visible.contains("C was granted the lock while B held it"),
        "{summary}"
    );
    for detail in ["DEL orders", "Not applicable", "testing-a-store"] {
        assert!(
            !visible.contains(detail) && folded.contains(detail),
            "{detail}: {summary}"
        );
    }
}
