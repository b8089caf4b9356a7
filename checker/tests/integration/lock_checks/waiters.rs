//! Tests the checks on clients that wait for a lock: `fair` (waiters are served in order), `herd`
//! (a release wakes only one), `deadlock`, and `reentrant` (a holder may acquire its lock again).

use fencepost_checker::verdict::Verdict::{Holds, Unknown, Violated};
use fencepost_history::EventType;

use super::asking::Asking;
use super::script::{Script, fifo, script, with};

fn is(s: Script, p: u64, what: &str) -> Script {
    s.named(&format!("w{p}"), what, &format!(r#"{{"process":{p}}}"#))
}

fn queued(s: Script, p: u64) -> Script {
    is(s.acq(p), p, "queued")
}

#[test]
fn a_wake_up_is_lost_after_half_a_lease() {
    let granted = |ms| {
        let s = queued(fifo().grant(0, "a", 1), 1).rel(0, "a", 1);
        let long = r#"{"owner":"b","fence":2,"ttl_ms":3000}"#;
        s.t(500)
            .held(0, true)
            .t(ms)
            .done(1, EventType::Ok, long, None)
    };
    granted(2000).clean();
    granted(2001).answers("fair", Violated, "only 1.501 s after its release");
    granted(2001).is_told_at_once("fair");
}

#[test]
fn an_overload_explains_only_as_much_silence_as_it_lasted() {
    let with_request = |request: fn(Script) -> Script, until| {
        let s = queued(fifo().grant(0, "a", 1), 1).gives_back(0, "a", 1);
        let s = request(s.t(100).on("L1")).t(until).fail(2, "busy");
        s.on("L0").t(2000).got(1, "b", 2)
    };
    with_request(|s| s.acq(2), 1900).unknown("fair");
    with_request(|s| s.acq(2), 600).violates("fair");
    with_request(|s| s.waits(2, 1800), 1900).violates("fair");
}

#[test]
fn a_wake_up_may_be_late_while_the_servers_recover() {
    let late_after = |target: &str, ms| {
        let healed = fifo().fault_on("cut", target).fault_off("cut", target);
        let s = queued(healed.t(ms).grant(0, "a", 1), 1).gives_back(0, "a", 1);
        s.t(ms + 900).got(1, "b", 2)
    };
    late_after("node:0", 100).unknown("fair");
    late_after("node:0", 10_100).violates("fair");
    late_after("worker:2", 100).violates("fair");
}

#[test]
fn a_release_that_does_not_free_the_lock_need_wake_nobody() {
    let s = queued(fifo().grant(0, "a", 1), 1).rel(0, "a", 1);
    s.held(0, false).t(1500).got(1, "b", 2).unknown("fair");
    let readers = fifo()
        .acq_mode(0, "shared")
        .got(0, "a", 1)
        .acq_mode(2, "shared")
        .got(2, "c", 2);
    let s = queued(readers, 1).gives_back(0, "a", 1);
    s.t(1500).got(1, "b", 3).unknown("fair");
}

#[test]
fn who_gave_up_and_asks_again_has_a_new_place() {
    let s = queued(fifo().grant(0, "a", 1), 1).fail(1, "busy");
    let s = queued(queued(s, 2), 1).gives_back(0, "a", 1);
    s.got(2, "c", 2)
        .gives_back(2, "c", 2)
        .got(1, "b", 3)
        .holds("fair");
}

#[test]
fn who_is_granted_after_its_wait_may_have_lost_its_place() {
    let overtaken_at = |ms, wait_ms| {
        let s = is(
            fifo().grant(0, "a", 1).t(100).waits(1, wait_ms),
            1,
            "queued",
        );
        let s = queued(s, 2).gives_back(0, "a", 1).t(ms);
        s.got(2, "c", 2).gives_back(2, "c", 2).got(1, "b", 3)
    };
    overtaken_at(399, 300).violates("fair");
    overtaken_at(401, 300).clean();
    overtaken_at(401, i64::MAX).violates("fair");
}

/// Three acquires, and two handoffs with these numbers of wake-ups.
fn wakes(first: u32, second: u32) -> Script {
    let woken = |s, p, n| (0..n).fold(s, |s, _| is(s, p, "woken"));
    let s = queued(queued(fifo().grant(0, "a", 1), 1), 2);
    let s = woken(s.gives_back(0, "a", 1), 1, first).got(1, "b", 2);
    woken(s.gives_back(1, "b", 2), 2, second).got(2, "c", 3)
}

#[test]
fn each_acquire_of_an_exclusive_lock_may_wake_one() {
    let words = "3 wake-ups for 2 hand-overs to waiters (1.50 each), with up to 2 in the queue";
    wakes(2, 1).answers("herd", Holds, words);
    let s = wakes(2, 2).violates("herd");
    s.acq_mode(3, "shared")
        .fail(3, "busy")
        .answers("herd", Unknown, "not applicable");
}

#[test]
fn a_herd_is_shown_by_a_few_wake_ups_of_the_first_of_its_worst_hand_overs() {
    for (s, most, cited, w) in [(wakes(2, 2), 2, 2, 1), (wakes(1, 6), 6, 4, 2)] {
        s.answers("herd", Violated, &format!("woke up to {most}"));
        let mut story = s.story("herd");
        assert!(
            story
                .pop()
                .unwrap()
                .starts_with(&format!("worker {w} acquires"))
        );
        assert_eq!(
            story,
            vec![format!("worker {w} is woken for lock \"L0\""); cited]
        );
    }
}

/// Process 0 holds L0, and waits for L1 from 20 to 320 ms. Process 1 holds L1, and requests L0 at
/// `ms`.
fn circle(held: &str, asked: &str, ms: i64) -> Script {
    let s = script().acq_mode(0, held).got(0, "a", 1);
    let s = s.on("L1").grant(1, "b", 1).t(20).waits(0, 300);
    let call = format!(r#"{{"worker":1,"mode":"{asked}","wait_ms":300}}"#);
    s.on("L0").t(ms).invoke(1, "acquire", &call)
}

fn gives_up(s: Script) -> Script {
    s.on("L1").t(330).fail(0, "busy")
}

#[test]
fn only_who_surely_keeps_the_next_out_is_part_of_a_circle() {
    for (held, asked, found) in [
        ("exclusive", "shared", 1),
        ("shared", "exclusive", 1),
        ("shared", "shared", 0),
        ("semaphore", "semaphore", 0),
    ] {
        let s = gives_up(circle(held, asked, 30));
        assert_eq!(s.found("deadlock"), found, "{held} {asked}");
    }
}

#[test]
fn a_circle_closes_only_before_a_wait_is_over_and_names_all_in_it() {
    gives_up(circle("exclusive", "exclusive", 320)).holds("deadlock");
    let s = gives_up(circle("exclusive", "exclusive", 319));
    let words = r#"worker 0 holds lock "L0" and waits for lock "L1"; worker 1 holds lock "L1" and waits for lock "L0""#;
    s.answers("deadlock", Violated, words);
    s.is_told_at_once("deadlock");
}

#[test]
fn an_answer_to_an_outsider_proves_no_circle() {
    circle("exclusive", "exclusive", 30)
        .tries(2, 40, "busy")
        .holds("deadlock");
}

#[test]
fn a_restarted_worker_is_in_no_circle_through_its_old_lock() {
    let held = || script().grant(0, "a", 1).on("L1").grant(1, "b", 1);
    let deadlocks =
        |s: Script| gives_up(s.t(20).waits(0, 300).on("L0").t(30).waits(1, 300)).found("deadlock");
    assert_eq!(deadlocks(held()), 1);
    for worker in [0, 1] {
        assert_eq!(deadlocks(held().exits(worker)), 0);
        let with_another_lock = held().exits(worker).on("L2").grant(worker, "c", 1);
        assert_eq!(deadlocks(with_another_lock.on("L1")), 0);
    }
}

#[test]
fn a_restarted_worker_may_be_refused_its_old_reentrant_lock() {
    let held = || with(r#"{"system":{"lease":true,"reentrant":true}}"#).grant(0, "a", 1);
    held().tries(0, 10, "busy").violates("reentrant");
    held().exits(0).tries(0, 10, "busy").unknown("reentrant");
}

#[test]
fn nobody_is_in_a_circle_with_itself() {
    let both = script().grant(0, "a", 1).on("L1").grant(0, "a", 1);
    both.waits(0, 300).t(330).fail(0, "busy").holds("deadlock");
}

#[test]
fn deadlock_is_exercised_by_who_waits_while_it_surely_holds_another_lock() {
    let asks = |lock, at, wait| script().grant(0, "a", 1).on(lock).t(at).waits(0, wait);
    asks("L1", 10, 300).holds("deadlock");
    for s in [
        asks("L0", 10, 300),
        asks("L1", 1500, 300),
        asks("L1", 10, 0),
    ] {
        s.answers("deadlock", Unknown, "not applicable");
    }
}

#[test]
fn a_reentrant_lock_may_be_refused_to_all_but_its_exclusive_holder() {
    let refused = |mode, p| {
        let s = with(r#"{"system":{"lease":true,"reentrant":true}}"#);
        s.acq_mode(0, mode).got(0, "a", 1).tries(p, 10, "busy")
    };
    refused("exclusive", 0).is_told_at_once("reentrant");
    refused("exclusive", 1).unknown("reentrant");
    refused("shared", 0).unknown("reentrant");
}

#[test]
fn a_wake_up_that_was_reported_in_time_was_not_lost() {
    let released = || queued(fifo().grant(0, "a", 1), 1).gives_back(0, "a", 1);
    released().t(700).got(1, "b", 2).violates("fair");
    let woken = |ms| is(released().t(ms), 1, "woken");
    woken(350).t(700).got(1, "b", 2).clean();
    woken(600).t(700).got(1, "b", 2).violates("fair");
}
