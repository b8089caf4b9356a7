//! Tests that no check flags behaviour that looks odd but is correct (N1 to N8 in
//! `workloads/track_record/bugs.toml`). Each case comes with the most similar incorrect history.

use super::script::{Script, fifo, script};

const TWICE: &str = "double-holder.service";

/// Process 0 holds the lock. Process 1 has queued, and then process 2.
fn two_wait(mut s: Script) -> Script {
    s = s.grant(0, "a", 1);
    for p in [1, 2] {
        let place = format!(r#"{{"process":{p}}}"#);
        s = s.acq(p).named(&format!("w{p}"), "queued", &place);
    }
    s
}

/// The second in the queue has had its turn before the first.
fn overtaken(s: Script) -> Script {
    let free = two_wait(s).rel(0, "a", 1).held(0, true);
    free.got(2, "c", 2).rel(2, "c", 2).held(2, true)
}

#[test]
fn a_release_after_the_lease_is_answered_not_the_owner() {
    let late = || {
        script()
            .grant(0, "a", 1)
            .t(1500)
            .grant(1, "b", 2)
            .rel(0, "a", 1)
    };
    late().held(0, false).clean();
    late().held(0, true).violates("owner-only");
}

#[test]
fn an_acquire_or_release_of_unknown_outcome_takes_effect() {
    let writes = |s: Script| s.wr(1, "a", 1, "v", "null").ok(1);
    writes(script().acq(0).info(0)).clean();
    writes(script().acq(0).fail(0, "busy")).violates("unheld-write");
    let held = || script().grant(0, "a", 1);
    held().rel(0, "a", 1).info(0).grant(1, "b", 2).clean();
    held().grant(1, "b", 2).violates(TWICE);
}

#[test]
fn a_waiter_is_told_that_its_session_expired() {
    overtaken(fifo()).fail(1, "session expired").clean();
    two_wait(fifo()).got(1, "b", 2).violates(TWICE);
}

#[test]
fn a_lease_begins_anew_with_a_new_leader() {
    let died = || {
        let s = script().grant(0, "a", 1).acq(1).t(10);
        s.fault_on("kill", "worker:0").t(900)
    };
    let elected = died().named("controller", "leader", r#"{"node":"node:1"}"#);
    elected.t(2500).got(1, "b", 2).clean();
    died().t(2500).got(1, "b", 2).violates("freed-in-time");
}

#[test]
fn a_lease_begins_anew_also_where_only_clients_saw_that_nobody_led() {
    let died = || script().grant(0, "a", 1).fault_on("kill", "worker:0");
    let back = || {
        died()
            .fault_on("kill", "node:0")
            .fault_off("kill", "node:0")
    };
    let refused = |s: Script, error: &str, at: i64| {
        let elsewhere = s.t(1500).on("L1").acq(2).fail(2, error);
        elsewhere.on("L0").t(at).acq(1).fail(1, "busy")
    };
    refused(back(), "no leader", 3490).clean();
    refused(back(), "no leader", 3510).violates("freed-in-time");
    refused(back(), "busy", 3490).violates("freed-in-time");
    refused(died(), "no leader", 3490).violates("freed-in-time");
    // An acquire of unknown outcome on the same lock is reported as the more likely cause.
    let unknown = back().t(100).acq(3).info(3).t(2200).acq(1).fail(1, "busy");
    assert!(
        unknown.judge()["freed-in-time"]
            .reason
            .contains("an acquire ended with an unknown outcome")
    );
}

#[test]
fn fences_of_acquires_that_overlap_come_in_either_order() {
    let first = |s: Script| s.t(1500).grant(1, "b", 2).rel(1, "b", 2).held(1, true);
    first(script().acq(0)).got(0, "a", 1).clean();
    first(script())
        .acq(0)
        .got(0, "a", 1)
        .violates("fence-monotonic");
}

#[test]
fn a_client_gives_its_lease_up_early() {
    let held = || script().grant(0, "a", 1).t(800);
    held().lost(0, "a", 1, 800).t(1100).grant(1, "b", 2).clean();
    let kept = held().t(1100).grant(1, "b", 2).t(1600);
    kept.claims(0, "a", 1, 1600)
        .violates("double-holder.client");
}

#[test]
fn any_order_will_do_where_none_is_promised() {
    overtaken(script()).got(1, "b", 3).clean();
    overtaken(fifo()).got(1, "b", 3).violates("fair");
}

#[test]
fn a_client_goes_on_under_another_number() {
    let next = |owner: &str| {
        let held = script().grant(0, "a", 1).wr(0, "a", 1, "v", "null");
        let call = format!(r#"{{"worker":0,"owner":"{owner}","fence":1}}"#);
        held.info(0).invoke(9, "release", &call).held(9, true)
    };
    next("a").grant(1, "b", 2).clean();
    next("z").violates("owner-only");
}
