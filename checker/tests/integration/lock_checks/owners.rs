//! Tests the checks that depend on which client owns a grant. Examples are a holder that acquires
//! its lock again (`reentrant`), clients that wait for each other's locks (`deadlock`), and clients
//! that share an owner name or a fencing token.

use fencepost_checker::verdict::Verdict;
use fencepost_history::EventType;

use super::asking::Asking;
use super::script::{Script, script, with};

const REENTRANT: &str = r#"{"system":{"name":"test","lease":true,"fence":true,"reentrant":true,"granularity_ms":1},"lease":{"ttl_ms":1000}}"#;

fn wait(s: Script, p: u64) -> Script {
    let v = format!(r#"{{"worker":{p},"mode":"exclusive","ttl_ms":1000,"wait_ms":300}}"#);
    s.invoke(p, "acquire", &v)
}

#[test]
fn a_holder_is_not_refused_its_own_lock() {
    let again = || with(REENTRANT).grant(0, "a", 5).acq(0);
    again()
        .t(10)
        .got(0, "a", 5)
        .rel(0, "a", 5)
        .held(0, true)
        .rel(0, "a", 5)
        .held(0, true)
        .clean()
        .holds("reentrant");
    again().t(10).fail(0, "busy").violates("reentrant");
    // The lease may have expired meanwhile, and another client may have taken the lock.
    again().t(1100).fail(0, "busy").unknown("reentrant");
    again()
        .t(10)
        .fail(0, "connection refused")
        .unknown("reentrant");
    // This service does not promise re-entrancy.
    let plain = script().grant(0, "a", 5).acq(0).t(10).fail(0, "busy");
    plain.unknown("reentrant");
}

#[test]
fn a_lock_that_was_taken_twice_is_not_free_after_one_release() {
    let once = with(REENTRANT)
        .grant(0, "a", 5)
        .grant(0, "a", 5)
        .rel(0, "a", 5)
        .held(0, true);
    once.grant(1, "b", 6).violates("double-holder.service");
}

#[test]
fn a_grant_told_twice_is_one_where_nothing_is_re_entrant() {
    let told = || script().grant(0, "a", 1).t(10).grant(0, "a", 1);
    told().grant(1, "b", 2).violates("double-holder.service");
    told()
        .rel(0, "a", 1)
        .held(0, true)
        .grant(1, "b", 2)
        .holds("double-holder.service");
}

/// Clients 0 and 1 of worker 0 hold one lock as one owner, because they share a session.
fn shared_session(run: &str, fence: u64) -> Script {
    let asks = |s: Script, p| {
        let s = s.invoke(p, "acquire", r#"{"worker":0,"ttl_ms":1000}"#);
        s.got(p, "session", fence)
    };
    asks(asks(with(run), 0), 1)
}

#[test]
fn clients_that_share_an_owner_are_still_two() {
    const PLAIN: &str = r#"{"system":{"lease":true,"fence":true},"lease":{"ttl_ms":1000}}"#;
    shared_session(PLAIN, 5).violates("double-holder.service");
    shared_session(REENTRANT, 5).clean();
    // A release applies to its own client's grant. That of client 0 ended when client 1 got the
    // lock.
    let released = |s: Script, p| {
        let release = r#"{"worker":0,"owner":"session","fence":5}"#;
        s.invoke(p, "release", release).held(p, true)
    };
    let latest = released(shared_session(PLAIN, 5), 1);
    assert_ne!(latest.judge()["owner-only"].verdict, Verdict::Violated);
    released(latest, 0).violates("owner-only");
}

#[test]
fn a_release_of_what_nobody_was_granted_is_found_once_all_that_ask_are_answered() {
    let released = || script().acq(1).rel(2, "z", 9).held(2, true);
    released().fail(1, "busy").violates("owner-only");
    released().got(1, "b", 10).violates("owner-only");
    // The grant may belong to the open acquire, or to one of unknown outcome.
    for s in [released(), released().got(1, "z", 9), released().info(1)] {
        assert_ne!(s.judge()["owner-only"].verdict, Verdict::Violated);
    }
}

/// 0 holds L0 and waits for L1, 1 holds L1 and waits for L0.
fn circle() -> Script {
    let s = script().grant(0, "a", 1).on("L1").grant(1, "b", 1);
    let s = wait(s.t(20), 0).on("L0");
    wait(s.t(30), 1)
}

#[test]
fn who_waits_in_a_circle_is_in_a_deadlock() {
    circle()
        .on("L1")
        .t(320)
        .fail(0, "busy")
        .violates("deadlock");
    // The deadlock ended only because a lease expired.
    circle()
        .on("L1")
        .t(1010)
        .got(0, "c", 2)
        .violates("deadlock");
    // Nothing is proven if a waiter failed for another reason, or was affected by a fault.
    circle()
        .on("L1")
        .t(40)
        .fail(0, "no leader")
        .holds("deadlock");
    let s = circle()
        .fault_on("pause", "worker:0")
        .fault_off("pause", "worker:0");
    s.on("L1").t(320).fail(0, "busy").holds("deadlock");
}

#[test]
fn a_lock_that_refuses_whoever_closes_a_circle_has_no_deadlock() {
    // Process 1 requested the lock at 30 ms, with a timeout of 300 ms.
    circle().t(179).fail(1, "busy").holds("deadlock");
    circle().t(180).fail(1, "busy").violates("deadlock");
}

#[test]
fn who_waits_in_a_row_is_in_none() {
    // 1 holds L1 and waits for L0, whose holder waits for nobody.
    let s = script().grant(0, "a", 1).on("L1").grant(1, "b", 1).on("L0");
    let s = wait(s.t(30), 1).t(330).fail(1, "busy");
    s.holds("deadlock");
    // The first client gave up before the second one's request.
    let s = script().grant(0, "a", 1).on("L1").grant(1, "b", 1);
    let s = wait(s.t(20), 0).t(320).fail(0, "busy").on("L0");
    wait(s, 1).t(620).fail(1, "busy").holds("deadlock");
    script().grant(0, "a", 1).unknown("deadlock");
}

#[test]
fn readers_may_have_one_fence() {
    let two = |mode: &str| {
        let s = script().acq_mode(0, mode).t(2).got(0, "a", 5);
        let s = s.rel(0, "a", 5).held(0, true).acq_mode(1, mode);
        s.t(9).got(1, "b", 5)
    };
    two("shared").holds("fence-monotonic");
    two("exclusive").violates("fence-monotonic");
}

#[test]
fn what_a_worker_says_is_about_its_own_grant() {
    // Workers 0 and 1 get the same owner and token in successive leases. Worker 0 then reports a
    // loss.
    let s = script().grant(0, "a", 1).t(1500).grant(1, "a", 1).t(1510);
    let lost =
        r#"{"owner":"a","fence":1,"reason":"deadline","after":{"index":3,"time":1505000000}}"#;
    let third = s.named("w0", "lost", lost).t(1600).grant(2, "c", 3);
    third.violates("double-holder.service");
}

#[test]
fn fences_that_went_back_once_tell_no_order() {
    // Each session has its own block of tokens. Token 22 is released before a waiter is granted 2.
    let crossed = || {
        let s = script().t(10).acq(0).t(12).acq(1).t(20).got(1, "b", 22);
        let s = s.t(30).rel(1, "b", 22).held(1, true).t(40).got(0, "a", 2);
        s.t(50).rel(0, "a", 2).held(0, true)
    };
    crossed().violates("owner-only");
    let s = crossed().t(60).grant(1, "c", 23).t(70).rel(1, "c", 23);
    let s = s.held(1, true).t(80).grant(0, "d", 3);
    let results = s.violates("fence-monotonic").judge();
    assert_ne!(results["owner-only"].verdict, Verdict::Violated);
}

#[test]
fn a_fence_went_back_also_where_others_had_their_turn_while_it_was_asked_for() {
    let first = script()
        .grant(0, "a", 5)
        .rel(0, "a", 5)
        .held(0, true)
        .acq(2);
    let second = first.grant(1, "b", 6).rel(1, "b", 6).held(1, true);
    let third = second.got(2, "c", 4).rel(2, "c", 4).held(2, true);
    third.violates("fence-monotonic").unknown("owner-only");
}

#[test]
fn a_grant_that_was_never_made_is_known_as_such_after_many_that_were() {
    let turn = |s: Script, n| s.grant(0, "a", n).rel(0, "a", n).held(0, true);
    let s = (1..10).fold(script(), turn);
    s.wr(1, "z", 99, "v", "null").ok(1).violates("unheld-write");
}

#[test]
fn an_owner_that_acquires_again_after_a_takeover_has_a_new_grant() {
    let run = r#"{"system":{"lease":true,"reentrant":true},"lease":{"ttl_ms":1000}}"#;
    let take = |s: Script, p: u64| {
        let owner = format!(r#"{{"owner":"o{p}"}}"#);
        s.acq(p).done(p, EventType::Ok, owner.as_str(), None)
    };
    let release = |s: Script, p: u64, held: bool| {
        let grant = format!(r#"{{"worker":{p},"owner":"o{p}"}}"#);
        s.invoke(p, "release", grant.as_str()).held(p, held)
    };
    let unlocks = |outer_is_held: bool| {
        let s = release(take(take(with(run), 0).t(1500), 1), 1, true);
        let s = release(take(s.t(1600), 0), 0, true);
        release(s, 0, outer_is_held).found("owner-only")
    };
    assert_eq!([unlocks(false), unlocks(true)], [0, 1]);
}
