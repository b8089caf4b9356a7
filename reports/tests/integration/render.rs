//! Tests the reports of the example run folder, and of folders with parts missing.

use std::path::Path;

use serde_json::{Value, json};

use crate::example::Example;

fn rendered(folder: &Path, name: &str) -> String {
    std::fs::read_to_string(folder.join(name)).unwrap()
}

fn example(lock: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    Example::kleppmann(lock).write(folder.path());
    fencepost_reports::render(folder.path()).unwrap();
    folder
}

#[test]
fn summary_reads_well() {
    let folder = example("L0");
    insta::assert_snapshot!(rendered(folder.path(), "summary.md"));
}

#[test]
fn command_in_an_answer_is_shown_as_code() {
    let html = rendered(example("L0").path(), "report.html");
    assert!(html.contains("see <code>fencepost explain testing-a-store</code>"));
}

#[test]
fn junit_has_a_case_per_check() {
    let folder = example("L0");
    insta::assert_snapshot!(rendered(folder.path(), "junit.xml"));
}

#[test]
fn unexpected_answers_fail_and_unmet_demands_fail() {
    let folder = tempfile::tempdir().unwrap();
    let run = Example::kleppmann("L0");
    run.write(folder.path());
    let verdict = run.verdict().to_string();
    let verdict = verdict.replacen("\"expected\":\"violated\"", "\"expected\":\"holds\"", 1);
    let verdict = verdict.replace("\"expected\":\"any\"", "\"expected\":\"holds\"");
    let verdict = verdict.replace("as-expected", "violated");
    std::fs::write(folder.path().join("verdict.json"), verdict).unwrap();
    fencepost_reports::render(folder.path()).unwrap();
    let junit = rendered(folder.path(), "junit.xml");
    assert!(junit.contains("failures=\"2\""), "{junit}");
    assert!(
        junit.contains("unknown, expected holds: the service promises no order"),
        "{junit}"
    );
    let html = rendered(folder.path(), "report.html");
    assert!(html.contains("Violated unexpectedly"));
    assert!(html.contains("not met"));
}

#[test]
fn a_check_leads_to_what_it_means() {
    let html = rendered(example("L0").path(), "report.html");
    assert!(html.contains("<a href=\"#means-double-holder\"><code>double-holder."));
    let (_, meaning) = html.split_once("id=\"means-double-holder\"").unwrap();
    let (meaning, _) = meaning.split_once("</dd>").unwrap();
    assert!(meaning.contains("<code>double-holder.limit</code> – "));
    assert!(!meaning.contains(['|', '*', '`']), "{meaning}");
}

#[test]
fn the_page_is_self_contained() {
    let folder = example("L0");
    let html = rendered(folder.path(), "report.html");
    for reference in [
        "src=",
        "@import",
        "<link",
        "<iframe",
        "url(http",
        "url(\"",
        "fetch(",
        "href=\"http",
    ] {
        assert!(!html.contains(reference), "{reference}");
    }
    let schemes = html.matches("http:").count() + html.matches("https:").count();
    let names = html.matches("http://www.w3.org/").count();
    assert_eq!(
        schemes, names,
        "only XML namespace names may look like addresses"
    );
}

#[test]
fn the_panels_form_six_sections_and_keep_their_anchors() {
    let html = rendered(example("L0").path(), "report.html");
    assert_eq!(html.matches("<summary><h2>").count(), 6);
    let anchors = between(&html, "<section id=\"");
    let old =
        "story why run verdicts parts performance course faults phases events scenario repeat";
    for anchor in old.split(' ') {
        assert!(anchors.contains(anchor), "{anchor}");
    }
}

#[test]
fn every_link_has_its_target() {
    links_resolve(&rendered(example("L0").path(), "report.html"));
}

#[test]
fn every_link_has_its_target_when_there_is_evidence_but_no_story() {
    let folder = example("L0");
    let verdict = std::fs::read_to_string(folder.path().join("verdict.json")).unwrap();
    let verdict = verdict.replace("\"story\":[{", "\"left-out\":[{");
    std::fs::write(folder.path().join("verdict.json"), verdict).unwrap();
    fencepost_reports::render(folder.path()).unwrap();
    let html = rendered(folder.path(), "report.html");
    assert!(html.contains("id=\"step-2\""));
    links_resolve(&html);
}

