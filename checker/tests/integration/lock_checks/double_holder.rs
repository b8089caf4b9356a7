//! Tests edge cases of the `double-holder` check, which finds two clients that hold a lock at once.
//! The tests cover whether it blames the service, the client or an inherent limit of leases, and
//! the message for each.

use fencepost_history::EventType;

use super::findings::{answer, told_live};
use super::script::{Script, script, with};

const SERVICE: &str = "double-holder.service";
const CLIENT: &str = "double-holder.client";

/// The earliest expiry is at 984 ms, and the worker must know that it has passed after 986 ms.
fn first() -> Script {
    script().grant(0, "a", 1)
}

/// The violations of the service and of the client, after worker 0 claims its expired grant.
fn blame(s: Script) -> (u64, u64) {
    let results = s.t(2110).claims(0, "a", 1, 2100).judge();
    (results[SERVICE].count, results[CLIENT].count)
}

fn two_permits() -> Script {
    with(r#"{"mode":"semaphore","permits":2,"system":{"lease":true,"fence":true}}"#)
}

fn permit(s: Script, p: u64, owner: &str) -> Script {
    s.acq_mode(p, "semaphore").got(p, owner, p + 1)
}

#[test]
fn a_use_past_the_lease_rests_on_both_grants_and_the_whole_operation() {
    let s = first().t(1100).grant(1, "b", 2);
    assert_eq!(
        answer(&s, SERVICE).reason,
        "1 handoff, and never two holders at once"
    );
    let s = s.wr(0, "a", 1, "v", "null").ok(0).acq(2);
    let r = answer(&s, CLIENT);
    assert_eq!(r.evidence, [0, 1, 2, 3, 4, 5]);
    assert!(
        r.reason.ends_with("no fault kept it from noticing"),
        "{r:?}"
    );
    assert_eq!(told_live(&s, CLIENT).unwrap().evidence, r.evidence);
}

#[test]
fn a_session_that_was_silent_for_too_long_is_named_as_the_cause() {
    let granted = |s: Script, p, v: &str| s.acq(p).done(p, EventType::Ok, v, None);
    let s = with(r#"{"system":{"ends_with_connection":true,"idle_limit_ms":1000}}"#);
    let s = granted(s, 0, r#"{"owner":"a","fence":1}"#).t(1100);
    let s = granted(s, 1, r#"{"owner":"b","fence":2}"#).t(1210);
    let r = answer(&s.claims(0, "a", 1, 1200), "double-holder.limit");
    assert!(r.reason.contains("a session that is idle"), "{r:?}");
}

#[test]
fn a_reader_past_its_lease_conflicts_with_writers_only() {
    for (mode, count) in [("shared", 0), ("exclusive", 1)] {
        let s = script().acq_mode(0, "shared").got(0, "a", 1).t(2000);
        assert_eq!(blame(s.acq_mode(1, mode).got(1, "b", 2)), (0, count));
    }
}

#[test]
fn a_permit_past_its_lease_is_too_many_only_while_all_are_surely_held() {
    let full = || {
        permit(
            permit(permit(two_permits(), 0, "a").t(2000), 1, "b"),
            2,
            "c",
        )
    };
    assert_eq!(blame(full()), (0, 1));
    assert_eq!(blame(full().rel(2, "c", 3).held(2, true)), (0, 0));
}

#[test]
fn a_waiter_holds_for_ttl_less_margin_from_the_previous_earliest_expiry() {
    let answered = |ms| blame(first().t(10).acq(1).t(ms).got(1, "b", 2));
    assert_eq!(answered(984 + 983), (0, 1));
    assert_eq!(answered(984 + 984), (0, 0));
}

#[test]
fn a_hold_that_is_over_counts_if_it_outlasted_the_lease_that_is_claimed() {
    for (released, count) in [(986, 0), (987, 1)] {
        let s = first().t(983).grant(1, "b", 2).t(released).rel(1, "b", 2);
        assert_eq!(blame(s.held(1, true)), (0, count), "{released}");
    }
}

#[test]
fn a_double_grant_is_not_held_against_the_client_too() {
    let twice = || first().t(500).grant(1, "b", 2);
    assert_eq!(blame(twice()), (1, 0));
    assert_eq!(blame(twice().t(1050).rel(1, "b", 2).held(1, true)), (1, 0));
}

#[test]
fn a_grant_that_was_lost_at_no_known_time_was_never_certain() {
    let s = script().grant(1, "b", 0).t(500).grant(0, "a", 1);
    let s = s.named("w0", "lost", r#"{"owner":"a","fence":1}"#);
    assert_eq!(blame(s), (0, 1));
}

#[test]
fn a_lease_ran_out_under_who_released_it_after_its_promised_end() {
    for (released, exercised) in [(984, 0), (985, 1)] {
        let s = first().t(released).rel(0, "a", 1).held(0, true);
        assert_eq!(answer(&s.grant(1, "b", 2), CLIENT).exercised, exercised);
    }
}

#[test]
fn one_client_alone_hands_no_permit_over() {
    // It waits for longer than a lease, so that no permit is ever provably held.
    let s = two_permits()
        .acq_mode(0, "semaphore")
        .t(1500)
        .got(0, "a", 1);
    s.acq_mode(0, "semaphore")
        .t(3000)
        .got(0, "a", 2)
        .unknown(SERVICE);
}

#[test]
fn a_permit_too_many_is_told_once_every_holder_showed_that_it_noticed_no_loss() {
    let s = permit(permit(permit(two_permits(), 0, "a"), 1, "b"), 2, "c");
    let s = s.t(110).claims(0, "a", 1, 100).claims(1, "b", 2, 100);
    assert!(told_live(&s, SERVICE).is_none());
    assert!(told_live(&s.claims(2, "c", 3, 100), SERVICE).is_some());
}

#[test]
fn a_grant_that_is_never_released_is_taken_over_once() {
    let cycle = |s: Script, n: u64| {
        let owner = format!("o{n}");
        s.grant(n, &owner, n).rel(n, &owner, n).held(n, true)
    };
    let s = (2..8).fold(first().t(2000), cycle);
    assert_eq!(answer(&s, "lease-overrun").exercised, 1);
}
