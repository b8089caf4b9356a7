//! Tests the checks on locks that the service frees when the holder's connection closes. If a fault
//! may have closed that connection, a grant to a second client is not blamed on the service.

use fencepost_checker::verdict::Verdict;
use fencepost_history::EventType;

use super::asking::Asking;
use super::script::{Script, with};

const SERVICE: &str = "double-holder.service";

fn bent(target: &str) -> Script {
    with(r#"{"system":{"ends_with_connection":true}}"#).fault_on("packets", target)
}

/// Worker 1 is granted the lock while worker 0 still claims it.
fn twice(s: Script) -> Script {
    s.t(10)
        .invoke(0, "acquire", r#"{"worker":0,"ttl_ms":null}"#)
        .done(0, EventType::Ok, r#"{"owner":"a","fence":1}"#, None)
        .t(50)
        .invoke(1, "acquire", r#"{"worker":1,"ttl_ms":null}"#)
        .done(1, EventType::Ok, r#"{"owner":"b","fence":2}"#, None)
        .t(70)
        .claims(0, "a", 1, 60)
}

#[test]
fn a_grant_over_a_connection_that_may_be_closed_accuses_no_service() {
    let s = twice(bent("worker:0")).violates("double-holder.limit");
    for (name, answer) in s.judge() {
        let of_the_service = name == SERVICE || name == "linearizable";
        assert!(
            !of_the_service || answer.verdict != Verdict::Violated,
            "{name}"
        );
    }
}

#[test]
fn anothers_fault_or_one_that_is_over_excuses_nothing() {
    twice(bent("worker:2")).violates(SERVICE);
    twice(bent("worker:0").fault_off("packets", "worker:0")).violates(SERVICE);
}

#[test]
fn a_slow_test_case_does_not_blame_a_silent_holder() {
    let claims_late = |rules: &str| {
        with(&format!(
            r#"{{"system":{{"ends_with_connection":true}},"allow":{{"recovery_ms":2000}},"rules":{rules}}}"#
        ))
        .invoke(0, "acquire", r#"{"worker":0,"ttl_ms":null}"#)
        .done(0, EventType::Ok, r#"{"owner":"a","fence":1}"#, None)
        .t(20)
        .fault_on("cut", "worker:0")
        .t(50)
        .invoke(1, "acquire", r#"{"worker":1,"ttl_ms":null}"#)
        .done(1, EventType::Ok, r#"{"owner":"b","fence":2}"#, None)
        .fault_off("cut", "worker:0")
        .t(5000)
        .claims(0, "a", 1, 4990)
    };
    let is_blamed = |rules| {
        let results = claims_late(rules).judge();
        results["double-holder.client"].verdict == Verdict::Violated
    };

    assert!(is_blamed(r#"{"waives_load_checks":true}"#));
    assert!(!is_blamed(r#"{"tolerates_silent_holders":true}"#));
}

#[test]
fn a_dead_holders_lock_is_due_within_the_allowed_recovery() {
    const FREED: &str = "freed-in-time";
    let take = |s: Script, p: u64| {
        s.invoke(
            p,
            "acquire",
            format!(r#"{{"worker":{p},"ttl_ms":null}}"#).as_str(),
        )
        .done(
            p,
            EventType::Ok,
            format!(r#"{{"owner":"o{p}","fence":{p}}}"#).as_str(),
            None,
        )
    };
    let held = || {
        take(
            with(r#"{"system":{"ends_with_connection":true},"allow":{"recovery_ms":2000}}"#),
            0,
        )
    };
    let dead = || held().t(1000).exits(0);
    take(dead().tries(1, 2900, "busy"), 1).holds(FREED);
    dead().tries(1, 3100, "busy").violates(FREED);
    held().tries(1, 9000, "busy").unknown(FREED);
    let mut kept_for_good = dead().tries(1, 9000, "busy");
    kept_for_good.facts.system.ends_with_connection = false;
    kept_for_good.violates(FREED);
}
