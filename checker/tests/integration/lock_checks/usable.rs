//! Tests the `usable` check, which requires a lock to work while no fault is active or recent. Each
//! kind of failure, such as a waiter that gets a released lock too late, is tested at its time
//! limit and under the conditions that excuse it.

use fencepost_checker::verdict::Symptom::{
    self, EarlyTimeout, Leak, Lost, Refused, Timeout, Wakeup,
};

use super::script::{Script, script, with};

const CHECK: &str = "usable";

/// A client whose handoff takes `handoff_ms` and whose refusal takes 5 ms. Recovery may take 2 s.
fn client(handoff_ms: u64) -> Script {
    let run = r#"{"system":{"name":"test","lease":true,"fence":true,"granularity_ms":1},
        "lease":{"ttl_ms":1000},"allow":{"recovery_ms":2000},"rules":{"case":"client"}}"#;
    let baseline = format!(r#"{{"handoff_ms":{handoff_ms},"refusal_ms":5,"renews":true}}"#);
    with(run).named("controller", "baseline", &baseline)
}

fn symptom(s: &Script) -> Option<Symptom> {
    s.judge()[CHECK].details.symptom
}

fn release(s: Script, at_ms: i64) -> Script {
    s.t(at_ms).rel(0, "a", 1).held(0, true)
}

#[test]
fn a_test_case_without_a_baseline_is_not_judged() {
    let case = with(r#"{"system":{"lease":true},"rules":{"case":"client"}}"#);
    case.grant(0, "a", 1).lost(0, "a", 1, 0).unknown(CHECK);
}

#[test]
fn any_run_reports_a_loss_without_a_fault() {
    script().grant(0, "a", 1).lost(0, "a", 1, 0).violates(CHECK);
}

#[test]
fn a_waiter_may_be_as_slow_as_its_baseline_allows() {
    for (handoff_ms, granted_ms, expected) in
        [(20, 640, None), (20, 660, Some(Wakeup)), (300, 1200, None)]
    {
        let s = client(handoff_ms).grant(0, "a", 1).t(10).waits(1, 3000);
        let s = release(s, 100).t(granted_ms).got(1, "b", 2);
        assert_eq!(symptom(&s), expected, "{handoff_ms} {granted_ms}");
    }
}

#[test]
fn a_waiter_that_backs_off_may_sleep_as_long_as_it_has_waited() {
    let s = client(20).grant(0, "a", 1).t(10).waits(1, 3000);
    release(s, 900).t(1700).got(1, "b", 2).holds(CHECK);
}

/// Each release returns only after the next grant, as that of a command does.
#[test]
fn a_waiter_is_not_late_for_a_release_that_another_grant_followed() {
    let s = client(20).grant(0, "a", 1).t(10).waits(1, 3000);
    let s = s.t(100).rel(0, "a", 1).t(110).got(1, "b", 2);
    let s = s.t(115).waits(2, 3000).t(120).held(0, true);
    let s = s.t(900).rel(1, "b", 2).t(910).got(2, "c", 3);
    s.t(920).held(1, true).holds(CHECK);
}

#[test]
fn a_lone_waiter_must_not_be_refused_a_released_lock() {
    let s = client(20).grant(0, "a", 1).t(10).waits(1, 1000);
    let s = release(s, 100).t(1010).fail(1, "busy");
    assert_eq!(symptom(&s), Some(Refused));
}

#[test]
fn a_released_lock_must_not_stay_taken_unless_an_acquire_is_in_doubt() {
    let refusals = |s: Script| {
        let refuse = |s: Script, ms| s.t(ms).acq(1).fail(1, "busy");
        [200, 400, 700].into_iter().fold(release(s, 100), refuse)
    };
    let held = || client(20).grant(0, "a", 1);
    assert_eq!(symptom(&refusals(held())), Some(Leak));
    assert_eq!(symptom(&refusals(held().acq(2).info(2))), None);
}

#[test]
fn a_wait_may_be_rounded_up_to_a_second() {
    for (returned_ms, expected) in [(1300, None), (1400, Some(Timeout))] {
        let s = client(20).grant(0, "a", 1).t(10).waits(1, 300);
        assert_eq!(symptom(&s.t(returned_ms).fail(1, "busy")), expected);
    }
}

#[test]
fn a_renewing_holder_may_lose_its_lock_only_near_a_fault() {
    let lose = |s: Script, ms: i64| s.t(ms).grant(0, "a", 1).t(ms + 990).lost(0, "a", 1, ms);
    let paused = || {
        let s = client(20).fault_on("pause", "worker:0");
        s.t(100).fault_off("pause", "worker:0")
    };
    assert_eq!(symptom(&lose(client(20), 200)), Some(Lost));
    assert_eq!(symptom(&lose(paused(), 200)), None);
    assert_eq!(symptom(&lose(paused(), 1200)), Some(Lost));
}

#[test]
fn a_client_must_not_keep_failing_on_a_free_lock() {
    for (tries, expected) in [(4, None), (6, Some(Refused))] {
        let fail = |s: Script, n: i64| s.t(10 + n * 500).acq(0).fail(0, "NOSCRIPT");
        assert_eq!(symptom(&(0..tries).fold(client(20), fail)), expected);
    }
}

#[test]
fn a_fault_on_another_client_does_not_excuse_a_refused_renewal() {
    for (target, lost_ms, reason, expected) in [
        ("worker:0", 400, "not-held", Some(Lost)),
        ("worker:1", 400, "not-held", None),
        ("node:0", 400, "not-held", None),
        // An open transaction of the other client may have blocked the renewal.
        ("worker:0", 400, "deadline", None),
        ("worker:0", 1100, "not-held", None),
    ] {
        let s = client(20).fault_on("pause", target).t(10).grant(1, "b", 1);
        let s = s.t(lost_ms).lost_for(1, "b", 1, lost_ms - 10, reason);
        assert_eq!(symptom(&s), expected, "{target} {lost_ms} {reason}");
    }
}

#[test]
fn a_wait_must_not_be_refused_long_before_its_timeout() {
    for (wait_ms, refused_ms, is_paused, expected) in [
        (3000, 16, false, Some(EarlyTimeout)),
        (3000, 16, true, None),
        (3000, 1600, false, None),
        (900, 16, false, None),
    ] {
        let mut s = client(20).grant(0, "a", 1);
        if is_paused {
            s = s.fault_on("pause", "worker:1");
        }
        let s = s.t(10).waits(1, wait_ms).t(refused_ms).fail(1, "busy");
        assert_eq!(symptom(&s), expected, "{wait_ms} {refused_ms}");
    }
}

#[test]
fn an_error_must_not_end_a_long_wait_after_one_lease() {
    let held = || client(20).grant(0, "a", 1);
    let fails_at = |s: Script, ms| symptom(&s.t(10).waits(1, 6000).t(ms).info(1));
    assert_eq!(fails_at(held(), 1020), Some(EarlyTimeout));
    assert_eq!(fails_at(held(), 20), None);
    assert_eq!(fails_at(held(), 2020), None);
    assert_eq!(fails_at(held().fault_on("pause", "worker:1"), 1020), None);
    assert_eq!(fails_at(client(20), 1020), None);
}

#[test]
fn only_the_test_may_cancel_a_wait() {
    let waiting = || client(20).grant(0, "a", 1).t(10).waits(1, 6000).t(1020);
    let fails_with = |error| symptom(&waiting().fail(1, error));

    assert_eq!(fails_with("the test cancelled it: interrupted"), None);
    assert_eq!(fails_with("cancelled"), Some(EarlyTimeout));
}
