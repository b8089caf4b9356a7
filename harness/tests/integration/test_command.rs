//! Tests `fencepost test` from the command line. A lock with a deliberate bug must fail the case
//! that targets that bug, and a correct lock must pass.

use std::path::Path;
use std::process::{Command, Output};

use fencepost_reports::suite::read_trace;
use serde_json::Value;

use crate::common::*;

/// Runs `fencepost test OPTIONS` on one of the locks of workers/locks.py, with the results in
/// `out`.
fn test(dir: &Path, options: &str, lock: &str) -> Output {
    test_command(dir, &format!("--out out {options}"), lock)
        .output()
        .unwrap()
}

pub fn test_command(dir: &Path, options: &str, lock: &str) -> Command {
    let mut test = command(dir, &format!("test {options} -- python3 -B"));
    test.arg(repo("harness/tests/workers/locks.py")).arg(lock);
    test.env("PYTHONPATH", repo("workloads/kits/python"));
    test
}

fn ids(results: &Value, status: &str) -> Vec<String> {
    let cases = results["cases"].as_array().unwrap().iter();
    let cases = cases.filter(|case| case["status"] == status);
    cases
        .map(|case| case["id"].as_str().unwrap().into())
        .collect()
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_bug_is_found_at_its_request_and_again_from_the_folder() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), "--system redis", "get-then-delete");
    assert_eq!(code(&out), 1, "{}", told(&out));
    let text = stdout(&out);
    assert!(text.contains("FAIL  release/2/delay-past-lease"), "{text}");
    assert!(
        text.lines()
            .any(|l| l.contains("DEL lock") && l.contains("delayed")),
        "{text}"
    );
    let results = json(&dir.path().join("out/test.json"));
    let failed = ids(&results, "failed");
    assert!(
        failed.iter().all(|id| id.starts_with("release/")),
        "{failed:?}: {text}"
    );
    assert!(ids(&results, "passed").len() > 30, "{text}");
    let again = fencepost(dir.path(), "check out");
    assert_eq!((code(&again), stdout(&again)), (1, text));
    let case = dir.path().join("out/cases/release-2-delay-past-lease");
    assert_eq!(code(&fencepost(&case, "check .")), 1);
    nothing_left(&case);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn the_restart_finds_its_bug_on_servers_that_no_other_case_uses() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), "--system redis", "script-loaded-once");
    let results = json(&dir.path().join("out/test.json"));
    assert_eq!(
        ids(&results, "failed"),
        ["server-restart"],
        "{}",
        told(&out)
    );
    let first = dir.path().join("out/cases/server-restart");
    assert_eq!(code(&fencepost(&first, "check .")), 1);
    let log = std::fs::read_to_string(first.join("logs/node-0.log")).unwrap();
    assert_eq!(log.matches("Ready to accept connections").count(), 2);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn each_kind_of_bug_fails_its_case_and_a_correct_lock_passes_it() {
    require(&["python3", "redis-server"]);
    for (bug, case) in [
        ("get-then-set", "acquire/2/interleave"),
        ("separate-expire", "acquire/2/kill-before"),
        ("cleanup-after-error", "acquire/1/drop-request"),
        ("swallowed-renewal-error", "renew/1/outage"),
        ("frees-before-giving-up", "renew/1/drop-request"),
        ("get-then-expire", "renew/2/delay-past-lease"),
        ("unchecked-renewal", "stale-renew"),
        ("whole-seconds", "fractional-lease"),
        ("owner-per-process", "two-callers"),
    ] {
        let options = format!("--system redis --case {case}");
        let out = test(tempfile::tempdir().unwrap().path(), &options, bug);
        assert_eq!(code(&out), 1, "{bug}: {}", told(&out));
        assert!(
            stdout(&out).contains(&format!("FAIL  {case}")),
            "{}",
            told(&out)
        );
    }
    let out = test(
        tempfile::tempdir().unwrap().path(),
        "--system redis",
        "correct",
    );
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn bugs_that_take_several_operations_fail_their_cases() {
    require(&["python3", "redis-server"]);
    for (bug, case, check) in [
        (
            "error-reply-is-success",
            "acquire/1/error-reply",
            "double-holder",
        ),
        (
            "owner-per-client",
            "release/1/late-request",
            "double-holder",
        ),
        ("one-owner-for-all-names", "second-name", "usable"),
        ("script-loaded-once", "server-restart", "usable"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let out = test(dir.path(), &format!("--system redis --case {case}"), bug);
        let results = json(&dir.path().join("out/test.json"));
        let cases = results["cases"].as_array().unwrap();
        let failure = &cases.iter().find(|c| c["id"] == case).unwrap()["failure"];
        let failed = failure["check"].as_str().unwrap_or_default();
        assert!(failed.starts_with(check), "{bug}: {}", told(&out));
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_late_release_is_found_although_a_rival_connects_more_slowly_than_a_renews() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let options =
        "--system redis --ttl 1s --case release/1/late-request --env RIVALS_CONNECT_SLOWLY=1";
    let out = test(dir.path(), options, "owner-per-client");
    let is_found = stdout(&out).contains("FAIL  release/1/late-request");
    assert!(is_found, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_delayed_client_goes_on_although_the_lease_is_measured_late() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let options = "--system redis --case acquire/1/delay-response --env SLOW_WAITS=1";
    let out = test(dir.path(), options, "get-then-set");
    let trace = read_trace(&dir.path().join("out/cases/acquire-1-delay-response")).unwrap();
    // A call that timed out on the response to its GET would never send the SET.
    let second = trace.iter().filter(|line| line.actor == "A").nth(1);
    assert!(second.unwrap().text.starts_with("SET "), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_trace_names_the_second_client_that_sent_a_request() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let case = "second-caller-waits";
    test(
        dir.path(),
        &format!("--system redis --case {case}"),
        "correct",
    );
    let trace = read_trace(&dir.path().join("out/cases").join(case)).unwrap();
    let senders = |command: &str| -> Vec<&str> {
        let sent = trace.iter().filter(|line| line.text.contains(command));
        sent.map(|line| &*line.actor).collect()
    };
    assert_eq!(senders("SET ")[0], "A");
    assert_eq!(senders("del")[..2], ["A", "A2"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_paused_client_is_taken_over_although_it_holds_a_second_lock() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let case = "second-name-outlasts+paused-past-lease";
    let options = format!("--system redis --case {case}");
    let out = test(dir.path(), &options, "correct");
    let passed = ids(&json(&dir.path().join("out/test.json")), "passed");
    assert!(passed.contains(&case.into()), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_request_just_after_the_grant_is_not_taken_for_the_renewal() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let options = "--system redis --ttl 4s --case renew/1/delay-past-lease";
    let out = test(dir.path(), options, "watches-after-grant");
    assert_eq!(code(&out), 1, "{}", told(&out));
    assert!(stdout(&out).contains("Request 1 (EVAL"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_slow_refusal_does_not_use_up_the_lease_before_a_renewal_fails() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let options = "--system redis --ttl 3s --case renew/1/drop-request renew/1/error-reply";
    let out = test(dir.path(), options, "frees-after-error");
    let failed = ids(&json(&dir.path().join("out/test.json")), "failed");
    assert_eq!(failed.len(), 2, "{}", told(&out));
    assert!(stdout(&out).contains("Request 1 (EVAL"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn the_holder_releases_only_after_a_slow_waiter_has_sent_its_requests() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), "--system redis --case wait", "queues-slowly");
    let results = json(&dir.path().join("out/test.json"));
    let mut operations = results["operations"].as_array().unwrap().iter();
    let wait = operations.find(|op| op["operation"] == "wait").unwrap();
    let requests = wait["requests"].as_array().unwrap();
    assert!(requests.contains(&"STRLEN".into()), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_long_lock_delay_stops_the_test_but_discards_no_double_holder() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let system = r#"
        program = "redis-server"
        client = "redis"
        port = 6379
        args = ["--bind", "{ip}", "--port", "{port}", "--protected-mode", "no", "--dir", "{data}"]
        ready.log = "Ready to accept connections"
        promises = { lease = true, granularity = "1ms", lock_delay = "100ms" }
    "#;
    std::fs::write(dir.path().join("delayed.toml"), system).unwrap();
    for (change, exit) in [("UNCHANGED", 2), ("RACY_ACQUIRE", 1)] {
        // The last case waits for the measured expiry, which leaves the others time to end.
        let cases = "acquire/*/interleave acquire/1/delay-past-lease";
        let options = format!("--system delayed.toml --out {change} --case {cases}");
        let mut test = test_command(dir.path(), &options, "lingers");
        let out = test.env(change, "1").output().unwrap();
        assert_eq!(code(&out), exit, "{}", told(&out));
        assert!(told(&out).contains("\"lock_delay\""), "{}", told(&out));
        assert_eq!(stdout(&out).contains("Two clients held"), exit == 1);
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn fail_fast_stops_at_a_finding_that_its_command_repeats() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), "--system redis --fail-fast", "get-then-set");
    assert_eq!(code(&out), 1, "{}", told(&out));
    let results = json(&dir.path().join("out/test.json"));
    assert_eq!(results["stopped_early"], true);
    let cases = results["cases"].as_array().unwrap();
    let failed = cases.iter().find(|c| c["status"] == "failed").unwrap();
    let options = format!("--system redis --case {}", failed["id"].as_str().unwrap());
    let again = test(
        tempfile::tempdir().unwrap().path(),
        &options,
        "get-then-set",
    );
    assert_eq!(code(&again), 1, "{}", told(&again));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn correct_locks_with_quirks_pass() {
    require(&["python3", "redis-server"]);
    for (lock, case) in [
        ("lease-from-init", "renew/1/delay-past-lease"),
        ("first-call-fails", "release"),
        ("slow-try", "acquire"),
    ] {
        let options = format!("--system redis --case {case}");
        let out = test(tempfile::tempdir().unwrap().path(), &options, lock);
        assert_eq!(code(&out), 0, "{lock}: {}", told(&out));
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_call_that_hangs_is_blamed_on_its_own_method() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), "--system redis --case long-hold", "oversleeps");
    let results = json(&dir.path().join("out/test.json"));
    let failure = &results["cases"][0]["failure"];
    assert_eq!(failure["check"], "returns-in-time", "{}", told(&out));
    assert_eq!(failure["method"], "acquire", "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_token_from_a_separate_request_is_not_blamed_on_the_holder() {
    require(&["python3", "redis-server"]);
    let options = "--system redis --case acquire/2/delay-past-lease";
    let out = test(
        tempfile::tempdir().unwrap().path(),
        options,
        "separate-token",
    );
    assert_eq!(code(&out), 1, "{}", told(&out));
    for blame in ["did not hold", "owner-only"] {
        assert!(!stdout(&out).contains(blame), "{}", told(&out));
    }
}

#[test]
#[ignore = "needs flock"]
fn a_command_that_does_not_wait_runs_again_until_the_wait_is_over() {
    require(&["flock"]);
    let dir = tempfile::tempdir().unwrap();
    let line =
        "test --system none --case B.acquire+A.wait+B.release -- flock -n {dir}/{lock} {hold}";
    let out = fencepost(dir.path(), line);
    assert_eq!(code(&out), 0, "{}", told(&out));
    assert!(stdout(&out).contains("1 passed"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3"]
fn a_file_lock_is_tested_without_a_server() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), "--system none", "flock");
    assert_eq!(code(&out), 0, "{}", told(&out));
    let results = json(&dir.path().join("out/test.json"));
    assert!(ids(&results, "passed").contains(&"dead-holder-waiters".into()));
    assert!(ids(&results, "not-applicable").contains(&"stale-release".into()));
    let dir = tempfile::tempdir().unwrap();
    let out = test(
        dir.path(),
        "--system none --case dead-holder-waiters",
        "lock-file",
    );
    assert_eq!(code(&out), 1, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_worker_that_cannot_be_tested_gets_an_error() {
    require(&["python3", "redis-server"]);
    for (options, lock, exit, words) in [
        ("--system redis", "no-such-lock", 3, "KeyError"),
        (
            "--system redis",
            "flock",
            3,
            "sent nothing to the addresses",
        ),
        (
            "--system redis --case release/9/outage",
            "correct",
            2,
            "has no case \"release/9/outage\"; if a fix has changed its requests, try --case 'release/*/outage'",
        ),
        (
            "--system redis --case relase/1/outage",
            "correct",
            2,
            "did you mean release",
        ),
        ("--system redis --ttl 1ms", "correct", 2, "--ttl"),
        (
            "--system redis --start-timeout 0s",
            "correct",
            2,
            "must be longer than zero",
        ),
    ] {
        let out = test(tempfile::tempdir().unwrap().path(), options, lock);
        assert_eq!(code(&out), exit, "{}", told(&out));
        assert!(stderr(&out).contains(words), "{}", told(&out));
    }
}

#[test]
fn a_folder_with_files_in_it_is_not_written_to() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("out")).unwrap();
    std::fs::write(dir.path().join("out/summary.md"), "mine").unwrap();
    let out = fencepost(dir.path(), "test --system raftlock --out out");
    assert_eq!(code(&out), 2, "{}", told(&out));
    assert_eq!(
        std::fs::read_dir(dir.path().join("out")).unwrap().count(),
        1
    );
}

/// These clients learn a server's address from another server.
fn stays_on_the_proxy(system: &str) {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(
        dir.path(),
        &format!("test --system {system} --case release/1/drop-response"),
    );
    assert_eq!(code(&out), 0, "{system}: {}", told(&out));
}

#[test]
fn redirected_clients_stay_on_the_proxy() {
    stays_on_the_proxy("raftlock --param nodes=3");
}

#[test]
#[ignore = "needs redis-server and redis-sentinel"]
fn sentinel_clients_stay_on_the_proxy() {
    require(&["redis-server", "redis-sentinel"]);
    stays_on_the_proxy("redis-failover");
}
