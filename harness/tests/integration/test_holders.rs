//! Tests the cases of `fencepost test` that need an operator, an aged server, a realistic lease or
//! a lock object that is kept.

use std::fs;
use std::process::Output;

use crate::common::*;
use crate::test_command::test_command;

/// Tests a lock of workers/locks.py on Redis. `additions` are further lines of the system file.
fn test(additions: &str, cases: &str, lock: &str) -> Output {
    require(&["python3", "redis-server", "redis-cli"]);
    let dir = tempfile::tempdir().unwrap();
    let system = format!("like = 'redis'\n{additions}");
    fs::write(dir.path().join("own.toml"), system).unwrap();

    let options = format!("--system own.toml --case {cases}");
    test_command(dir.path(), &options, lock).output().unwrap()
}

fn assert_prints(out: &Output, exit: i32, phrases: &[&str]) {
    let printed = unwrapped(out) + &stderr(out);
    let has_phrases = phrases.iter().all(|phrase| printed.contains(phrase));
    assert!(code(out) == exit && has_phrases, "{}", told(out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_watchdog_must_notice_a_deleted_lock() {
    let case = "operator-deletes-lock";
    let finding = ["went on holding", "ended by an operator", "At each renewal"];
    assert_prints(&test("", case, "ignores-deletion"), 1, &finding);
    assert_prints(&test("", case, "has-watchdog"), 0, &["1 passed"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_lock_without_a_lease_need_not_notice_a_deletion() {
    let out = test("", "operator-deletes-lock", "resends-after-timeout");
    assert_prints(&out, 0, &["there is no renewal"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn only_the_users_own_deletion_must_free_the_lock() {
    let case = "operator-deletes-lock";
    assert_prints(
        &test("", case, "has-second-key"),
        4,
        &["does not free the lock"],
    );

    let hook = "[hooks]\ndelete = ['redis-cli', '-h', '{ip}', 'del', '{lock}']";
    assert_prints(&test(hook, case, "has-second-key"), 1, &["stayed taken"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_hook_ends_the_hold_of_its_lock() {
    let hook = "[hooks]\nrevoke = ['redis-cli', '-h', '{ip}', 'del', '{lock}']";
    let out = test(hook, "A.acquire+A.revoke", "ignores-deletion");
    assert_prints(&out, 1, &["went on holding", "the hook `revoke`"]);

    let out = test(
        "[hooks]\nrevoke = ['false']",
        "operator-ends-session",
        "has-watchdog",
    );
    assert_prints(&out, 4, &["the hook failed"]);
}

#[test]
fn only_an_operators_hook_can_name_the_lock() {
    let dir = tempfile::tempdir().unwrap();
    let system = "like = 'redis'\n[hooks]\nclock = ['echo', '{lock}']";
    fs::write(dir.path().join("own.toml"), system).unwrap();

    let out = fencepost(dir.path(), "test --system own.toml");
    assert_prints(&out, 2, &["unknown placeholder `{lock}`"]);
}

#[test]
fn an_operator_acts_only_on_a_holder_without_waiters() {
    let dir = tempfile::tempdir().unwrap();
    for (list, reason) in [
        ("A.delete", "A must be the only holder"),
        ("A.acquire+B.wait+A.revoke", "B is waiting"),
    ] {
        let out = fencepost(dir.path(), &format!("test --system redis --case {list}"));
        assert_prints(&out, 2, &[reason]);
    }
}

#[test]
#[ignore = "needs etcd"]
fn the_built_in_operators_free_a_lock() {
    require(&["etcd"]);
    for system in ["etcd", "raftlock"] {
        let dir = tempfile::tempdir().unwrap();
        let line = format!("test --system {system} --case operator-*");
        assert_prints(&fencepost(dir.path(), &line), 0, &["2 passed"]);
    }
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_waiter_must_survive_maintenance() {
    let hook = "[maintenance]\ncompact = ['redis-cli', '-h', '{ip}', 'set', 'compacted', '1']";
    let out = test(hook, "wait-during-maintenance", "waits-on-history");
    assert_prints(&out, 1, &["never returned", "maintained (compact)"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_realistic_lease_shows_a_fixed_timer() {
    let out = test("", "long-hold realistic-lease", "fixed-timer");
    assert_prints(
        &out,
        1,
        &["FAIL realistic-lease", "lost its lock", "1 passed"],
    );

    // The rival's refused attempts have changed nothing, so they are not the cause.
    assert!(!unwrapped(&out).contains("owner token"), "{}", told(&out));
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_kept_object_is_tested_beside_a_new_one() {
    let cases = "*nested-acquire";
    assert_prints(&test("", cases, "keeps-objects"), 0, &["2 passed"]);

    let finding = ["FAIL kept/nested-acquire", "stayed taken", "1 passed"];
    assert_prints(&test("", cases, "object-miscounts"), 1, &finding);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_nested_try_that_blocks_is_a_hang() {
    let out = test("", "kept/nested-acquire", "object-blocks");
    assert_prints(&out, 1, &["never returned", "stuck at"]);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_kept_object_must_survive_a_failed_release() {
    let cases = "kept/release/*";
    assert_prints(&test("", cases, "keeps-objects"), 0, &["passed"]);

    let finding = ["kept/release/1/drop-request", "could not get a free lock"];
    assert_prints(&test("", cases, "object-stays-locked"), 1, &finding);
}

#[test]
#[ignore = "needs python3 and redis-server"]
fn a_client_that_can_only_block_passes() {
    let out = test("", "two-callers --case several-names", "only-blocks");
    assert_prints(&out, 0, &["2 passed"]);
}

#[test]
#[ignore = "needs node"]
fn a_node_elector_reports_a_failed_campaign() {
    require(&["node"]);
    let dir = tempfile::tempdir().unwrap();
    let kit = repo("workloads/kits/node/fencepost.cjs");
    let worker = format!(
        "const {{ run, elector }} = require({kit:?});
        const start = (_, campaign) => (setTimeout(campaign.failed, 1, new Error('no quorum')), () => {{}});
        run((setup) => elector(setup, {{ start }}));"
    );
    fs::write(dir.path().join("worker.cjs"), worker).unwrap();

    let out = fencepost(dir.path(), "test --system none -- node worker.cjs");
    assert_prints(
        &out,
        3,
        &["could not acquire a free lock: Error: no quorum"],
    );
}
