//! Tests which checks are waived for a user's lock that returns no fencing token.

use fencepost_checker::judge::{Live, judge};
use fencepost_checker::verdict::{Outcome, Verdict, VerdictFile};
use fencepost_history::{RunFile, read_bytes};
use serde_json::{Value, json};

fn run_file() -> Value {
    json!({
        "format": 1, "foreign_worker": true, "faults_planned": 1,
        "system": {"name": "redis", "lease": true, "fence": true},
        "store": {"kind": "witness", "fenced": true}, "lease": {"ttl_ms": 1000},
        "expect": {"fence-monotonic": "holds", "double-holder": "any",
                   "lease-overrun": "any", "stale-fence-accepted": "any", "linearizable": "any"},
    })
}

/// Worker 0 is paused past its lease. Both workers then write over the same value.
fn history(tokens: [Value; 2]) -> String {
    let [a, b] = tokens;
    let pause = |status| json!({"id": "1", "fault": "pause", "kind": "pause", "action": "install", "status": status, "targets": ["worker:0"]});
    let events = [
        (
            0,
            json!(0),
            "invoke",
            "acquire",
            json!({"worker": 0, "ttl_ms": 1000}),
        ),
        (
            1,
            json!(0),
            "ok",
            "acquire",
            json!({"owner": "a", "fence": a, "ttl_ms": 1000}),
        ),
        (2, json!("nemesis"), "info", "fault", pause("started")),
        (3, json!("nemesis"), "info", "fault", pause("installed")),
        (
            1100,
            json!(1),
            "invoke",
            "acquire",
            json!({"worker": 1, "ttl_ms": 1000}),
        ),
        (
            1101,
            json!(1),
            "ok",
            "acquire",
            json!({"owner": "b", "fence": b, "ttl_ms": 1000}),
        ),
        (
            1102,
            json!(1),
            "invoke",
            "write",
            json!({"worker": 1, "owner": "b", "fence": b, "value": "v2", "prev": null}),
        ),
        (1103, json!(1), "ok", "write", json!(null)),
        (
            1104,
            json!(0),
            "invoke",
            "write",
            json!({"worker": 0, "owner": "a", "fence": a, "value": "v1", "prev": null}),
        ),
        (1105, json!(0), "ok", "write", json!(null)),
    ];
    let lines = events.into_iter().enumerate().map(|(index, (ms, process, kind, f, value))| {
        let event = json!({"index": index, "time": ms * 1_000_000_i64, "process": process, "type": kind, "f": f, "key": "L0", "value": value});
        format!("{event}\n")
    });
    lines.collect()
}

fn verdict(run: &Value, history: &str) -> VerdictFile {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("run.json"), run.to_string()).unwrap();
    std::fs::write(dir.path().join("history.jsonl"), history).unwrap();
    judge(dir.path()).unwrap()
}

const NONE: [Value; 2] = [Value::Null, Value::Null];

#[test]
fn an_inherited_token_is_not_required_and_its_absence_is_reported() {
    let v = verdict(&run_file(), &history(NONE));
    assert_eq!(v.outcome, Outcome::AsExpected, "{}", v.to_json());
    assert_eq!(v.checks["lost-update"].verdict, Verdict::Violated);
    let missing = v.missing_token.unwrap();
    assert!(missing.waives_lost_update && v.warnings.contains(&missing.warning));
}

#[test]
fn an_old_verdict_gets_its_missing_token_from_the_warning() {
    for faults_planned in [0, 1] {
        let mut run = run_file();
        run["faults_planned"] = faults_planned.into();
        let new = verdict(&run, &history(NONE));
        let mut old = json!(new);
        old.as_object_mut()
            .unwrap()
            .remove("missing_token")
            .unwrap();

        let missing = VerdictFile::salvage(old).0.missing_token;

        assert_eq!(missing, new.missing_token);
        assert_eq!(missing.unwrap().waives_lost_update, faults_planned > 0);
    }
}

#[test]
fn a_lost_update_is_not_excused_by_a_fault_that_delays_no_write() {
    let killed = history(NONE).replace("\"pause\"", "\"kill\"");
    let v = verdict(&run_file(), &killed);
    assert!(!v.checks["lost-update"].as_expected(), "{}", v.to_json());
}

#[test]
fn fail_fast_does_not_stop_at_a_waived_check() {
    let stops_at = |tokens| {
        let mut live = Live::new(&RunFile::parse(&run_file().to_string()).unwrap());
        let events = read_bytes(history(tokens).as_str()).unwrap().events;
        let mut certain = events.iter().filter_map(|e| live.push(e));
        certain.find(|c| c.is_unexpected()).map(|c| c.check)
    };
    assert_eq!(stops_at(NONE), None);
    assert_eq!(stops_at([json!(1), json!(2)]), Some("lost-update"));
}

#[test]
fn nothing_is_waived_with_tokens_or_without_a_fenced_store() {
    let v = verdict(&run_file(), &history([json!(1), json!(2)]));
    assert!(v.reason.starts_with("lost-update"), "{}", v.to_json());
    let mut unfenced = run_file();
    unfenced["store"]["fenced"] = json!(false);
    let v = verdict(&unfenced, &history(NONE));
    assert!(v.reason.starts_with("lost-update"), "{}", v.to_json());
}

#[test]
fn a_declared_token_is_required() {
    let mut run = run_file();
    run["fence_declared"] = json!(true);
    let v = verdict(&run, &history(NONE));
    assert_eq!(v.outcome, Outcome::Violated);
    assert!(
        v.checks["fence-monotonic"]
            .reason
            .contains("without a token")
    );
    assert!(v.warnings.is_empty(), "{:?}", v.warnings);
}

#[test]
fn only_a_declared_lack_of_tokens_excuses_a_loss_that_the_scenario_forbids() {
    let mut run = run_file();
    run["expect"]["lost-update"] = json!("holds");

    let undeclared = verdict(&run, &history(NONE));
    assert_eq!(undeclared.outcome, Outcome::Violated);
    assert!(undeclared.reason.starts_with("lost-update"));
    assert!(undeclared.warnings.iter().all(|w| !w.contains("waived")));

    run["system"]["fence"] = json!(false);
    assert_eq!(verdict(&run, &history(NONE)).outcome, Outcome::AsExpected);
}

#[test]
fn a_scenario_about_tokens_does_not_pass_without_them() {
    let mut run = run_file();
    run["expect"]["stale-fence-accepted"] = json!("holds");

    let v = verdict(&run, &history(NONE));

    assert_eq!(v.outcome, Outcome::Unknown, "{}", v.to_json());
    assert!(v.reason.contains("which this scenario needs"));
}