fn links_resolve(html: &str) {
    let ids: std::collections::BTreeSet<&str> = between(html, " id=\"");
    let links = between(html, "href=\"#");
    assert!(links.iter().any(|l| l.starts_with('e')));
    for link in links {
        assert!(ids.contains(link), "#{link} leads nowhere");
    }
    let all = html.matches(" id=\"").count();
    assert_eq!(all, ids.len(), "an id is there twice");
}

fn between<'a>(html: &'a str, start: &str) -> std::collections::BTreeSet<&'a str> {
    html.split(start)
        .skip(1)
        .filter_map(|rest| rest.split('"').next())
        .collect()
}

#[test]
fn names_from_the_history_are_only_text() {
    let folder = example("<script>alert('x')</script>\"&|");
    let html = rendered(folder.path(), "report.html");
    assert_eq!(
        html.matches("<script").count(),
        1,
        "only the page's own script"
    );
    assert!(!html.contains("alert('x')"));
    let summary = rendered(folder.path(), "summary.md");
    assert!(!summary.contains("<script"));
}

#[test]
fn any_part_may_be_missing() {
    for gone in ["run.json", "verdict.json", "history.jsonl", "store.jsonl"] {
        let folder = tempfile::tempdir().unwrap();
        Example::kleppmann("L0").write(folder.path());
        std::fs::remove_file(folder.path().join(gone)).unwrap();
        fencepost_reports::render(folder.path()).unwrap();
        let html = rendered(folder.path(), "report.html");
        assert!(html.contains(&format!("There is no {gone}")), "{gone}");
    }
    let empty = tempfile::tempdir().unwrap();
    fencepost_reports::render(empty.path()).unwrap();
    assert!(rendered(empty.path(), "summary.md").contains("Not checked yet"));
    assert!(rendered(empty.path(), "junit.xml").contains("errors=\"1\""));
}

#[test]
fn a_torn_history_is_shown_up_to_its_end() {
    let folder = tempfile::tempdir().unwrap();
    let run = Example::kleppmann("L0");
    run.write(folder.path());
    let history = run.history();
    std::fs::write(
        folder.path().join("history.jsonl"),
        &history[..history.len() / 2 + 7],
    )
    .unwrap();
    std::fs::write(folder.path().join("store.jsonl"), "{\"seq\":1,").unwrap();
    std::fs::write(folder.path().join("run.json"), "{").unwrap();
    fencepost_reports::render(folder.path()).unwrap();
    let html = rendered(folder.path(), "report.html");
    assert!(html.contains("About the history"), "{}", &html[..3000]);
    assert!(html.contains("last line of store.jsonl is incomplete"));
    assert!(html.contains("run.json is not valid JSON"));
}

#[test]
fn a_folder_that_is_none_is_an_error() {
    let error = fencepost_reports::render(Path::new("no/such/folder")).unwrap_err();
    assert!(error.to_string().contains("is not a run folder"), "{error}");
}

#[test]
fn a_matrix_links_each_run() {
    let folder = tempfile::tempdir().unwrap();
    let row = |system: &str, fault: &str, outcome: &str, answer: &str| {
        json!({"system": system, "fault": fault, "scenario": format!("{system}-{fault}"),
            "run": format!("{system}/{fault}"), "outcome": outcome, "checks": {"double-holder.service": answer},
            "acquire_p50_ms": 0.5, "acquire_p99_ms": 2.0, "throughput": 480.0, "outage_ms": 1520.0, "recovery_ms": null})
    };
    let mut broken = row("redis", "failover", "violated", "violated");
    broken["says"] = json!("Two clients held the lock.");
    broken["undemanded"] = json!(["waived for redis: owner-only"]);
    let rows = [
        row("redis", "pause", "as-expected", "holds"),
        broken,
        row("<etcd>", "pause", "unknown", "unknown"),
    ];
    let matrix = json!({"format": 1, "rows": rows}).to_string();
    std::fs::write(folder.path().join("matrix.json"), matrix).unwrap();
    fencepost_reports::render_matrix(folder.path()).unwrap();
    let html = rendered(folder.path(), "matrix.html");
    assert!(html.contains("1 of 3 runs had the expected outcome"));
    assert!(html.contains("href=\"./redis/pause/report.html\""));
    assert!(!html.contains("<etcd>"));
    assert!(html.contains("not run"));
    assert!(html.contains("1.52 s without a grant"), "{html}");
    assert!(html.contains("Two clients held the lock."));
    assert!(html.contains("double-holder.service; waived for redis: owner-only"));
    std::fs::write(folder.path().join("matrix.json"), "{\n\"rows\": 3}").unwrap();
    let error = fencepost_reports::render_matrix(folder.path()).unwrap_err();
    assert!(error.to_string().contains("matrix.json line 2"), "{error}");
}

