//! Tests that `fencepost test` reports one bug as one finding, with the most relevant case first
//! and the right suggested fix.

use crate::common::*;
use crate::test_command::test_command;

/// Runs these cases, and requires one finding that begins with the case `leading` and has `words`.
fn assert_one_finding(lock: &str, cases: &str, leading: &str, words: &str) {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let options = format!("--system redis --case {cases}");
    let out = test_command(dir.path(), &options, lock).output().unwrap();
    let text = unwrapped(&out);
    let is_right = text.matches("Repeat:").count() == 1
        && text.contains(&format!("FAIL {leading} "))
        && text.contains(words);
    assert!(code(&out) == 1 && is_right, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_bug_that_needs_no_release_is_not_blamed_on_one() {
    let words = "Two clients held";
    assert_one_finding("ignores-refusal", "acquire release", "acquire", words);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_lock_that_stays_taken_after_a_refusal_is_blamed_on_acquire() {
    let fix = "An acquire that gave up has left something";
    assert_one_finding("stays-in-queue", "acquire release", "acquire", fix);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn the_loss_of_a_later_hold_is_blamed_on_renewal_whichever_request_was_disturbed() {
    let (cases, leading) = ("renew/1/outage acquire/1/slow-response", "renew/1/outage");
    let fix = "Start a renewal for every grant";
    assert_one_finding("never-renews-again", cases, leading, fix);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn two_holders_in_one_process_are_told_which_promise_allows_that() {
    let case = "second-caller-refused";
    assert_one_finding("shared-by-process", case, case, "promise `reentrant`");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_lease_that_a_reentry_cuts_short_has_its_own_fix() {
    let (case, fix) = ("A.acquire.long+A.acquire", "the later of the two expiries");
    assert_one_finding("reentry-replaces-lease", case, case, fix);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn the_ending_does_not_wake_a_waiter_that_hangs() {
    let case = "A.acquire+B.wait+A.kill";
    assert_one_finding("sleeps-until-release", case, case, "never returned");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_lock_that_no_crash_frees_leads_with_the_takeover() {
    let cases = "takeover renew/1/kill-before release/1/kill-before";
    assert_one_finding("lingers", cases, "takeover", "stayed taken");
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_hold_that_another_readers_release_ends_is_blamed_on_release() {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let options = "--system redis --case second-reader --out out";
    let out = test_command(dir.path(), options, "reader-clears-all")
        .output()
        .unwrap();
    let results = json(&dir.path().join("out/test.json"));
    assert_eq!(
        results["cases"][0]["failure"]["method"],
        "release",
        "{}",
        told(&out)
    );
}

#[test]
#[ignore = "needs python3 and postgres"]
fn a_refused_login_names_the_user_that_the_server_expects() {
    require(&["python3"]);
    let dir = tempfile::tempdir().unwrap();
    let mut test = test_command(dir.path(), "--system postgres", "wrong-login");
    let out = test.output().unwrap();
    let names_user = stderr(&out).contains("expects the user \"postgres\"");
    assert!(code(&out) == 3 && names_user, "{}", told(&out));
}

fn assert_passes(lock: &str, cases: &str) {
    require(&["python3", "redis-server"]);
    let dir = tempfile::tempdir().unwrap();
    let options = format!("--system redis --case {cases}");
    let out = test_command(dir.path(), &options, lock).output().unwrap();
    assert_eq!(code(&out), 0, "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_lost_wake_up_shows_the_stuck_line_and_gets_its_fix() {
    let case = "wait/2/interleave";
    for words in ["# the release has been missed", "Check the lock again"] {
        assert_one_finding("misses-wake-up", case, case, words);
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_nested_acquire_must_be_refused_or_counted() {
    let case = "nested-acquire";
    assert_one_finding("grants-its-holder", case, case, "count the holds");
    assert_passes("counts-nesting", case);
    assert_passes("lock-of-session", case);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_lock_must_be_released_if_its_work_throws() {
    let case = "work-throws";
    assert_one_finding("leaks-after-exception", case, case, "If the work throws");
    assert_passes("frees-after-exception", case);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_renewal_that_overwrites_the_next_owner_is_blamed_instead_of_the_release() {
    let (case, fix) = ("stale-release", "extend the lease in one atomic step");
    // Both clients keep overwriting the key, and the bug shows only if A wrote last before its
    // release.
    let cases = format!("{case} --repeat 8");
    assert_one_finding("renewal-overwrites", &cases, case, fix);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_lock_may_expire_only_for_a_waiter_that_watches_it() {
    assert_passes("expires-when-watched", "takeover acquire/1/drop-response");
}
