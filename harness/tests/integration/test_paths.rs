//! Tests that `fencepost test` finds the bugs on paths that a first, undisturbed use of a lock does
//! not take. The locks are those of workers/path_locks.py.

use std::path::Path;
use std::process::Output;

use crate::common::*;

fn test(dir: &Path, options: &str, lock: &str) -> Output {
    require(&["python3", "redis-server"]);
    let line = format!("test --system redis --out out {options} -- python3 -B");
    let mut test = command(dir, &line);
    test.arg(repo("harness/tests/workers/path_locks.py"));
    test.env("PYTHONPATH", repo("workloads/kits/python"));
    test.args(lock.split(' ')).output().unwrap()
}

/// The broken version of `lock` must fail `case` and get this fix, and the fixed one must pass.
#[track_caller]
fn assert_finds(lock: &str, pattern: &str, case: &str, fix: &str) {
    let options = format!("--case {pattern}");

    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), &options, &format!("{lock} broken"));
    let results = json(&dir.path().join("out/test.json"));
    let mut cases = results["cases"].as_array().unwrap().iter();
    let is_found = cases.any(|failed| failed["id"] == case && failed["fix"] == fix);
    assert!(code(&out) == 1 && is_found, "{}", told(&out));

    let dir = tempfile::tempdir().unwrap();
    let out = test(dir.path(), &options, &format!("{lock} fixed"));
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn request_that_only_a_used_lock_needs_gets_cases() {
    let case = "A.acquire+A.release/acquire/2/interleave";
    assert_finds("TombStone", "A.*/interleave", case, "atomic-acquire");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn lock_object_is_used_again_after_its_lease() {
    let case = "kept/A.acquire+B.takeover+A.try.unreleased";
    assert_finds("RemembersHold", "kept/*.unreleased", case, "ask-the-server");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn writes_of_a_holder_are_refused_while_its_reads_work() {
    let case = "renew/1/kind-refused";
    assert_finds(
        "ReadCountsAsRenewal",
        "renew/*-refused",
        case,
        "error-is-no-renewal",
    );
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn holder_cannot_escape_by_reading_the_takeover() {
    let case = "renew/1/writes-refused";
    assert_finds("LeadsUntilReplaced", case, case, "own-deadline");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn trace_shows_how_early_a_late_renewal_has_ended_a_lease() {
    let dir = tempfile::tempdir().unwrap();
    let out = test(
        dir.path(),
        "--case renew/2/delay-past-lease",
        "CheckThenExtend broken",
    );

    assert!(
        unwrapped(&out).contains("of its lease of 6.0 s"),
        "{}",
        told(&out)
    );
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn former_holder_must_not_keep_a_dead_holders_lock() {
    let case = "A.acquire+A.release+B.acquire+B.kill";
    assert_finds(
        "EndlessWatchdog",
        "*.release+*B.kill",
        case,
        "stop-old-renewals",
    );
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn cancelled_wait_is_no_early_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let options = "--case B.acquire+A.cancel";
    let out = test(dir.path(), options, "CancelsSlowly fixed");

    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn release_of_a_contended_lock_gets_cases() {
    for (lock, meanwhile) in [
        ("WakesRivals", "B.try"),
        ("WakesWaiters", "B.wait"),
        ("WakesCrowd", "B.try+C.try+B.wait"),
        ("RenewalMarks", "B.try+C.try+A.renew+B.wait"),
    ] {
        let case = format!("A.acquire+{meanwhile}/release/3/delay-past-lease");
        assert_finds(
            lock,
            "A.*/release/*/delay-past-lease",
            &case,
            "atomic-release",
        );
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn calls_follow_a_cancelled_wait() {
    let case = "B.acquire+A.cancel+A.wait";
    assert_finds(
        "StaysCancelled",
        "*cancel+A.wait",
        case,
        "wait-until-timeout",
    );
}
