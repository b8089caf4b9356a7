//! Tests the `tried` module, which counts the situations in which a run's faults occurred. An
//! example is a pause of the lock's holder in the first quarter of its lease.

use fencepost_checker::fold::Fold;
use fencepost_checker::tried::{Count, Hit, Lease, Situation, Tried};

use super::script::{Script, script, with};

fn tried(s: &Script) -> Vec<Tried> {
    let (mut fold, mut count) = (Fold::new(&s.facts), Count::default());
    for event in &s.events {
        let seen = fold.step(event);
        count.event(&seen, &fold);
    }
    count.finish()
}

/// The only situation in which this history's fault occurred.
#[track_caller]
fn one(s: Script) -> (Hit, Lease, bool) {
    let all = tried(&s);
    assert_eq!(all.len(), 1, "{all:?}");
    assert_eq!(all[0].times, 1);
    let Situation {
        hit,
        lease,
        waiters,
        ..
    } = all[0].what;
    (hit, lease, waiters)
}

#[test]
fn a_lease_goes_by_quarters_and_begins_anew_with_each_renewal() {
    let at = |ms| {
        script()
            .grant(0, "a", 1)
            .t(ms)
            .fault_on("pause", "worker:0")
    };
    for (ms, lease) in [
        (100, Lease::First),
        (400, Lease::Second),
        (600, Lease::Third),
        (900, Lease::Fourth),
        (1100, Lease::Past),
    ] {
        assert_eq!(one(at(ms)), (Hit::Holder, lease, false), "{ms} ms");
    }
    let renewed = script()
        .grant(0, "a", 1)
        .t(500)
        .renewed(0, "a", 1, "true", 450)
        .t(600);
    let renewed = renewed.fault_on("pause", "worker:0");
    assert_eq!(one(renewed), (Hit::Holder, Lease::First, false));
}

#[test]
fn whoever_was_hit_had_the_lock_or_asked_for_it_or_gave_it_back_or_nothing() {
    let held = || script().grant(0, "a", 1);
    let hit = |s: Script, target: &str| one(s.t(100).fault_on("pause", target));
    let waits = || held().waits(1, 500);
    assert_eq!(hit(waits(), "worker:0"), (Hit::Holder, Lease::First, true));
    assert_eq!(hit(waits(), "worker:1"), (Hit::Asking, Lease::First, false));
    assert_eq!(hit(waits(), "worker:2"), (Hit::Other, Lease::First, true));
    assert_eq!(hit(waits(), "node:0"), (Hit::Server, Lease::First, true));
    let releases = held().rel(0, "a", 1);
    let releasing = (Hit::Releasing, Lease::First, false);
    assert_eq!(hit(releases, "worker:0"), releasing);
    let released = held().rel(0, "a", 1).held(0, true);
    assert_eq!(hit(released, "worker:0"), (Hit::Other, Lease::Free, false));
    let lost = held().t(50).lost(0, "a", 1, 50);
    assert_eq!(hit(lost, "node:0"), (Hit::Server, Lease::Free, false));
    let asks = script().acq(0);
    assert_eq!(hit(asks, "worker:0"), (Hit::Asking, Lease::Free, false));
}

#[test]
fn a_fault_counts_once_for_each_state_in_which_it_met_a_lock() {
    let s = |target: &str| {
        let held = script().grant(0, "a", 1).t(700).on("L1").grant(1, "b", 1);
        let asked = held.on("L2").acq(1).on("L3").grant(2, "c", 1).t(800);
        let met = tried(&asked.fault_on("pause", target));
        let met = met.iter().map(|t| (t.what.hit, t.what.lease, t.times));
        met.collect::<Vec<_>>()
    };
    // A fault on a worker counts only for the locks that the worker was using.
    let of_client = [
        (Hit::Asking, Lease::Free, 1),
        (Hit::Holder, Lease::First, 1),
    ];
    assert_eq!(s("worker:1"), of_client);
    let of_server = [Lease::Free, Lease::First, Lease::Fourth];
    assert_eq!(s("node:0"), of_server.map(|lease| (Hit::Server, lease, 1)));
}

#[test]
fn a_lock_without_a_lease_is_held_until_the_fault_that_may_end_it() {
    let facts = r#"{"system":{"name":"test","ends_with_connection":true}}"#;
    let s = with(facts)
        .acq(0)
        .done(
            0,
            fencepost_history::EventType::Ok,
            r#"{"owner":"a","ttl_ms":null}"#,
            None,
        )
        .t(5000);
    let s = s.fault_on("pause", "worker:0");
    assert_eq!(one(s), (Hit::Holder, Lease::None, false));
}

#[test]
fn what_took_no_hold_was_not_tried_and_what_did_is_counted_in_a_fixed_order() {
    let skipped = script()
        .fault_event("f1", "pause", "install", "started", "worker:0")
        .fault_event("f1", "pause", "install", "skipped", "worker:0")
        .fault_event("f2", "pause", "install", "started", "worker:0")
        .fault_event("f2", "pause", "install", "indeterminate", "worker:0");
    assert_eq!(tried(&skipped), []);
    let s = script()
        .fault_on("pause", "worker:0")
        .fault_off("pause", "worker:0")
        .fault_on("pause", "worker:1")
        .fault_on("cut", "worker:0");
    let what = |fault: &str, with: &[&str]| Situation {
        fault: fault.into(),
        hit: Hit::Other,
        lease: Lease::Free,
        waiters: false,
        with: with.iter().map(|w| (*w).to_owned()).collect(),
    };
    let wanted = [(what("cut", &["pause"]), 1), (what("pause", &[]), 2)];
    let wanted = wanted.map(|(what, times)| Tried { what, times });
    assert_eq!(tried(&s), wanted);
}

/// A situation is serialized with readable names, and survives a round trip.
#[test]
fn it_is_written_in_plain_words() {
    let s = script()
        .grant(0, "a", 1)
        .waits(1, 500)
        .fault_on("pause", "worker:0");
    let text = serde_json::to_string(&tried(&s)).unwrap();
    let wanted =
        r#"[{"fault":"pause","hit":"holder","lease":"quarter-1","waiters":true,"times":1}]"#;
    assert_eq!(text, wanted);
    let back: Vec<Tried> = serde_json::from_str(&text).unwrap();
    assert_eq!(back, tried(&s));
}