/// Thousands of overlapping holds, long names and long errors on one lock.
#[test]
fn a_crowded_history_gives_a_page_of_bounded_size() {
    let folder = tempfile::tempdir().unwrap();
    let long = "x".repeat(1_200);
    let mut lines = Vec::new();
    for n in 0..1_500_u64 {
        let (time, owner, worker) = (n * 100_000, format!("{long}{n}"), n % 40);
        let ask = json!({"index": 4 * n, "time": time, "process": n, "type": "invoke", "f": "acquire",
            "key": "L", "value": {"worker": worker}});
        let granted = json!({"index": 4 * n + 1, "time": time + 10, "process": n, "type": "ok", "f": "acquire",
            "key": "L", "value": {"owner": owner, "fence": n, "ttl_ms": 2000}});
        let write = json!({"index": 4 * n + 2, "time": time + 20, "process": n, "type": "invoke", "f": "write",
            "key": "L", "value": {"worker": worker, "owner": owner, "fence": n, "value": long}});
        let fault = json!({"index": 4 * n + 3, "time": time + 30, "process": "nemesis", "type": "info",
            "f": "fault", "value": {"id": format!("f{n}"), "fault": "pause", "kind": "pause", "action": "install",
            "targets": [long], "affects": [long], "status": "installed", "reason": long, "receipt": {"text": long}}});
        lines.extend([ask, granted, write, fault].map(|line| format!("{line}\n")));
    }
    std::fs::write(folder.path().join("history.jsonl"), lines.concat()).unwrap();
    let evidence: Vec<u64> = (0..6_000).collect();
    let check = json!({"verdict": "violated", "expected": "holds", "reason": long, "evidence": evidence,
        "story": [{"index": 5, "time": 100_010, "text": long}, {"index": 9, "time": 300_010, "text": "then"}]});
    let verdict = json!({"format": 1, "outcome": "violated", "exit_code": 1, "checks": {"double-holder.service": check}});
    std::fs::write(folder.path().join("verdict.json"), verdict.to_string()).unwrap();
    fencepost_reports::render(folder.path()).unwrap();
    let html = rendered(folder.path(), "report.html");
    // The history has about 13 MB. The bound leaves room for the page's fixed text to change.
    assert!(html.len() < 950_000, "{} bytes", html.len());
    assert!(html.contains("more faults are in history.jsonl"));
    assert!(html.contains("and 5976 more"));
    assert!(rendered(folder.path(), "summary.md").len() < 40_000);
}

/// The invocation and the completion of an operation on the lock `L`.
fn asked(process: u64, f: &str, ask: Value, kind: &str, answer: Value) -> [Value; 2] {
    let mut done = json!({"process": process, "type": kind, "f": f, "key": "L"});
    done[if kind == "fail" { "error" } else { "value" }] = answer;
    [
        json!({"process": process, "type": "invoke", "f": f, "key": "L", "value": ask}),
        done,
    ]
}

fn granted(worker: u64) -> [Value; 2] {
    let grant = json!({"owner": format!("w{worker}"), "fence": worker + 1, "ttl_ms": 60_000});
    asked(worker, "acquire", json!({"worker": worker}), "ok", grant)
}

/// The opening of the report on these events, which are a second apart. Each check is violated, and
/// cites the given events.
fn first_lines(events: &[Value], checks: &[(&str, &[usize])]) -> String {
    let folder = tempfile::tempdir().unwrap();
    let lines = events.iter().cloned().enumerate().map(|(n, mut event)| {
        (event["index"], event["time"]) = (json!(n), json!(n * 1_000_000_000));
        format!("{event}\n")
    });
    let history: String = lines.collect();
    let step = |index: &usize| json!({"index": index, "time": index * 1_000_000_000, "text": "it happens"});
    let check = |(name, steps): &(&str, &[usize])| {
        let story: Vec<Value> = steps.iter().map(step).collect();
        let found = json!({"verdict": "violated", "expected": "holds", "reason": "r", "evidence": steps, "story": story, "count": 1});
        ((*name).to_owned(), found)
    };
    let checks: serde_json::Map<String, Value> = checks.iter().map(check).collect();
    let verdict = json!({"format": 1, "outcome": "violated", "exit_code": 1, "checks": checks});
    std::fs::write(folder.path().join("history.jsonl"), history).unwrap();
    std::fs::write(folder.path().join("verdict.json"), verdict.to_string()).unwrap();
    above_the_story(folder.path())
}

