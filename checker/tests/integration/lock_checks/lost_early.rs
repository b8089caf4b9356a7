//! Tests `lost-early`, which detects a client that gives up a valid lease.

use super::asking::Asking;
use super::script::{Script, script, with};

const CHECK: &str = "lost-early";

/// A grant at 2 ms with its earliest expiry at 984 ms, which the client gives up at `ms`.
fn lost(s: Script, ms: i64) -> Script {
    s.grant(0, "a", 1).t(ms).lost(0, "a", 1, ms)
}

fn released(s: Script, held: &str) -> Script {
    let answer = format!(r#"{{"held":{held}}}"#);
    s.rel(0, "a", 1)
        .done(0, fencepost_history::EventType::Ok, &answer, None)
}

#[test]
fn a_lease_given_up_while_it_was_held_is_found_and_is_no_matter_of_safety() {
    let s = released(lost(script(), 400), "true").violates(CHECK);
    let found: Vec<String> = s
        .judge()
        .into_iter()
        .filter(|(name, _)| name != "usable")
        .filter(|(_, r)| r.verdict == fencepost_checker::verdict::Verdict::Violated)
        .map(|(name, r)| format!("{name}: {}", r.reason))
        .collect();
    assert_eq!(
        found,
        [
            "lost-early: worker 0 gave up lock \"L0\" 0.584 s before its earliest possible expiry (deadline), although it still held the lock \
             and no fault affected it"
        ]
    );
}

#[test]
fn what_the_service_does_not_confirm_is_no_proof() {
    for held in ["false", "null"] {
        released(lost(script(), 400), held).only_lost().holds(CHECK);
    }
    lost(script(), 400).rel(0, "a", 1).info(0).only_lost();
    lost(script(), 400).only_lost();
}

/// A release that frees any holder's lock also reports "was held".
#[test]
fn who_lost_it_to_another_is_not_accused() {
    let stolen = lost(script(), 400).grant(1, "b", 2);
    released(stolen, "true").holds(CHECK);
    let told = script().grant(0, "a", 1).t(400);
    let told = told.lost_for(0, "a", 1, 400, "not-held");
    released(told, "true").holds(CHECK);
}

#[test]
fn a_margin_before_the_end_is_no_loss_for_nothing() {
    // A quarter of the lease, before 984 ms.
    released(lost(script(), 740), "true").only_lost();
    released(lost(script(), 730), "true").violates(CHECK);
    // A successful renewal extends the lease, so the same loss is early.
    let s = script().grant(0, "a", 1).t(600);
    let s = s
        .renewed(0, "a", 1, "true", 600)
        .t(740)
        .lost(0, "a", 1, 740);
    released(s, "true").violates(CHECK);
    // A renewal of unknown outcome does not extend it.
    let s = script().grant(0, "a", 1).t(600);
    let s = s
        .renewed(0, "a", 1, "null", 600)
        .t(740)
        .lost(0, "a", 1, 740);
    released(s, "true").only_lost();
}

#[test]
fn whom_a_fault_touched_may_be_careful() {
    let run = r#"{"system":{"lease":true,"fence":true},"lease":{"ttl_ms":1000},"allow":{"recovery_ms":300}}"#;
    let during = |target: &str| {
        let s = with(run).grant(0, "a", 1).fault_on("cut", target).t(300);
        let s = s.fault_off("cut", target).t(400).lost(0, "a", 1, 400);
        released(s, "true")
    };
    during("worker:0").only_lost();
    during("node:1").only_lost();
    during("worker:1").violates(CHECK);
    // A fault's effects may last for the whole recovery time.
    let after = |ms: i64| {
        let s = with(run).fault_on("cut", "node:1").t(100);
        let s = s.fault_off("cut", "node:1").t(ms).grant(0, "a", 1);
        released(s.t(ms + 50).lost(0, "a", 1, ms + 50), "true")
    };
    after(380).only_lost();
    after(420).violates(CHECK);
}

#[test]
fn leases_that_were_kept_alive_exercise_it() {
    script()
        .grant(0, "a", 1)
        .rel(0, "a", 1)
        .held(0, true)
        .unknown(CHECK);
    let s = script()
        .grant(0, "a", 1)
        .t(300)
        .renewed(0, "a", 1, "true", 300);
    s.rel(0, "a", 1).held(0, true).holds(CHECK);
}

#[test]
fn more_than_a_quarter_must_be_left_and_then_the_run_is_told() {
    released(lost(script(), 734), "true").only_lost();
    released(lost(script(), 733), "true").is_told_at_once(CHECK);
}

#[test]
fn who_had_asked_to_release_it_gives_nothing_up() {
    let s = script().grant(0, "a", 1).rel(0, "a", 1).t(400);
    s.lost(0, "a", 1, 400).held(0, true).only_lost();
}
