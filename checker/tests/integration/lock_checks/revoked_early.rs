//! Tests `revoked-early`, which detects a lease that the service ends before its time.

use fencepost_checker::judge::judge_events;
use fencepost_checker::verdict::{Expected, Outcome, Role};

use super::asking::Asking;
use super::script::{Script, script, with};

const CHECK: &str = "revoked-early";
const RENEW: &str = r#"{"worker":0,"owner":"a","fence":1,"ttl_ms":1000}"#;

/// The earliest possible expiry of this grant is at 984 ms.
fn held() -> Script {
    script().grant(0, "a", 1)
}

fn revoked(s: Script, ms: i64) -> Script {
    s.t(ms).lost_for(0, "a", 1, ms, "not-held")
}

#[test]
fn each_kind_of_refusal_is_a_violation_until_the_earliest_expiry() {
    type Refuse = fn(Script, i64) -> Script;
    let renewal: Refuse = |s, ms| s.invoke(0, "renew", RENEW).t(ms).fail(0, "not-held");
    let release: Refuse = |s, ms| s.rel(0, "a", 1).t(ms).held(0, false);
    for (refuse, role) in [
        (revoked as Refuse, Role::RefusedRenewal),
        (renewal, Role::RefusedRenewal),
        (release, Role::RefusedRelease),
    ] {
        refuse(held(), 984).clean();
        let s = refuse(held(), 983).violates(CHECK);
        let details = &s.judge()[CHECK].details;
        assert_eq!(details.operation.map(|op| op.role), Some(role));
        assert_eq!(details.grants[0].fence, Some(1));
        s.is_told_at_once(CHECK);
    }
}

#[test]
fn only_a_successful_renewal_extends_the_promise() {
    let renewed = |ok| held().t(600).renewed(0, "a", 1, ok, 600);
    revoked(renewed("true"), 1500).violates(CHECK);
    revoked(renewed("null"), 1500).only_lost();
    revoked(renewed("null"), 900).violates(CHECK);
    renewed("true").holds(CHECK);
    held().unknown(CHECK);
}

#[test]
fn no_fault_makes_a_refused_renewal_legal() {
    for kind in ["cut", "pause", "kill", "failover", "clock"] {
        for target in ["node:1", "worker:0"] {
            revoked(held().fault_on(kind, target), 500).violates(CHECK);
        }
    }
}

#[test]
fn a_grant_that_its_client_may_have_ended_proves_nothing() {
    revoked(held().rel(0, "a", 1).info(0), 500).clean();
    let again = held().rel(0, "a", 1).held(0, true).rel(0, "a", 1);
    again.held(0, false).clean();
    let given_up = held().t(300).lost(0, "a", 1, 300).rel(0, "a", 1);
    given_up.held(0, false).only_lost();
    let shorter = held().invoke(0, "renew", &RENEW.replace("1000", "100"));
    revoked(shorter.info(0), 500).only_lost();
    held().invoke(0, "renew", RENEW).fail(0, "refused").clean();
}

#[test]
fn a_release_under_a_fault_may_have_been_sent_twice() {
    let cut = || held().fault_on("cut", "node:1");
    cut().rel(0, "a", 1).held(0, false).clean();
    let healed = || cut().fault_off("cut", "node:1").t(100).rel(0, "a", 1);
    healed().t(400).held(0, false).clean();
    healed().t(110).held(0, false).violates(CHECK);
}

#[test]
fn a_lock_that_ends_with_its_connection_may_end_with_any_fault() {
    let session = || with(r#"{"system":{"lease":true,"ends_with_connection":true}}"#);
    revoked(session().grant(0, "a", 1), 500).violates(CHECK);
    revoked(session().grant(0, "a", 1).fault_on("pause", "node:0"), 500).clean();
}

#[test]
fn it_is_allowed_where_a_double_grant_is_unless_the_run_names_it() {
    let outcome = |expect: &[(&str, Expected)]| {
        let mut s = revoked(held(), 500);
        s.facts.expect = expect.iter().map(|(k, e)| ((*k).into(), *e)).collect();
        judge_events(&s.facts, &s.events).outcome
    };
    let waived = ("double-holder.service", Expected::Any);
    let named = (CHECK, Expected::NotViolated);
    assert_eq!(outcome(&[]), Outcome::Violated);
    assert_eq!(outcome(&[waived]), Outcome::AsExpected);
    assert_eq!(outcome(&[waived, named]), Outcome::Violated);
}
