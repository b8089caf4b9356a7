//! Tests that the situations and the audit of `run --faults` find bugs whatever the seed is. The
//! runs are too short for their mixed faults to matter.

use std::path::Path;

use fencepost_testkit::needs::require;

use crate::common::{code, command, fencepost, history, json, repo, told, unwrapped};

const SHORT: &str = "--rate 5 --best-effort --duration 1s";

/// Runs a broken lock, and returns the reason of the check that it must violate.
fn violation(line: &str, check: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(dir.path(), &format!("run {line} {SHORT} --out run"));
    assert_eq!(code(&out), 1, "{}", told(&out));

    let verdict = json(&dir.path().join("run/verdict.json"));
    let result = &verdict["checks"][check];
    assert_eq!(result["verdict"], "violated", "{}", told(&out));
    result["reason"].as_str().unwrap().into()
}

/// Runs a lock of workers/stateful_locks.py, and returns the exit code and the output.
fn run_python_lock(faults: &str, lock: &str) -> (i32, String) {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let line = format!("run --system redis --faults {faults} {SHORT} -- python3 -B");

    let mut run = command(dir.path(), &line);
    run.arg(repo("harness/tests/workers/stateful_locks.py"));
    run.env("PYTHONPATH", repo("workloads/kits/python"));
    let out = run.arg(lock).output().unwrap();
    (code(&out), unwrapped(&out))
}

#[test]
fn the_manuals_example_is_reached() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("embedded/docs/reference/situations.md");
    let page = std::fs::read_to_string(page).unwrap();
    let example = page.lines().filter_map(|line| line.strip_prefix("    "));
    let limits = ["timeout = '20s'", "allow.min_grants = 1"];
    let scenario = Vec::from_iter(limits.into_iter().chain(example)).join("\n");
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("own.toml"), scenario).unwrap();

    let out = fencepost(dir.path(), &format!("run own.toml {SHORT} --verbose"));

    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(unwrapped(&out).contains("1 of 1 scripted situation ran to the end."));
}

#[test]
#[ignore = "needs redis-server"]
fn a_paused_holder_shows_a_missing_owner_check() {
    require(&["redis-server"]);
    let line = "--system redis --faults pause --param bug=unchecked-delete";
    violation(line, "double-holder.service");
}

#[test]
#[ignore = "needs redis-server and root"]
fn a_partition_does_not_excuse_a_holder_without_a_deadline() {
    require(&["redis-server"]);
    let line = "--system redis --faults partition --param bug=told-losses";
    let reason = violation(line, "double-holder.client");
    assert!(reason.contains("worker 2"), "{reason}");
}

#[test]
#[ignore = "needs redis-server"]
fn a_watchdog_that_dies_is_found_without_faults() {
    require(&["redis-server"]);
    let line = "--system redis --faults none --param bug=dead-watchdog";
    let reason = violation(line, "double-holder.client");
    assert!(reason.contains("no fault"), "{reason}");
}

#[test]
#[ignore = "needs redis-server"]
fn only_the_users_file_waives_a_restart_that_loses_locks() {
    require(&["redis-server"]);
    violation("--system redis --faults kill", "double-holder.service");

    let dir = tempfile::tempdir().unwrap();
    let system = "like = 'redis'\n[promises]\ndurable = false";
    std::fs::write(dir.path().join("own.toml"), system).unwrap();
    let out = fencepost(
        dir.path(),
        &format!("run --system own.toml --faults kill {SHORT}"),
    );
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(unwrapped(&out).contains("Waived by `durable = false`"));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_renewal_at_the_end_of_a_lease_must_count() {
    for lock in ["ConfirmsLateRenewal", "ConfirmsOverdueRenewal"] {
        let (code, text) = run_python_lock("none", lock);
        assert!(code == 1 && text.contains("late-renewal-"), "{text}");
    }

    let (code, text) = run_python_lock("none", "Renews");
    assert!(
        code == 0 && text.contains("3 of 3 scripted situations"),
        "{text}"
    );
}

#[test]
#[ignore = "needs python3, redis-server and root"]
fn a_reset_is_no_renewal() {
    let (code, text) = run_python_lock("client-partition", "TakesResetForRenewal");
    assert!(code == 1 && text.contains("Two clients held"), "{text}");
}

#[test]
fn a_silence_stops_the_load_and_costs_no_rate() {
    let dir = tempfile::tempdir().unwrap();
    let scenario = "timeout = '20s'
        lease.ttl = '30s'
        allow.min_grants = 1
        load = { rate = 20, best_effort = true, duration = '2s' }
        situations = [{ name = 'quiet', steps = [{ do = 'silence' }, { do = 'wait', for = '2s' }] }]";
    std::fs::write(dir.path().join("own.toml"), scenario).unwrap();

    let out = fencepost(dir.path(), "run own.toml --out run");

    assert_eq!(code(&out), 0, "{}", told(&out));
    let events = history(&dir.path().join("run"));
    let mut parts = events.split(|event| event["f"] == "situation").skip(1);
    let has_acquire = |part: &[serde_json::Value]| part.iter().any(|event| event["f"] == "acquire");
    assert_eq!(parts.next().map(has_acquire), Some(false));
    assert_eq!(parts.next().map(has_acquire), Some(true));

    // The rate depends on the machine, but the time over which it is measured excludes the silence.
    // If no cycle has ended within the load, there is no such time.
    let drain = events
        .iter()
        .position(|event| event["value"]["phase"] == "drain")
        .unwrap();
    let silence_end = events
        .iter()
        .rposition(|event| event["f"] == "situation")
        .unwrap();
    let has_cycle = events[..drain]
        .iter()
        .any(|event| event["f"] == "release" && event["type"] == "ok");
    let time = |index: usize| events[index]["time"].as_f64().unwrap() / 1e9;
    let served = &json(&dir.path().join("run/run.json"))["served"];
    let excess = served["seconds"].as_f64().unwrap() - (time(drain) - time(silence_end));
    assert!(!has_cycle || excess < 1.0, "{served}");
}
