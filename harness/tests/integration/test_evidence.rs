//! Tests that `fencepost test` passes a case only if it has evidence that each step really took
//! place. For example, a client that is slow, or that bypasses the proxy, must not pass without
//! being tested.

use std::fs;
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};

use crate::common::*;
use crate::test_command::test_command;

fn test(options: &str, lock: &str) -> Output {
    let dir = tempfile::tempdir().unwrap();
    test_command(dir.path(), options, lock).output().unwrap()
}

fn assert_prints(out: &Output, exit: i32, words: &str) {
    let printed = unwrapped(out) + &stderr(out);
    assert!(
        code(out) == exit && printed.contains(words),
        "{}",
        told(out)
    );
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_slow_client_does_not_hide_its_bug() {
    require(&["python3", "redis-server"]);
    let options = "--system redis --env THINKS=0.4 --case release/2/delay-past-lease";
    assert_prints(&test(options, "get-then-delete"), 1, "Two clients held");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn an_operation_that_bypasses_the_proxy_stops_the_test() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let address = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let mut server = Command::new("redis-server");
    server.args([
        "--bind",
        "127.0.0.1",
        "--save",
        "",
        "--port",
        &address.port().to_string(),
    ]);
    // A worker in a network namespace cannot reach the server's port.
    let socket = dir.path().join("redis.sock");
    server.arg("--unixsocket").arg(&socket);
    let mut server = server.stdout(Stdio::null()).spawn().unwrap();
    wait_until("the server listens", || {
        std::net::TcpStream::connect(address).is_ok()
    });
    let system = format!("like = 'redis'\nendpoints = ['{address}']");
    fs::write(dir.path().join("own.toml"), system).unwrap();
    let options = format!(
        "--system own.toml --env SERVER={} --case release",
        socket.display()
    );
    let out = test_command(dir.path(), &options, "bypasses-in-release").output();
    server.kill().unwrap();
    server.wait().unwrap();
    assert_prints(&out.unwrap(), 3, "release() sent no request");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_release_that_always_fails_is_a_finding() {
    require(&["python3", "redis-server"]);
    let options = "--system redis --ttl 500ms --env SERVER=absent --case release";
    assert_prints(
        &test(options, "bypasses-in-release"),
        1,
        "FAIL release The lock stayed taken",
    );
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_release_that_raises_but_frees_the_lock_is_tested_and_gets_a_note() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let options = "--system redis --out out --case release release/1/interleave";
    let out = test_command(dir.path(), options, "raises-after-release").output();
    assert_prints(&out.unwrap(), 0, "although nothing disturbs it");
    // Only a longer lease can decide, so there is no second attempt with the usual one.
    let has_folder = |name| dir.path().join("out/cases").join(name).exists();
    assert!(has_folder("release-attempt-2") && !has_folder("release-attempt-3"));
}

#[test]
fn a_kill_reaches_a_command_in_another_process_group() {
    let dir = tempfile::tempdir().unwrap();
    let never_freed_after_crash = "mkdir \"$1\" 2>/dev/null || exit 1; \"$2\"; rmdir \"$1\"";
    fs::write(dir.path().join("lock.sh"), never_freed_after_crash).unwrap();
    let mut test = command(dir.path(), "test --system none --case takeover --command");
    let out = test
        .arg("timeout 60 sh lock.sh {dir}/{lock} {hold}")
        .output();
    assert_prints(&out.unwrap(), 1, "stayed taken");
}

/// Reading `run.json` would add missing rules, but a case is also checked before it is saved.
#[test]
fn a_case_saves_its_rules() {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(
        dir.path(),
        "test --system raftlock --out out --case release",
    );
    assert_prints(&out, 0, "has recorded evidence");

    let rules = &json(&dir.path().join("out/cases/release/run.json"))["rules"];
    for name in [
        "requires_baseline",
        "tolerates_open_deadlines",
        "names_clients_by_letter",
    ] {
        assert_eq!(rules[name], true, "{name}");
    }
}

#[test]
fn a_pass_is_a_function_of_the_saved_evidence() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, list) = (dir.path(), "A.acquire+B.wait+A2.try+A.release");
    let out = fencepost(
        dir,
        &format!("test --system raftlock --out out --case {list} release"),
    );
    assert_prints(&out, 0, "has recorded evidence");
    let page = fs::read_to_string(dir.join("out/report.html")).unwrap();
    assert!(page.contains("B waits for the lock: B "), "{page}");

    let file = dir.join(format!("out/cases/{list}/evidence.json"));
    let mut evidence = json(&file);
    let mut steps = evidence["steps"].as_array_mut().unwrap().iter_mut();
    let wait = steps
        .find(|step| step["action"] == "B waits for the lock")
        .unwrap();
    wait.as_object_mut().unwrap().remove("proof");
    fs::write(&file, evidence.to_string()).unwrap();
    assert_prints(
        &fencepost(dir, "check out"),
        4,
        "\"B waits for the lock\" has no evidence",
    );
    assert_prints(&fencepost(dir, "accept out"), 0, "are not tested");
    let known = fs::read_to_string(dir.join("known-findings.toml")).unwrap();
    assert!(
        known.contains("not-reached") && known.contains(list),
        "{known}"
    );
}

