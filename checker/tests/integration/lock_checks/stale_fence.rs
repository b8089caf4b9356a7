//! Tests the `stale-fence-accepted` check, which finds a store that accepts a fencing token lower
//! than one that it has already accepted. The tests cover which two operations it reports, and
//! which events it cites.

use super::findings::{answer, told_live};
use super::script::{Script, script, with};

const CHECK: &str = "stale-fence-accepted";

/// The store accepts these operations with these tokens.
fn accepted(lines: &[(&str, u64)]) -> Script {
    lines
        .iter()
        .fold(script(), |s, (op, fence)| s.log(op, "o", *fence, "1", true))
}

/// Asserts the number of stale operations, and the `seq` of the two that the reason names.
#[track_caller]
fn names(s: &Script, count: u64, low: usize, high: usize) {
    let words = |seq: usize| {
        let line = &s.store[seq - 1];
        format!(
            "token {} ({}, log entry {seq})",
            line.fence.unwrap(),
            line.f.name()
        )
    };
    let r = answer(s, CHECK);
    let (stale, before) = r.reason.split_once(" after ").unwrap();
    assert!(
        stale.ends_with(&words(low)) && before.ends_with(&words(high)),
        "{r:?}"
    );
    assert_eq!(r.count, count);
}

#[test]
fn the_first_write_with_the_highest_fence_is_told_and_a_read_where_no_write_is_higher() {
    for (lines, high) in [
        ([("write", 1), ("write", 3), ("write", 2)], 2),
        ([("write", 2), ("write", 3), ("read", 1)], 2),
        ([("write", 3), ("write", 3), ("write", 1)], 1),
        ([("write", 3), ("read", 4), ("write", 2)], 1),
        ([("write", 3), ("read", 4), ("write", 3)], 2),
        ([("read", 3), ("read", 3), ("add", 1)], 1),
    ] {
        names(&accepted(&lines), 1, 3, high);
    }
}

#[test]
fn the_two_that_are_told_are_of_one_resource() {
    let mut s = accepted(&[("write", 5), ("write", 4), ("write", 3), ("write", 2)]);
    for line in &mut s.store[2..] {
        line.resource = Some("other".into());
    }
    names(&s, 2, 2, 1);
}

#[test]
fn all_are_counted_and_the_last_of_the_first_32_is_told() {
    let mut lines = [("write", 1); 41];
    lines[0].1 = 2;
    names(&accepted(&lines), 40, 33, 1);
}

#[test]
fn the_evidence_is_the_two_grants_and_the_two_operations() {
    let read = |s: Script, p, fence: u64| {
        s.invoke(p, "read", &format!(r#"{{"worker":{p},"fence":{fence}}}"#))
            .ok(p)
    };
    let s = script().on("L1").grant(2, "c", 1).on("L0");
    let s = s.grant(0, "a", 1).t(1100).grant(1, "b", 2);
    let s = read(s, 1, 2).wr(0, "a", 1, "v", "null").ok(0);
    let s = read(read(s, 1, 2), 0, 1)
        .wr(0, "a", 1, "w", "v")
        .fail(0, "deadline");
    let s = s
        .log("read", "b", 2, "", true)
        .log("write", "a", 1, "v", true);
    assert_eq!(answer(&s, CHECK).evidence, [2, 3, 4, 5, 6, 7, 8, 9]);
}

#[test]
fn operations_of_unknown_kinds_are_not_taken_for_each_other() {
    let s = accepted(&[("write", 2), ("delete", 1)]);
    let r = answer(&s.invoke(0, "watch", r#"{"fence":1}"#).ok(0), CHECK);
    assert_eq!((r.count, r.evidence.len()), (1, 0));
}

#[test]
fn during_a_run_the_grants_are_found_by_their_fences() {
    let s = accepted(&[("read", 3), ("read", 2)]).grant(0, "a", 1);
    let s = s.t(1100).grant(1, "b", 2).t(2200).grant(2, "c", 3);
    assert_eq!(told_live(&s, CHECK).unwrap().evidence, [2, 3, 4, 5]);
}

#[test]
fn it_is_demanded_of_exclusive_locks_with_fences_and_says_why_it_is_unknown() {
    let mut fenceless = accepted(&[("write", 1)]);
    fenceless.store[0].fence = None;
    for (s, applicable, words) in [
        (script(), true, "no log"),
        (
            accepted(&[("write", 1)]),
            true,
            "no operation with an old token",
        ),
        (
            with(r#"{"store":{"faulted":true}}"#),
            true,
            "a fault affected the store",
        ),
        (with(r#"{"mode":"shared"}"#), false, "not exclusive"),
        (fenceless, false, "no store operation has a fencing token"),
    ] {
        let r = answer(&s.unknown(CHECK), CHECK);
        assert!(
            r.applicable == applicable && r.reason.contains(words),
            "{r:?}"
        );
    }
}
