//! Tests the checks that find a client acting on a lock that it does not hold: `owner-only` for
//! releases and renewals of a grant that has ended or was never made, and `unheld-write` for writes
//! without a grant.

use fencepost_history::EventType;
use fencepost_history::json::parse_value;

use super::findings::{answer, told_live};
use super::script::{Script, script};

const OWNER: &str = "owner-only";
const UNHELD: &str = "unheld-write";

fn released() -> Script {
    script().grant(0, "a", 1).rel(0, "a", 1).held(0, true)
}

fn asks(s: Script, f: &str) -> Script {
    s.invoke(0, f, r#"{"worker":0,"owner":"a","fence":1}"#)
}

/// A release of a grant that was never made.
fn stranger(s: Script, held: bool) -> Script {
    s.rel(9, "z", 9).held(9, held)
}

#[test]
fn what_was_released_is_neither_released_nor_renewed_again() {
    for (f, words) in [
        ("release", "worker 0 releases lock \"L0\""),
        ("renew", "worker 0 renews lock \"L0\""),
    ] {
        asks(released(), f).fail(0, "not-held").holds(OWNER);
        let r = answer(&asks(released(), f).ok(0).violates(OWNER), OWNER);
        assert!(r.reason.starts_with(words), "{r:?}");
    }
}

#[test]
fn a_strangers_release_exercises_it_unless_an_open_acquire_may_have_made_its_grant() {
    let exercised = |s, held| answer(&stranger(s, held), OWNER).exercised;
    assert_eq!(exercised(script(), true), 1);
    assert_eq!(exercised(script().acq(1), false), 0);
    let mut s = script();
    for words in ["1 release or renewal by", "2 releases or renewals by"] {
        s = stranger(s, false).holds(OWNER);
        assert!(answer(&s, OWNER).reason.starts_with(words), "{words}");
    }
}

#[test]
fn it_does_not_apply_to_a_lock_whose_release_answers_only_true_or_null() {
    let silent = |s: Script| {
        let s = s.grant(1, "b", 2).rel(1, "b", 2);
        s.done(1, EventType::Ok, r#"{"held":null}"#, None)
    };
    assert!(!answer(&silent(script()), OWNER).applicable);
    assert!(answer(&script(), OWNER).applicable);
    assert!(!answer(&silent(released()), OWNER).applicable);
    silent(stranger(script(), false)).holds(OWNER);
    silent(asks(script(), "renew").fail(0, "not-held")).holds(OWNER);
}

#[test]
fn a_try_sent_after_the_others_answer_supersedes_it_whatever_fences_do_later() {
    // The other client's response is event 2, at 10 ms.
    for (index, ms, count) in [(1, 9, 0), (2, 1100, 1)] {
        let after = format!(r#"{{"index":{index},"time":{ms}000000}}"#);
        let granted = format!(r#"{{"owner":"b","fence":6,"after":{after}}}"#);
        let s = script().acq(1).acq(0).t(10).got(0, "a", 5).t(1110);
        let s = s
            .done(1, EventType::Ok, &granted, None)
            .rel(0, "a", 5)
            .held(0, true);
        assert_eq!(answer(&s.grant(2, "c", 1), OWNER).count, count, "{after}");
    }
}

#[test]
fn only_an_acquire_of_that_lock_that_was_open_then_may_have_made_the_grant() {
    stranger(script().on("L1").acq(1).on("L0"), true).violates(OWNER);
    stranger(asks(script(), "read"), true).violates(OWNER);
    let later = stranger(script().acq(1), true).acq(2).info(2);
    later.unknown(OWNER).fail(1, "busy").violates(OWNER);
}

#[test]
fn any_number_of_findings_wait_for_an_open_acquire() {
    let s = (0..257).fold(script().acq(1), |s, _| stranger(s, true));
    assert_eq!(answer(&s.fail(1, "busy"), OWNER).count, 257);
}

#[test]
fn a_write_is_unheld_by_its_owner_or_its_fence_and_not_if_it_names_neither() {
    for (owner, fence, count) in [(r#""z""#, "null", 1), ("null", "9", 1), ("null", "null", 0)] {
        let write = format!(r#"{{"worker":1,"owner":{owner},"fence":{fence},"value":1}}"#);
        let s = released().invoke(1, "write", &write).ok(1);
        assert_eq!(answer(&s, UNHELD).count, count, "{write}");
        assert_eq!(told_live(&s, UNHELD).is_some(), count == 1, "{write}");
        let mut s = released().log("write", "z", 9, "v", true);
        s.store[0].owner = parse_value(owner).unwrap();
        s.store[0].fence = fence.parse().ok();
        assert_eq!(answer(&s, UNHELD).count, count, "in the log: {write}");
    }
}