fn above_the_story(folder: &Path) -> String {
    fencepost_reports::render(folder).unwrap();
    let html = rendered(folder, "report.html");
    let (from, to) = (
        html.find("<header").unwrap(),
        html.find("What happened").unwrap(),
    );
    html[from..to].to_owned()
}

#[test]
fn a_lock_that_stays_taken_after_its_release_was_given_back() {
    let release = asked(
        0,
        "release",
        json!({"worker": 0, "owner": "w0", "fence": 1}),
        "ok",
        json!({"held": true}),
    );
    let refused = asked(1, "acquire", json!({"worker": 1}), "fail", json!("busy"));
    let events = [granted(0), release, refused].concat();
    let said = first_lines(&events, &[("freed-in-time", &[3, 4, 5])]);
    assert!(
        said.contains("Worker 0 had released lock") && said.contains("by 3.000 s"),
        "{said}"
    );
    assert!(!said.contains("did not release it"), "{said}");
}

#[test]
fn a_late_write_that_the_store_refused_is_no_breakage() {
    let folder = tempfile::tempdir().unwrap();
    Example::kleppmann("L0").write(folder.path());
    let edit = |name: &str, change: &dyn Fn(&mut Value)| {
        let lines = rendered(folder.path(), name);
        let lines = lines.lines().map(|line| {
            let mut line: Value = serde_json::from_str(line).unwrap();
            change(&mut line);
            format!("{line}\n")
        });
        let text: String = lines.collect();
        std::fs::write(folder.path().join(name), text).unwrap();
    };
    assert!(above_the_story(folder.path()).contains("Broken, as expected"));
    edit("history.jsonl", &|e| {
        if e["process"] == 0 && e["f"] == "write" && e["type"] == "ok" {
            (e["type"], e["error"]) = (json!("fail"), json!("stale-fence"));
        }
    });
    edit("store.jsonl", &|e| {
        e["accepted"] = json!(e["value"] != "v-33")
    });
    edit("verdict.json", &|v| {
        for check in ["stale-fence-accepted", "lost-update"] {
            let check = &mut v["checks"][check];
            (check["verdict"], check["expected"]) = (json!("holds"), json!("holds"));
        }
    });
    let said = above_the_story(folder.path());
    assert!(
        said.contains("the store rejected its old fencing token"),
        "{said}"
    );
    assert!(
        said.contains("✓ PASS: As expected") && !said.contains("Broken"),
        "{said}"
    );
}

#[test]
fn the_judges_pass_gives_the_same_page_as_reading_the_folder() {
    let folder = example("L0");
    let dir = folder.path();
    let (verdict, pass) = fencepost_reports::Pass::judge(dir).unwrap();
    std::fs::write(dir.join("verdict.json"), verdict.to_json()).unwrap();
    fencepost_reports::render(dir).unwrap();
    let read = rendered(dir, "report.html");
    // The store's log is not read again, so emptying it changes nothing.
    std::fs::write(dir.join("store.jsonl"), "").unwrap();
    fencepost_reports::render_after(dir, pass).unwrap();
    assert!(read == rendered(dir, "report.html"));
}

#[test]
fn a_packed_history_gives_the_same_summary() {
    let folder = example("L0");
    let dir = folder.path();
    let plain = rendered(dir, "summary.md");
    let file = std::fs::File::create(dir.join("history.jsonl.gz")).unwrap();
    let mut packed = flate2::write::GzEncoder::new(file, flate2::Compression::fast());
    std::io::Write::write_all(&mut packed, rendered(dir, "history.jsonl").as_bytes()).unwrap();
    packed.finish().unwrap();
    std::fs::remove_file(dir.join("history.jsonl")).unwrap();
    fencepost_reports::render(dir).unwrap();
    assert_eq!(plain, rendered(dir, "summary.md"));
}
