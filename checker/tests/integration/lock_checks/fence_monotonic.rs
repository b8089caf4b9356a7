//! Tests the `fence-monotonic` check, which requires each grant of a lock to have a higher fencing
//! token than earlier ones. The tests cover which grants it compares.

use fencepost_history::EventType;

use super::findings::answer;
use super::script::{Script, script, with};

const CHECK: &str = "fence-monotonic";

/// Workers 0, 1, … are granted the lock in turn, with these modes and tokens.
fn in_turn(grants: &[(&str, u64)]) -> Script {
    (0..).zip(grants).fold(script(), |s, (p, (mode, fence))| {
        s.acq_mode(p, mode).got(p, &format!("o{p}"), *fence)
    })
}

#[test]
fn a_fence_is_compared_with_the_first_grant_of_the_highest_before_it() {
    let (reader, writer) = ("shared", "exclusive");
    for (s, worker) in [
        (in_turn(&[(writer, 1), (writer, 5), (writer, 4)]), 1),
        (in_turn(&[(reader, 5), (reader, 5), (writer, 4)]), 0),
        (in_turn(&[(reader, 5), (reader, 4)]), 0),
        (in_turn(&[(reader, 5), (writer, 5)]), 0),
        (in_turn(&[(writer, 5), (reader, 5)]), 0),
    ] {
        let reason = answer(&s, CHECK).reason;
        let words = format!("is not higher than token 5 of worker {worker}");
        assert!(reason.ends_with(&words), "{reason}");
    }
}

#[test]
fn a_reader_and_a_writer_never_have_one_fence_whatever_was_granted_between() {
    for (mode, count) in [("exclusive", 1), ("shared", 0)] {
        let s = script()
            .acq_mode(0, "shared")
            .acq_mode(1, mode)
            .got(0, "a", 1);
        let s = (2..6).fold(s, |s, fence| s.grant(2, "c", fence));
        assert_eq!(answer(&s.got(1, "b", 1), CHECK).count, count, "{mode}");
    }
}

#[test]
fn who_waited_is_compared_with_what_was_answered_before_its_last_try() {
    // The other client's response is event 2, at 10 ms.
    for (index, ms, count) in [(1, 9, 0), (2, 11, 1)] {
        let after = format!(r#"{{"index":{index},"time":{ms}000000}}"#);
        let granted = format!(r#"{{"owner":"b","fence":4,"after":{after}}}"#);
        let s = script().acq(1).acq(0).t(10).got(0, "a", 5).t(20);
        let s = s.done(1, EventType::Ok, &granted, None);
        assert_eq!(answer(&s, CHECK).count, count, "{after}");
    }
}

#[test]
fn without_any_grant_it_applies_where_fences_are_promised() {
    assert!(answer(&script().unknown(CHECK), CHECK).applicable);
    assert!(!answer(&with("{}"), CHECK).applicable);
}

#[test]
fn a_re_entry_may_raise_the_token() {
    for lease in [true, false] {
        let run = format!(r#"{{"system":{{"lease":{lease},"fence":true,"reentrant":true}}}}"#);
        let inner = || {
            with(&run)
                .grant(0, "a", 1)
                .grant(0, "a", 5)
                .rel(0, "a", 5)
                .held(0, true)
        };
        inner().grant(1, "b", 6).violates("double-holder.service");
        // The outer release may name either token.
        for token in [1, 5] {
            let free = || inner().rel(0, "a", token).held(0, true);
            free().grant(1, "b", 6).clean();
            free().grant(1, "b", 3).violates("fence-monotonic");
        }
    }
}

#[test]
fn a_repeated_token_counts_once() {
    let cycle = |s: Script, (process, owner): (u64, &str)| {
        s.grant(process, owner, 7)
            .rel(process, owner, 7)
            .held(process, true)
    };
    let script = (0..).zip(["a", "b", "c"]).fold(script(), cycle);

    assert_eq!(script.judge()["fence-monotonic"].count, 2);
}
