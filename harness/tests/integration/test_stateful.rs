//! Tests that `fencepost test` finds, and does not excuse, bugs that depend on what a client's
//! process has been through. The locks are those of workers/stateful_locks.py.

use std::path::Path;
use std::process::Output;

use crate::common::*;

fn test(dir: &Path, options: &str, lock: &str) -> Output {
    require(&["python3", "redis-server"]);
    let mut test = command(dir, &format!("test --system redis {options} -- python3 -B"));
    test.arg(repo("harness/tests/workers/stateful_locks.py"));
    test.env("PYTHONPATH", repo("workloads/kits/python"));
    test.arg(lock).output().unwrap()
}

fn assert_fails(out: &Output, phrases: &[&str]) {
    let text = unwrapped(out);
    let has_all = phrases.iter().all(|phrase| text.contains(phrase));
    assert!(code(out) == 1 && has_all, "{phrases:?}: {}", told(out));
}

fn assert_finds(lock: &str, cases: &str, phrases: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    assert_fails(&test(dir.path(), &format!("--case {cases}"), lock), phrases);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_crash_of_the_client_is_a_finding_that_can_be_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, case) = (dir.path(), "--case release/1/drop-request");
    let out = test(dir, &format!("{case} --out out"), "CrashesOnError");
    assert_fails(&out, &["process crashed", "no handler", "never arrived"]);
    assert_fails(&fencepost(dir, "check out"), &["process crashed"]);
    assert_eq!(code(&fencepost(dir, "accept out")), 0);
    let known = format!("{case} --known known-findings.toml");
    let out = test(dir, &known, "CrashesOnError");
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_known_bug_of_a_basic_case_is_known_in_the_survey() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let out = test(dir, "--case release --out out", "RepeatsToken");
    assert_fails(&out, &["fencing token"]);
    assert_eq!(code(&fencepost(dir, "accept out")), 0);

    let known = "--case contention release/1/drop-response --known known-findings.toml --out gate";
    let out = test(dir, known, "RepeatsToken");

    assert_eq!(code(&out), 0, "{}", told(&out));
    // The accepted failure of `release` must not keep its requests from being disturbed.
    assert!(dir.join("gate/cases/release-1-drop-response").exists());

    // That also holds if a second bug leaves the first attempt at `release` without evidence.
    let known = "--case release/1/drop-response --known known-findings.toml --out second";
    let out = test(dir, known, "RepeatsTokenAndFailsRelease");
    let disturbed = dir.join("second/cases/release-1-drop-response");
    assert!(disturbed.exists(), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_failure_in_a_reused_process_is_confirmed_by_a_replay() {
    let cases = "release-twice reuse wait-times-out --jobs 1 --fail-fast";
    let note = "fails only in a process that has served other cases";
    assert_finds("WearsOut", cases, &["could not get a free lock", note]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_client_must_recover_from_many_failed_calls() {
    assert_finds("LeaksConnections", "long-outage", &["pool is exhausted"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_false_grant_is_found_when_the_outage_outlasts_the_lease() {
    assert_finds("GrantsAfterSlowError", "long-outage", &["Two clients held"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_release_that_goes_on_in_the_background_is_disturbed() {
    let case = "release/2/delay-past-lease";
    assert_finds("ReleasesInBackground", case, &["Two clients held"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn an_expired_lease_is_not_ordinary_use_and_each_trigger_has_a_trace() {
    let cases = "B.acquire+A.wait+A2.timeout release-twice --ttl 1s";
    // Either case may lead the finding. Each description is printed only above its trace.
    let phrases = [
        "Trigger: an expired lease",
        "A2 waits for the lock",
        "A releases the lock a second time",
    ];
    assert_finds("DeletesSlowly", cases, &phrases);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_client_tries_again_before_a_rival_repairs_its_state() {
    let symptom = "could not get a free lock";
    assert_finds("CachesFailedInsert", "acquire/1/retry", &[symptom]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_pause_exposes_a_token_that_is_drawn_after_the_grant() {
    let case = "acquire/2/pause-past-lease";
    assert_finds("CountsSeparately", case, &["A is paused", "token"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_day_passes_for_a_counter_that_expires() {
    let phrases = ["returns a day later", "Never let the counter"];
    assert_finds("LetsCounterExpire", "idle-for-a-day", &phrases);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_skewed_clock_accuses_no_wait_until_a_time_of_day() {
    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), "--case clock-ahead", "WaitsUntilTimeOfDay");
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_day_passes_for_a_pooled_session() {
    let phrases = ["sees a day pass", "out of any pool"];
    assert_finds("RetiresOldSession", "held-for-a-day", &phrases);

    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), "--case held-for-a-day", "Session");
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn renewals_must_end_with_the_release() {
    let symptom = "kept sending requests for a lock that it had released";
    assert_finds("NeverStopsWatchdog", "* --fail-fast", &[symptom]);
}

#[test]
#[ignore = "needs redis-server"]
fn renewals_of_another_hold_during_a_wait_are_not_stray() {
    require(&["redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let cases = "A.acquire+A2.wait+A.release+A.wait second-name-outlasts+long-wait";

    let out = fencepost(dir.path(), &format!("test --system redis --case {cases}"));

    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_renewal_must_not_revive_a_deleted_lock() {
    let phrases = ["Two clients held", "At each renewal, check"];
    for lock in ["RevivesDeletedLock", "RevivesAheadOfRival"] {
        assert_finds(lock, "operator-deletes-lock", &phrases);
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_client_restarts_under_its_old_identity() {
    let phrases = ["Two clients held", "starts again"];
    assert_finds("TrustsOwnName", "reclaim/2/interleave", &phrases);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_late_response_to_a_handshake_is_shown_in_the_trace() {
    let phrases = ["Two clients held", "CLIENT SETNAME test"];
    assert_finds("IgnoresSlowHandshake", "connect/1/slow-handshake", &phrases);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn the_renewal_is_disturbed_and_not_the_poll_of_the_kit() {
    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), "--case renew/1/error-reply --out o", "Watchdog");
    assert_eq!(code(&out), 1, "{}", told(&out));
    let trace = dir.path().join("o/cases/renew-1-error-reply/trace.jsonl");
    let trace = std::fs::read_to_string(trace).unwrap();
    let refused = trace.lines().find(|line| line.contains("injected error"));
    assert!(refused.unwrap().contains("{get,pexpire}"), "{refused:?}");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_lock_that_only_a_second_release_frees_has_stayed_taken() {
    assert_finds("Watchdog", "release/1/error-reply", &["stayed taken"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_correct_lock_passes_an_outage_a_restart_and_races_that_both_sides_win() {
    let dir = tempfile::tempdir().unwrap();
    let cases = "A.acquire+A.outage+A2.acquire A.acquire+A.restart+A.acquire contention \
        timeout-at-handoff";
    let out = test(dir.path(), &format!("--case {cases} --out o"), "Correct");
    assert!(unwrapped(&out).contains("4 passed"), "{}", told(&out));
    let evidence = dir.path().join("o/cases/timeout-at-handoff/evidence.json");
    let evidence = std::fs::read_to_string(evidence).unwrap();
    assert!(evidence.contains("A won") && evidence.contains("A lost"));
}

/// In a reused process, this record is what excuses a correct client whose pool has grown.
#[test]
#[ignore = "needs python3 and redis-server"]
fn renewals_on_reset_connections_are_recorded() {
    for case in ["acquire/1/drop-request", "A.outage+A2.acquire"] {
        let dir = tempfile::tempdir().unwrap();
        let options = format!("--case {case} --out out");
        let out = test(dir.path(), &options, "RenewsOnOwnPool");

        assert_fails(&out, &["fails to renew"]);
        let results = json(&dir.path().join("out/test.json"));
        let mut cases = results["cases"].as_array().unwrap().iter();
        let failed = cases.find(|case| case["status"] == "failed").unwrap();
        let folder = failed["folder"].as_str().unwrap();
        let evidence = json(&dir.path().join("out").join(folder).join("evidence.json"));
        assert_eq!(evidence["noise"]["stale_connections"], true, "{case}");
    }
}
