//! Tests the rules on which the cases of `fencepost test --servers` rely.

use fencepost_checker::verdict::Symptom;
use fencepost_history::EventType;

use super::asking::Asking;
use super::script::{Script, with};

const LEAK: &str = "freed-in-time.leak";

/// A lock with a long lease is released, and a partition then comes and goes.
fn released(command: &str, during_fault: fn(Script) -> Script) -> Script {
    let run =
        format!(r#"{{"system":{{"lease":true}},"lease":{{"ttl_ms":60000}},"command":{command}}}"#);
    let s = with(&run).grant(0, "a", 1).gives_back(0, "a", 1);
    let s = during_fault(s.t(100).fault_on("partition", "node:0"));
    s.t(500)
        .fault_off("partition", "node:0")
        .tries(1, 2000, "busy")
}

#[test]
fn a_released_lock_that_comes_back_after_a_fault_is_a_leak() {
    let server_case = r#"["fencepost","test","--servers"]"#;
    released(server_case, |s| s).violates(LEAK);
    // A request that failed during the fault may have left a queue entry behind.
    released(server_case, |s| s.tries(2, 200, "no leader")).clean();
    released(r#"["fencepost","test","--","worker","--servers"]"#, |s| s).clean();
}

#[test]
fn a_dead_holders_lease_may_start_again_after_the_last_fault() {
    let run = r#"{"system":{"lease":true},"lease":{"ttl_ms":1000},"command":["fencepost","test","--servers"]}"#;
    let refused_at = |ms| {
        let s = with(run).grant(0, "a", 1).fault_on("kill", "worker:0");
        let s = s.t(100).fault_on("partition", "node:0");
        let s = s.t(5000).fault_off("partition", "node:0");
        s.tries(1, 5100, "busy").tries(1, ms, "busy")
    };
    refused_at(7000).clean();
    refused_at(9000).violates("freed-in-time.orphan");
}

#[test]
fn a_session_lock_that_is_granted_while_its_server_is_being_killed_ends_with_it() {
    let take = |s: Script, p: u64| {
        let asked = s.invoke(
            p,
            "acquire",
            format!(r#"{{"worker":{p},"ttl_ms":null}}"#).as_str(),
        );
        asked.done(
            p,
            EventType::Ok,
            format!(r#"{{"owner":"o{p}"}}"#).as_str(),
            None,
        )
    };
    let kill = |s: Script, action, status| s.fault_event("f", "kill", action, status, "node:0");
    let s = kill(
        with(r#"{"system":{"ends_with_connection":true}}"#),
        "install",
        "started",
    );
    let s = kill(take(s.t(10), 0).t(20), "install", "installed");
    let s = take(kill(kill(s, "heal", "started"), "heal", "healed").t(500), 1);
    let results = s.judge();
    let service = results
        .iter()
        .find(|(name, _)| *name == "double-holder.service");
    assert_eq!(service.unwrap().1.count, 0);
}

#[test]
fn a_release_that_may_race_with_a_renewal_does_not_blame_the_service() {
    let run = r#"{"system":{"lease":true},"lease":{"ttl_ms":1000},"command":["fencepost","test","--servers"]}"#;
    let refused_at = |ms| {
        with(run)
            .grant(0, "a", 1)
            .t(ms)
            .rel(0, "a", 1)
            .held(0, false)
            .judge()
    };
    assert_eq!(refused_at(100)["revoked-early"].count, 1);
    assert_eq!(refused_at(400)["revoked-early"].count, 0);
}

#[test]
fn a_refusal_after_a_renewal_timed_out_does_not_count_if_the_lock_stays_taken() {
    let run = r#"{"system":{"lease":true},"lease":{"ttl_ms":1000},"command":["fencepost","test","--servers"]}"#;
    let refused_after = |outcome| {
        let s = with(run).grant(0, "a", 1);
        let s = s.t(300).renewed(0, "a", 1, outcome, 200);
        s.t(500).lost_for(0, "a", 1, 400, "not-held")
    };
    let found = |s: Script| s.found("revoked-early");
    assert_eq!(found(refused_after("null").tries(1, 600, "busy")), 0);
    assert_eq!(found(refused_after("true").tries(1, 600, "busy")), 1);
    refused_after("null")
        .tries(1, 600, "no leader")
        .unknown("revoked-early");
    let regranted = refused_after("null").t(550).grant(2, "b", 2);
    assert_eq!(found(regranted.tries(1, 600, "busy")), 1);
    // The rival may have been answered before the lock was revoked.
    let s = with(run).grant(0, "a", 1).t(300);
    let s = s.renewed(0, "a", 1, "null", 200).acq(1).t(500);
    let s = s.lost_for(0, "a", 1, 400, "not-held");
    assert_eq!(found(s.fail(1, "busy").grant(2, "b", 2)), 1);
}

#[test]
fn a_server_that_is_overdue_has_its_own_symptom() {
    let exit = r#"{"node":"node:1","reason":"overdue: granted no lock","log":["{\"ts\":1,\"msg\":\"stuck\"}"]}"#;
    let results = with(r#"{"nodes":3}"#).named("n1", "exit", exit).judge();
    let (_, result) = results
        .iter()
        .find(|(name, _)| *name == "servers-run-on")
        .unwrap();
    assert_eq!(result.details.symptom, Some(Symptom::NoRecovery));
    assert_eq!(result.reason, "node:1 granted no lock; its log ends: stuck");
}
