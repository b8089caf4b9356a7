//! The diagram of a finding has every event of its evidence, and marks the violation.

use std::collections::BTreeSet;
use std::path::Path;

use fencepost_checker::checks::{DOUBLE_HOLDER, result_names};
use fencepost_history::run::Facts;
use fencepost_history::{Expected, RunFile, Status};
use fencepost_reports::Pass;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

const CLIENTS: u64 = 5;

/// The events of a lock that answers at random, under faults on its servers and workers.
fn random_history(rng: &mut ChaCha8Rng) -> Vec<Value> {
    let mut events = Vec::new();
    for client in 0..CLIENTS {
        let mut time = 0;
        for round in 0..2 {
            let (lock, owner) = (
                *["a", "b"].choose(rng).unwrap(),
                format!("{client}-{round}"),
            );
            let held = json!({"worker": client, "owner": owner, "fence": rng.random_range(1..6),
                              "ttl_ms": 1000, "value": client * 2 + round, "prev": null});
            for f in ["acquire", "renew", "write", "release"] {
                let mut response = held.clone();
                response["held"] = rng.random_bool(0.8).into();
                for (kind, value) in [("invoke", held.clone()), ("ok", response)] {
                    time += rng.random_range(1..400_000_000_i64);
                    events.push(
                        json!({"time": time, "process": client, "type": kind, "f": f,
                                       "key": lock, "value": value}),
                    );
                }
            }
        }
    }

    for id in 0..3 {
        let kind = *["pause", "cut", "clock"].choose(rng).unwrap();
        let target = *["node:0", "node:2", "worker:1"].choose(rng).unwrap();
        let mut time = rng.random_range(0..2_000_000_000_i64);
        let steps = [
            ("install", "started"),
            ("install", "installed"),
            ("heal", "started"),
            ("heal", "healed"),
        ];
        for (action, status) in steps {
            time += rng.random_range(1..300_000_000);
            let value = json!({"id": format!("f{id}"), "fault": kind, "kind": kind, "action": action,
                               "status": status, "targets": [target], "affects": [target]});
            events.push(json!({"time": time, "process": "nemesis", "type": "info", "f": "fault", "value": value}));
        }
    }

    events.sort_by_key(|event| event["time"].as_i64());
    for (index, event) in events.iter_mut().enumerate() {
        event["index"] = index.into();
    }
    events
}

/// Writes and checks a run folder, in which only the check `required` fails the run. Returns its
/// verdict and its findings.
fn checked_folder(dir: &Path, events: &[Value], required: &str) -> (Value, Value) {
    let mut run = RunFile {
        expect: result_names()
            .map(|name| (name.into(), Expected::Any))
            .collect(),
        system: Facts::leased("random"),
        status: Status::Complete,
        nodes: Some(3),
        ..RunFile::default()
    };
    run.expect.insert(required.into(), Expected::NotViolated);
    (run.system.fence, run.lease.ttl_ms) = (true, Some(1000));
    let history: String = events.iter().map(|event| format!("{event}\n")).collect();
    std::fs::write(dir.join("history.jsonl"), history).unwrap();
    std::fs::write(dir.join("run.json"), json!(run).to_string()).unwrap();

    let (verdict, mut pass) = Pass::judge(dir).unwrap();
    (json!(verdict), json!(pass.findings().unwrap()))
}

fn history(dir: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(dir.join("history.jsonl")).unwrap();
    text.lines().map(|line| line.parse().unwrap()).collect()
}

fn is_fault_start(event: &Value) -> bool {
    event["value"]["action"] == "install" && event["value"]["status"] == "started"
}

/// Renders the report with one violation as its only finding, and compares the two. The diagram has
/// all of the evidence, and no fault that began after the violation.
fn assert_drawn(dir: &Path, verdict: &Value, mut findings: Value, failure: &Value) {
    findings["cases"][0]["failure"] = failure.clone();
    findings["cases"][0]["further"] = json!([]);
    std::fs::write(dir.join("verdict.json"), verdict.to_string()).unwrap();
    std::fs::write(dir.join("findings.json"), findings.to_string()).unwrap();
    fencepost_reports::render(dir).unwrap();

    let page = std::fs::read_to_string(dir.join("report.html")).unwrap();
    let evidence = failure["incident"]["example"]["evidence"]
        .as_array()
        .unwrap();
    for width in ["wide", "narrow"] {
        let (_, rest) = page
            .split_once(&format!("<svg class=\"sq {width}\""))
            .unwrap();
        let (svg, _) = rest.split_once("</svg>").unwrap();
        let lists = svg.split("data-events=\"").skip(1);
        let drawn: BTreeSet<&str> = lists
            .flat_map(|rest| rest.split('"').next().unwrap().split(' '))
            .collect();

        for index in evidence {
            assert!(drawn.contains(&*index.to_string()), "{index} of {failure}");
        }
        assert!(svg.contains("\" class=\"bad\">"), "{failure}");

        let violated_at = failure["incident"]["example"]["details"]["at"]["time"].as_i64();
        for event in history(dir).iter().filter(|event| is_fault_start(event)) {
            let is_later = violated_at.is_some_and(|at| event["time"].as_i64() > Some(at));
            if is_later && !evidence.contains(&event["index"]) {
                assert!(!drawn.contains(&*event["index"].to_string()), "{event}");
            }
        }
    }
}

#[test]
fn every_violation_is_drawn_with_its_evidence() {
    let mut checks = BTreeSet::new();
    for seed in 0..fencepost_testkit::cases(3) {
        let dir = tempfile::tempdir().unwrap();
        let events = random_history(&mut ChaCha8Rng::seed_from_u64(seed));

        for check in result_names() {
            let (verdict, findings) = checked_folder(dir.path(), &events, check);
            let failure = &findings["cases"][0]["failure"];
            if !failure.is_null() {
                assert_drawn(dir.path(), &verdict, findings.clone(), failure);
                checks.insert(failure["check"].to_string());
            }
        }
    }
    assert!(checks.len() >= 6, "{checks:?}");
}

/// A check may cite any events, so these are drawn at random.
#[test]
fn any_evidence_of_any_check_is_drawn() {
    for seed in 0..fencepost_testkit::cases(1) {
        let (dir, mut rng) = (
            tempfile::tempdir().unwrap(),
            ChaCha8Rng::seed_from_u64(seed),
        );
        let events = random_history(&mut rng);
        let (mut verdict, findings) = checked_folder(dir.path(), &events, DOUBLE_HOLDER);

        for check in result_names() {
            let cited: Vec<&Value> = events.iter().filter(|_| rng.random_bool(0.15)).collect();
            let steps = cited.iter().step_by(2);
            let steps = steps.map(
                |event| json!({"index": event["index"], "time": event["time"], "text": "a step"}),
            );
            let result = json!({"verdict": "violated", "expected": "not-violated", "reason": "why",
                                "evidence": Vec::from_iter(cited.iter().map(|event| &event["index"])),
                                "story": Vec::from_iter(steps)});
            verdict["checks"][check] = result.clone();

            let failure = json!({"check": check, "method": "run", "explanation": "why", "time": 0,
                                 "fault": "none", "incident": {"example": result, "suspects": []}});
            assert_drawn(dir.path(), &verdict, findings.clone(), &failure);
        }
    }
}
