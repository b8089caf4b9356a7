//! Tests what the diagram of a finding marks, with the real checker's verdicts.

use fencepost_history::run::Facts;
use fencepost_reports::suite::{self, CaseResult, CaseStatus, Failure, Results, ServerSummary};
use serde_json::{Value, json};

use crate::history::History;

const MS: u64 = 1_000_000;

fn request(ms: u64, actor: &str, text: &str, response: &str) -> Value {
    json!({"time": ms * MS, "actor": actor, "kind": "request", "text": text, "response": response})
}

fn result(ms: u64, actor: &str, text: &str) -> Value {
    json!({"time": ms * MS, "invoked": (ms - 10) * MS, "actor": actor, "kind": "result", "text": text, "lock": "L"})
}

/// The wide diagram of a case in which C is granted a held lock after `history`.
fn diagram(history: History, mut trace: Vec<Value>, servers: Option<usize>) -> String {
    let history = history.acquire(2);
    trace.push(result(history.ms, "C", "acquires the lock"));
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("cases/one");
    std::fs::create_dir_all(&folder).unwrap();
    let run = json!({"format": 1, "status": "complete", "lease": {"ttl_ms": 10_000},
        "system": {"name": "redis", "lease": true, "fence": true}});
    for (name, lines) in [
        ("run.json", vec![run]),
        ("history.jsonl", history.events),
        (suite::TRACE_FILE, trace),
    ] {
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        std::fs::write(folder.join(name), text).unwrap();
    }
    let verdict = fencepost_checker::judge::judge(&folder).unwrap();
    std::fs::write(folder.join("verdict.json"), verdict.to_json()).unwrap();

    let mut case = CaseResult::new("one", String::new(), "release");
    (case.status, case.folder) = (CaseStatus::Failed, Some("cases/one".into()));
    let end = (history.ms * MS) as i64;
    let failure = Failure::new("double-holder.service", "release", "<why>".into(), end);
    case.failure.insert(failure).lock = Some("L".into());
    let mut results = Results::new(Vec::new(), Facts::default());
    results.cases.push(case);
    results.servers = servers.map(|nodes| ServerSummary {
        nodes,
        ..Default::default()
    });
    suite::write(dir.path(), &results).unwrap();
    let html = std::fs::read_to_string(dir.path().join("report.html")).unwrap();
    html[html.find("<svg").unwrap()..html.find("</svg>").unwrap()].replace("&#39;", "'")
}

/// The label of each row that is marked as the violation or its cause.
fn marked(svg: &str) -> Vec<String> {
    let label = |row: &str| {
        let row = row.split("<g class=").next().unwrap();
        let lines = row.split("class=\"label\"").skip(1);
        Vec::from_iter(lines.map(|line| line.split(['>', '<']).nth(1).unwrap())).join(" ")
    };
    svg.split("<g class=\"bad\">").skip(1).map(label).collect()
}

/// The top and the bottom of the span with this title.
fn span(svg: &str, title: &str) -> (f64, f64) {
    let (before, _) = svg.split_once(&format!("<title>{title}<")).unwrap();
    let number = |name: &str| -> f64 {
        let (_, value) = before.rsplit_once(&format!(" {name}=\"")).unwrap();
        value.split('"').next().unwrap().parse().unwrap()
    };
    (number("y"), number("y") + number("height"))
}

#[test]
fn the_request_of_a_stale_release_is_marked_with_what_it_did() {
    let history = History::default()
        .acquire(0)
        .wait(11_000)
        .acquire(1)
        .release(0);
    let trace = vec![
        request(history.ms - 3, "A", "GET L", "a"),
        request(history.ms - 2, "A", "DEL L", "1"),
        request(history.ms - 1, "A", "PUBLISH L", "1"),
        result(history.ms, "A", "releases the lock"),
    ];
    let wanted = [
        "DEL L → 1 A's release removes B's lock",
        "C acquires the lock",
    ];
    assert_eq!(marked(&diagram(history, trace, None)), wanted);
}

#[test]
fn a_command_is_marked_only_if_it_changed_the_holders_key() {
    for (ms, command, response, wanted) in [
        (25, "DEL L", "1", "A removes B's lock"),
        (25, "PEXPIRE L 1", "1", "A changes the expiry of B's lock"),
        (25, "DEL L", "0", "C acquires the lock"),
        (25, "DEL other", "1", "C acquires the lock"),
        (5, "DEL L", "1", "C acquires the lock"),
    ] {
        let trace = vec![request(ms, "A", command, response)];
        let marked = marked(&diagram(History::default().acquire(1), trace, None));
        assert!(marked[0].ends_with(wanted), "{command}: {marked:?}");
    }
}

#[test]
fn a_server_has_spans_for_its_leadership_and_faults_and_the_violation_is_stated() {
    let leader = |node| json!({"process": "controller", "type": "info", "f": "leader", "value": {"node": node}});
    let history = History::default().push(leader("node:0")).acquire(1);
    let mut trace = vec![result(history.ms, "B", "acquires the lock")];
    let history = history.wait(100).inject("pause", &["node:0"], json!({}));
    let history = history.wait(100).push(leader("node:1"));
    trace.push(json!({"time": history.ms * MS, "actor": "", "kind": "server", "text": "server 1 is seen to lead", "server": 1}));
    let svg = diagram(history, trace, Some(3));

    let [old, pause, new] =
        ["0: leader", "0: pause", "1: leader"].map(|title| span(&svg, &format!("server {title}")));
    assert!(old.0 < pause.0 && pause.0 < new.0 && new.0 < pause.1);
    assert!((old.1 - new.0).abs() < 1.0 && !svg.contains("server 2:"));
    assert_eq!(marked(&svg), ["C acquires the lock"]);
    assert!(svg.contains(">Two clients held the lock at once.<") && svg.contains("&lt;why&gt;"));
}