#[test]
fn an_impossible_list_is_refused_at_its_first_impossible_action() {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(
        dir.path(),
        "test --system raftlock --case A.acquire+B.release",
    );
    assert_prints(&out, 2, "action 2 (B.release) cannot happen");
}

#[test]
fn impossible_history_is_refused_with_its_reason() {
    let dir = tempfile::tempdir().unwrap();
    for (case, reason) in [
        ("kept/B.release/acquire", "action 1 (B.release) cannot"),
        ("A.acquire+C.wait/release", "C can only try"),
        ("B.acquire/release/1/outage", "cannot be the history"),
    ] {
        let out = fencepost(dir.path(), &format!("test --system raftlock --case {case}"));
        assert_prints(&out, 2, reason);
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_lock_that_does_not_wait_is_told_which_promise_says_so() {
    require(&["python3", "redis-server"]);
    assert_prints(
        &test("--system redis --case wait", "tries-once"),
        1,
        "promise `waits`",
    );
    let options = "--system redis --env CANNOT_WAIT=1 --case wait acquire-held --json";
    let out = test(options, "tries-once");
    assert!(
        stdout(&out).contains("promises that it cannot wait"),
        "{}",
        told(&out)
    );
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_failed_release_is_not_repaired_by_a_second_call() {
    require(&["python3", "redis-server"]);
    let out = test(
        "--system redis --case release/1/drop-request",
        "keeps-mark-after-error",
    );
    assert_prints(&out, 1, "Two clients held");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_wait_that_ends_after_one_lease_fails() {
    require(&["python3", "redis-server"]);
    for lock in ["refuses-after-a-lease", "raises-after-a-lease"] {
        let out = test("--system redis --case long-wait", lock);
        assert_prints(&out, 1, "long before its timeout");
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn only_a_wasteful_client_gets_a_note() {
    require(&["python3", "redis-server"]);
    for (case, lock, note) in [
        ("long-wait", "spins", "A waiter sent SET at least"),
        (
            "renew/1/error-reply",
            "gives-up-at-error",
            "after one failed renewal",
        ),
    ] {
        let options = format!("--system redis --case {case}");
        assert_prints(&test(&options, lock), 0, note);
        let correct = test(&options, "waits");
        assert_prints(&correct, 0, "1 passed");
        assert!(!unwrapped(&correct).contains(note), "{}", told(&correct));
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn an_atomic_release_is_suggested_only_if_the_trace_lacks_one() {
    require(&["python3", "redis-server"]);
    let shared = test("--system redis --case two-callers", "owner-per-process");
    assert_prints(&shared, 1, "the next holder's token");
    assert!(!unwrapped(&shared).contains("atomic"), "{}", told(&shared));
    let options = "--system redis --case release/2/delay-past-lease";
    assert_prints(&test(options, "get-then-delete"), 1, "in one atomic step");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn silent_release_gets_the_blame() {
    require(&["python3", "redis-server"]);
    let out = test("--system redis --ttl 3s --case renew", "cannot-release");
    assert_prints(&out, 1, "The release wrote nothing");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn selected_case_runs_after_its_recording_has_failed() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let options = "--out out --system redis --ttl 3s --case release/1/drop-response";
    let mut test = test_command(dir.path(), options, "cannot-release");
    let out = test.env("EXTRA_REQUEST", "1").output().unwrap();

    assert_eq!(code(&out), 1, "{}", told(&out));
    let results = json(&dir.path().join("out/test.json"));
    let cases = results["cases"].as_array().unwrap();
    let ids = Vec::from_iter(cases.iter().map(|case| case["id"].as_str().unwrap()));
    assert_eq!(ids, ["release", "release/1/drop-response"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn an_orphan_that_needs_a_silent_connection_is_found() {
    require(&["python3", "redis-server"]);
    let case = |name| {
        test(
            &format!("--system redis --case acquire/1/{name}"),
            "resends-after-timeout",
        )
    };
    assert_prints(&case("silent-response"), 1, "stayed taken");
    assert_prints(&case("drop-response"), 0, "1 passed");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_leak_needs_only_ordinary_use() {
    require(&["python3", "redis-server"]);
    let out = test("--system redis --case many-calls", "leaks-slot");
    assert_prints(&out, 1, "Trigger: ordinary use.");
    assert_prints(&out, 1, "look for a leak");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_wait_that_ignores_its_timeout_is_a_gap_and_not_a_missing_feature() {
    require(&["python3", "redis-server"]);
    let out = test(
        "--system redis --case release --case nested-*",
        "ignores-timeout",
    );
    assert_prints(&out, 0, "with gaps");
    assert_prints(&out, 0, "A bug can cause that");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_waiter_that_oversleeps_is_not_told_that_it_left_an_entry() {
    require(&["python3", "redis-server"]);
    let out = test("--system redis --case long-wait", "sleeps-through-wait");
    assert_prints(&out, 1, "long-wait");
    assert!(
        !unwrapped(&out).contains("left something"),
        "{}",
        told(&out)
    );
}
