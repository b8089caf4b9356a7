//! Tests the `stale-fence-accepted` check, which finds a store that accepts a fencing token lower
//! than one that it has already accepted.

use super::findings::{answer, told_live};
use super::script::{Script, script, with};

const CHECK: &str = "stale-fence-accepted";

/// Client 0 has token 1, and its lease has ended. Client 1 has token 2.
fn taken_over() -> Script {
    script().grant(0, "a", 1).t(1100).grant(1, "b", 2)
}

#[test]
fn late_write_cites_both_grants_and_writes() {
    let s = taken_over().writes(1, 2, "new").writes(0, 1, "old");

    let result = answer(&s, CHECK);
    let words = "a write with the lower token 1 after a write with token 2";
    assert!(result.reason.contains(words), "{result:?}");
    assert_eq!(result.evidence, [0, 1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(told_live(&s, CHECK).unwrap().evidence, result.evidence);
}

#[test]
fn every_late_write_is_counted() {
    let s = taken_over().writes(1, 2, "new");
    let s = (0..40).fold(s, |s, n| s.writes(0, 1, &format!("old {n}")));
    assert_eq!(answer(&s, CHECK).count, 40);
}

#[test]
fn overlapping_writes_need_a_read_as_proof() {
    let overlap = || {
        taken_over()
            .wr(0, "a", 1, "old", "null")
            .writes(1, 2, "new")
    };

    overlap().ok(0).unknown(CHECK);
    overlap().ok(0).reads(1, 2, "new").unknown(CHECK);
    overlap().ok(0).reads(1, 2, "old").violates(CHECK);
    overlap().reads(1, 2, "old").violates(CHECK);
}

#[test]
fn unknown_outcome_counts_once_its_value_is_read() {
    let timed_out = || {
        let s = taken_over().writes(1, 2, "new");
        s.wr(0, "a", 1, "old", "null").info(0)
    };

    timed_out().reads(1, 2, "new").unknown(CHECK);
    timed_out().reads(1, 2, "old").violates(CHECK);
}

#[test]
fn reference_store_must_check_reads_too() {
    let s = taken_over().reads(1, 2, "null");
    s.writes(0, 1, "old").violates(CHECK);

    let s = taken_over().writes(1, 2, "new");
    s.reads(0, 1, "new").violates(CHECK);
}

#[test]
fn holds_only_if_an_old_token_was_rejected() {
    let s = taken_over().writes(1, 2, "new").unknown(CHECK);
    let s = s.wr(0, "a", 1, "old", "null");
    s.fail(0, "stale-fence").holds(CHECK);
}

#[test]
fn locks_are_independent() {
    let s = taken_over().writes(1, 2, "new");
    s.on("L1").writes(0, 1, "other").unknown(CHECK);
}

#[test]
fn says_why_it_is_unknown() {
    let without_token = script().invoke(0, "write", r#"{"value":1}"#).ok(0);
    for (s, applicable, words) in [
        (script(), true, "no operation with an old token"),
        (
            with(r#"{"store":{"faulted":true}}"#),
            true,
            "a fault affected the store",
        ),
        (with(r#"{"mode":"shared"}"#), false, "not exclusive"),
        (
            without_token,
            false,
            "no store operation has a fencing token",
        ),
    ] {
        let r = answer(&s.unknown(CHECK), CHECK);
        assert!(
            r.applicable == applicable && r.reason.contains(words),
            "{r:?}"
        );
    }
}
